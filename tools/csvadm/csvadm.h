/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm: what its commands share. */
#ifndef CSV_TOOLS_CSVADM_H
#define CSV_TOOLS_CSVADM_H

#include <jansson.h>
#include <signal.h>
#include <stdbool.h>

#include "csv/err.h"
#include "csv/proto.h"
#include "lib/client/client.h"
#include "tools/csvadm/commands.h"
#include "tools/csvadm/output/out.h"

/* One of a command's own options, as it was typed. */
struct csv_given {
	const struct csv_option *option;
	const char *value; /* NULL if the option takes none */
	bool global;       /* only while the parser reads the line */
};

/* One call of csvadm. */
struct csv_call {
	bool json;
	const char *config;
	const char *run_dir;      /* NULL: CSV_RUN_DIR or /run/csvfs */
	int timeout_ms;
	const struct csv_command *command; /* NULL for a call that does not come from a command line */
	const struct csv_given *given; /* in the order of the line; ends with a NULL option */
	int argc;                 /* argv[0] is the verb, and the operands follow; argv[argc] is NULL */
	char **argv;
	const char *what;         /* what an error line is about: command or object; commands may sharpen it */
	struct csv_why why;
	json_t *result;           /* filled by the command, printed by main; NULL: nothing to print */
	int exit_code;            /* >= 0: instead of the error's own (fsck, mount codes) */
};

/* ---- a function a command (tools/csvadm/cmd/) ---- */
enum csv_err csv_cmd_format(struct csv_call *c);
enum csv_err csv_cmd_check(struct csv_call *c);
enum csv_err csv_cmd_mount(struct csv_call *c);
/* The same for mount(8). `options` has commas, and may be empty. */
enum csv_err csv_mount(struct csv_call *c, const char *lun, const char *dir, const char *options);
enum csv_err csv_cmd_umount(struct csv_call *c);
/* The same for umount(8), with flags of umount2(2). It waits for csvfs only if this was the volume's last mount. */
enum csv_err csv_umount(struct csv_call *c, const char *dir, int flags);
enum csv_err csv_cmd_status(struct csv_call *c);
enum csv_err csv_cmd_top(struct csv_call *c);
enum csv_err csv_cmd_metrics(struct csv_call *c);
enum csv_err csv_cmd_volume_list(struct csv_call *c);
enum csv_err csv_cmd_volume_info(struct csv_call *c);
enum csv_err csv_cmd_volume_label(struct csv_call *c);
enum csv_err csv_cmd_volume_new_uuid(struct csv_call *c);
enum csv_err csv_cmd_volume_adopt(struct csv_call *c);
enum csv_err csv_cmd_volume_freeze(struct csv_call *c);
enum csv_err csv_cmd_volume_thaw(struct csv_call *c);
enum csv_err csv_cmd_volume_sync(struct csv_call *c);
enum csv_err csv_cmd_volume_grow(struct csv_call *c);
enum csv_err csv_cmd_volume_upgrade(struct csv_call *c);
enum csv_err csv_cmd_volume_usage(struct csv_call *c);
enum csv_err csv_cmd_volume_slots(struct csv_call *c);
enum csv_err csv_cmd_lun_check(struct csv_call *c);
enum csv_err csv_cmd_node_list(struct csv_call *c);
enum csv_err csv_cmd_node_fence(struct csv_call *c);
enum csv_err csv_cmd_node_rejoin(struct csv_call *c);
enum csv_err csv_cmd_node_reload(struct csv_call *c);
enum csv_err csv_cmd_node_answer(struct csv_call *c);
enum csv_err csv_cmd_node_drain(struct csv_call *c);
enum csv_err csv_cmd_node_undrain(struct csv_call *c);
enum csv_err csv_cmd_cluster_init(struct csv_call *c);
enum csv_err csv_cmd_cluster_join(struct csv_call *c);
enum csv_err csv_cmd_cluster_leave(struct csv_call *c);
enum csv_err csv_cmd_cluster_remove(struct csv_call *c);
enum csv_err csv_cmd_cluster_witness(struct csv_call *c);
enum csv_err csv_cmd_cluster_peer(struct csv_call *c);
enum csv_err csv_cmd_volume_add(struct csv_call *c);
enum csv_err csv_cmd_volume_accept(struct csv_call *c);
enum csv_err csv_cmd_volume_remove(struct csv_call *c);
enum csv_err csv_cmd_doctor(struct csv_call *c);
enum csv_err csv_cmd_report(struct csv_call *c);
enum csv_err csv_cmd_lock_list(struct csv_call *c);
enum csv_err csv_cmd_lock_dump(struct csv_call *c);
enum csv_err csv_cmd_handle_list(struct csv_call *c);
enum csv_err csv_cmd_clone(struct csv_call *c);
enum csv_err csv_cmd_clone_diff(struct csv_call *c);
enum csv_err csv_cmd_vhd_create(struct csv_call *c);
enum csv_err csv_cmd_vhd_info(struct csv_call *c);
enum csv_err csv_cmd_vhd_check(struct csv_call *c);
enum csv_err csv_cmd_vhd_convert(struct csv_call *c);
enum csv_err csv_cmd_vhd_resize(struct csv_call *c);
enum csv_err csv_cmd_vhd_compact(struct csv_call *c);
enum csv_err csv_cmd_vhd_merge(struct csv_call *c);
enum csv_err csv_cmd_vhd_set_parent(struct csv_call *c);
enum csv_err csv_cmd_vhd_share(struct csv_call *c);
enum csv_err csv_cmd_vhd_unshare(struct csv_call *c);
enum csv_err csv_cmd_vhd_mark(struct csv_call *c);
enum csv_err csv_cmd_vhd_unmark(struct csv_call *c);
enum csv_err csv_cmd_disk_register(struct csv_call *c);
enum csv_err csv_cmd_disk_list(struct csv_call *c);
enum csv_err csv_cmd_disk_unregister(struct csv_call *c);
enum csv_err csv_cmd_handoff_prepare(struct csv_call *c);
enum csv_err csv_cmd_handoff_commit(struct csv_call *c);
enum csv_err csv_cmd_handoff_abort(struct csv_call *c);
enum csv_err csv_cmd_handoff_takeback(struct csv_call *c);
enum csv_err csv_cmd_handoff_finish(struct csv_call *c);
enum csv_err csv_cmd_handoff_status(struct csv_call *c);
enum csv_err csv_cmd_migrate(struct csv_call *c);
/* From now on Ctrl-C, SIGTERM and SIGHUP do not end the process, but set the flag that is returned. */
const volatile sig_atomic_t *csv_mind_signals(void);
enum csv_err csv_cmd_migrate_history(struct csv_call *c);
enum csv_err csv_cmd_vm_create(struct csv_call *c);
enum csv_err csv_cmd_vm_import(struct csv_call *c);
enum csv_err csv_cmd_vm_start(struct csv_call *c);
enum csv_err csv_cmd_vm_stop(struct csv_call *c);
enum csv_err csv_cmd_vm_resume(struct csv_call *c);
enum csv_err csv_cmd_vm_delete(struct csv_call *c);
enum csv_err csv_cmd_vm_list(struct csv_call *c);
enum csv_err csv_cmd_vm_show(struct csv_call *c);
enum csv_err csv_cmd_vm_checkpoint(struct csv_call *c);
enum csv_err csv_cmd_vm_clone(struct csv_call *c);
enum csv_err csv_cmd_vm_backup(struct csv_call *c);
enum csv_err csv_cmd_backup_list(struct csv_call *c);
enum csv_err csv_cmd_backup_remove(struct csv_call *c);
enum csv_err csv_cmd_vm_restore(struct csv_call *c);
enum csv_err csv_cmd_vm_move(struct csv_call *c);
enum csv_err csv_cmd_vm_autostart(struct csv_call *c);
enum csv_err csv_cmd_volume_autostart(struct csv_call *c);
enum csv_err csv_cmd_vm_ha(struct csv_call *c);
enum csv_err csv_cmd_vm_console(struct csv_call *c);

