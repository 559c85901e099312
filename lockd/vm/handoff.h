/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_LOCKD_DAEMON_HANDOFF_H
#define CSV_LOCKD_DAEMON_HANDOFF_H

#include <string.h>
#include <sys/types.h>

#include "lib/host/program.h"
#include "lockd/core/handoff.h"
#include "migrate/core/item.h"

struct csv_daemon;
struct csv_peer;
struct csv_msg;

/* A record of an administrator; false: not about handoffs. */
bool csv_handoff_admin(struct csv_peer *p, const struct csv_msg *msg);
/* After each step of the machine: answers what is decided. */
void csv_handoff_poll(struct csv_daemon *d);
void csv_handoff_beat(struct csv_daemon *d); /* each CSV_WATCHDOG_BEAT_MS */
void csv_handoff_lost(struct csv_daemon *d); /* the cluster is lost: ends the connections that wait for an answer */
uint64_t csv_handoff_token(void); /* a number of this node's for a message that is answered */

/* ---- prepare.c ---- */
const struct csv_machine_node *csv_node_named(const struct csv_daemon *d, const char *name); /* NULL: none */
const struct csv_machine_node *csv_node_by_id(const struct csv_daemon *d, uint32_t nodeid);   /* NULL: none */
const struct csv_machine_node *csv_node_self(const struct csv_daemon *d);
/*
 * Fills in all but id and lives of a plan to hand over, to want->dst_node, what is open on this node: the files of `named`,
 * or if it has none what process want->pid or else VM want->vm writes.  *plan is zero but for its id.  NOENT, NOTSUP,
 * INVAL: *why tells.
 */
enum csv_err csv_handoff_plan(struct csv_daemon *d, const struct csv_msg_ho *want, const struct csv_ho_plan *named,
			      struct csv_ho_plan *plan, struct csv_why *why);

/* ---- wanted.c: handoffs that the destination asks for, since its hypervisor started the VM there ---- */
/* After each step of the machine. */
void csv_wanted_poll(struct csv_daemon *d);
/* This process is a VM's now. If one of these handoffs brings the VM here, it is the one that waits for the guest. */
void csv_wanted_process(struct csv_daemon *d, const struct csv_msg_vm *vm);
void csv_wanted_close(void); /* the cluster is lost: nobody will be answered */

/* ---- commit.c: when a handoff is committed ---- */
/*
 * Values of req in a WANT between the two nodes of a handoff; a csvlockd that does not know them ignores them.
 * REPORT: the destination's open files (files.c).  END: the source still has the VM, so the incoming one may be ended.
 * GUEST: a question or an answer of guest.c.
 */
#define CSV_HO_WANT_GUEST CSV_HO_REQ_TAKEBACK
#define CSV_HO_WANT_REPORT CSV_HO_REQ_FINISH
#define CSV_HO_WANT_END CSV_HO_REQ_ABORT

/* After each step of the machine, after each change of a handle, and each CSV_WATCHDOG_BEAT_MS. */
enum csv_commit_cause { CSV_COMMIT_STEP, CSV_COMMIT_HANDLE, CSV_COMMIT_BEAT };
void csv_commit_poll(struct csv_daemon *d, enum csv_commit_cause cause);
/* Sends a client's request other than prepare.  False: this node's handles are not known yet; call again later. */
bool csv_commit_submit(struct csv_daemon *d, struct csv_ho_msg *m);
/*
 * A driver is about to let QEMU switch over.  Notes the commit's time limit and checks the files; if they differ, aborts
 * the handoff and fills in `why`.  False: as above.
 */
bool csv_commit_expect(struct csv_daemon *d, const struct csv_handoff *h, uint64_t until_ns, char why[CSV_HO_WHY_MAX]);
/* The guest has arrived on this node: the source is asked to commit. */
void csv_commit_ask_source(struct csv_daemon *d, const struct csv_handoff *h);
void csv_commit_receive(struct csv_daemon *d, const struct csv_ho_msg *m); /* a WANT other than PREPARE */
void csv_commit_incoming_ended(struct csv_daemon *d, const uint8_t id[CSV_HO_ID]);
bool csv_commit_incoming_is_gone(struct csv_daemon *d, const struct csv_handoff *h);
uint32_t csv_commit_item_bits(struct csv_daemon *d, const struct csv_handoff *h); /* CSV_HO_ITEM_ */
void csv_commit_close(void);
/* A request of csvlockd's own, for whose answer nobody waits. */
void csv_handoff_request(struct csv_daemon *d, const uint8_t id[CSV_HO_ID], enum csv_ho_request req, const char *why);

/* ---- monitored.c: a source whose QEMU takes no locks ---- */
/* The VM's QEMU, or 0 if it has ended.  `likely` is the last result, or 0. */
pid_t csv_monitored_qemu(struct csv_daemon *d, const struct csv_ho_plan *plan, pid_t likely);
/* Whether this QEMU has a monitor that csvlockd can ask, and the destination knows the route. */
bool csv_monitored_is_possible(struct csv_daemon *d, const struct csv_ho_plan *plan);
/* Starts a helper that commits or aborts the handoff as the monitor says, unless `helper` still runs. */
struct csv_helper;
void csv_monitored_ask(struct csv_daemon *d, const struct csv_handoff *h, pid_t qemu, struct csv_helper *helper);
/*
 * Starts the helper that must succeed before the plan of a VM with a qcow2 TPM state is prepared.  The caller has set
 * `helper` up.  NOENT: the VM needs none.
 */