/* The program under its own name; argv[0] is not looked at. Returns the exit code. */
int csv_csvadm_main(int argc, char **argv);

/*
 * pr_registered of each node of a list (tools/csvadm/cmd/registered.c): whether the key of its life stands at the LUN of every
 * volume of `volumes` (as in `csvadm status`) where it has a slot.  Stays null if no volume is online here.
 */
void csv_nodes_registered(json_t *nodes, const json_t *volumes);

/* ---- helpers (tools/csvadm/cli/args.c) ---- */
/*
 * The parser has already refused unknown options, missing values and a wrong number of operands. `name` is spelled as
 * in "--slots", and must be in the command's row of the table.
 */
bool csv_flag(const struct csv_call *c, const char *name);
/* The last value that was given, or NULL. */
const char *csv_value(const struct csv_call *c, const char *name);
/* The same for a whole number. *value stays if there is none. USAGE if any of the values is out of range. */
enum csv_err csv_number_option(struct csv_call *c, const char *name, uint64_t min, uint64_t max, uint64_t *value);
/* For options that can be repeated, and for several whose values are checked: the first mistake of a line is reported. */
#define csv_given_each(c, g) for (const struct csv_given *g = (c)->given; g->option; g++)
enum csv_err csv_given_number(struct csv_call *c, const struct csv_given *g, uint64_t min, uint64_t max,
			      uint64_t *value);
/* USAGE unless csv_name_ok(). `kind` is "VM", "node" or the like. */
enum csv_err csv_check_name(struct csv_call *c, const char *kind, const char *name, size_t max);
/* The same for a VM that exists. libvirt allows more in a name than vm create does, such as spaces. */
enum csv_err csv_check_vm_name(struct csv_call *c, const char *name);
/* Asks a person at a terminal, who must answer y. False without a terminal. */
bool csv_confirm(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
/* USAGE for a required option ("--size") that was not given. */
enum csv_err csv_missing(struct csv_call *c, const char *option);
/*
 * Runs another command with c's global options, as in csv_run(c, &sub, CSV_WORDS("handle", "list", "--vm", vm)).
 * It fills *sub and prints nothing. The caller drops sub->result.
 */
enum csv_err csv_run(const struct csv_call *c, struct csv_call *sub, const char *const words[]);
#define CSV_WORDS(...) ((const char *const[]){ "csvadm", __VA_ARGS__, NULL })
/* CSV_USAGE, with a hint at the command's help. */
enum csv_err csv_usage(struct csv_call *c, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* One line on standard error for something that does not stop the command. */
void csv_warning(struct csv_call *c, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Names of volumes, clusters, nodes, VMs: 1..max bytes of [A-Za-z0-9._-], not beginning with - or '.'. */
bool csv_name_ok(const char *name, size_t max);
/* Whether a list with commas, such as mount options, has exactly this word. */
bool csv_has_word(const char *list, const char *word);

/* The reverse of csv_err_name(), for the error that another program reports. */
enum csv_err csv_err_by_name(const char *name, enum csv_err otherwise);

/* Connects to csvlockd as an administrator. */
enum csv_err csv_lockd(struct csv_call *c, struct csv_client **cl, struct csv_msg_welcome *w);
/* Sends one request on a connection of its own, as csv_client_call() does. */
enum csv_err csv_lockd_ask(struct csv_call *c, struct csv_msg *req, void (*fn)(void *arg, const struct csv_msg *msg),
			   void *arg);

#endif