enum csv_err csv_monitored_allocate_tpm(struct csv_daemon *d, const struct csv_ho_plan *plan, struct csv_helper *helper);

/* ---- guest.c: whether the guest runs at the destination ---- */
/* Source: the latest answer, as csv_request_guest() returns it.  *text: the reason, valid until the next call. */
enum csv_err csv_guest_ask(struct csv_daemon *d, const struct csv_handoff *h, enum csv_ho_ask question,
			   const char **text);
void csv_guest_receive(struct csv_daemon *d, const struct csv_ho_msg *m);
void csv_guest_close(void);

/* ---- files.c: the images that a migrating VM has open.  A check that returns true has filled in `why` ---- */
/* Source: the VM writes an image that is not in the plan. */
bool csv_files_plugged(struct csv_daemon *d, const struct csv_ho_plan *plan, char why[CSV_HO_WHY_MAX]);
/* Source: the destination has not opened a file of the plan. */
bool csv_files_missing(struct csv_daemon *d, const struct csv_ho_plan *plan, const struct csv_ho_plan *report, char why[CSV_HO_WHY_MAX]);
/*
 * Source: the destination has opened a file that the VM does not use, or writes one that the VM only reads.  While its
 * QEMU is `starting`, reads do not count, because QEMU reads a kernel once and closes it.
 */
bool csv_files_foreign(struct csv_daemon *d, const struct csv_ho_plan *plan, const struct csv_ho_plan *report,
		       bool starting, char why[CSV_HO_WHY_MAX]);
/* Source: one side has opened a container and the other its view.  No report: the destination is too old for views. */
bool csv_files_views_differ(struct csv_daemon *d, const struct csv_ho_plan *plan, const struct csv_ho_plan *report,
			    char why[CSV_HO_WHY_MAX]);
bool csv_files_any_open(struct csv_daemon *d, const struct csv_ho_plan *plan);
/* Whether a process that has opened one of them still exists.  A direct disk stays open for longer than its QEMU lives. */
bool csv_files_opener_lives(struct csv_daemon *d, const struct csv_ho_plan *plan);
/* Source: the VM's process with this role, or 0 if none has an image open. */
pid_t csv_files_holder(struct csv_daemon *d, const struct csv_ho_plan *plan, enum csv_program_role role);
/* Source, if its monitor is asked: a file of the plan is not QEMU's, but that of the TPM's helper. */
bool csv_files_have_tpm(struct csv_daemon *d, const struct csv_ho_plan *plan);
/* Source: the VM has no handle left, not even a revoked one. */
bool csv_files_vm_has_ended(struct csv_daemon *d, const struct csv_ho_plan *plan);
/* Destination: makes the report; csv_files_name() adds the paths of the files that are not in the plan. */
void csv_files_incoming(struct csv_daemon *d, const struct csv_ho_plan *plan, struct csv_ho_plan *report);
void csv_files_name(struct csv_daemon *d, const struct csv_ho_plan *plan, struct csv_ho_plan *report);
bool csv_files_equal(const struct csv_ho_plan *a, const struct csv_ho_plan *b);
/* The QEMU that has opened the plan's disks and has none of their leases; 0: there is none. */
pid_t csv_files_incoming_qemu(struct csv_daemon *d, const struct csv_ho_plan *plan);
/* The process with the handoff's VM name that has an image open here, or 0. */
pid_t csv_files_named_process(struct csv_daemon *d, const struct csv_ho_plan *plan);

/* ---- history.c: these handoffs in `csvadm migrate history` ---- */
void csv_history_expect(struct csv_daemon *d, const uint8_t id[CSV_HO_ID]); /* this node has sent its PREPARE */
void csv_history_beat(struct csv_daemon *d); /* each CSV_WATCHDOG_BEAT_MS: those that are over are noted */
void csv_history_close(void);

/* The registry's handles. paths: are looked up for fn, which takes some ms: all descriptors of their processes are read. */
struct csv_msg_handle;
void csv_registry_each(struct csv_daemon *d, bool paths,
		       void (*fn)(void *arg, uint64_t peer, const struct csv_msg_handle *h), void *arg);

/* ---- launch.c: the destination's part ---- */
/* Compares the definition and, if the plan says so, starts the incoming VM; then sends `armed` on. Takes it. */
void csv_launch_start(struct csv_daemon *d, struct csv_ho_msg *armed);
void csv_launch_free(struct csv_daemon *d);

/* ---- incoming.c: the VMs that were so started, and those of a csvlockd before us ---- */
void csv_incoming_open(struct csv_daemon *d); /* once the run directory is there */
void csv_incoming_close(struct csv_daemon *d);
/* Where the incoming VM of this handoff is noted: "PID START", as in /proc/PID/stat. */
void csv_incoming_path(const struct csv_daemon *d, const uint8_t id[CSV_HO_ID], char *path, size_t size);
/* The hook has ended: it told the VM's process, or (0) has noted it, or there is none. */
void csv_incoming_note(struct csv_daemon *d, const uint8_t id[CSV_HO_ID], pid_t pid);
/* True: this handoff has an incoming VM already; it is ended first, and then csv_launch_start(armed) is called again. */
bool csv_incoming_renew(struct csv_daemon *d, struct csv_ho_msg *armed);
/* Ends those whose handoff was kept, unless they may hold the only copy of the guest. */
void csv_incoming_poll(struct csv_daemon *d);
/* The source of this kept handoff still has the guest: its incoming VM is ended. */
void csv_incoming_end(struct csv_daemon *d, const struct csv_handoff *h);

#endif
