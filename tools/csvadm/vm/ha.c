/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vm ha, and the calls of csv-ha that other commands make. */
#include "tools/csvadm/vm/ha.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/host/program.h"
#include "lib/text/json.h"
#include "vm/running.h"
#include "lib/vm/vmfile.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/vm/autostart_mark.h"
#include "tools/csvadm/vm/definition.h"
#include "tools/csvadm/vm/target.h"

#define SAVED_CIB "/var/lib/pacemaker/cib/cib.xml"
#define WORDS_MAX 4
#define WORDS(...) ((const char *const[WORDS_MAX]){ __VA_ARGS__ })

/* ---- the helper ---- */

static bool find_helper(char path[PATH_MAX])
{
	csv_find_program("csv-ha", path);
	return *path == '/';
}

/* The agents set CSV_HA=off when they run csvadm. */
bool csv_ha_is_caller(void)
{
	const char *setting = getenv("CSV_HA");

	return setting && !strcmp(setting, "off");
}

static bool is_in_use(void)
{
	char path[PATH_MAX];

	return !csv_ha_is_caller() && !access(SAVED_CIB, F_OK) && find_helper(path);
}

static enum csv_err fail_as_told(const json_t *error, struct csv_why *why)
{
	return csv_fail(why, csv_err_by_name(csv_json_text(error, "code"), CSV_IO), csv_json_text(error, "hint"), "%s",
			csv_json_text(error, "message"));
}

/* The caller drops *answer, which is NULL after an error. `answer` may be NULL. */
static enum csv_err call(const char *const words[WORDS_MAX], json_t **answer, struct csv_why *why)
{
	char program[PATH_MAX];
	const char *const argv[] = { program, words[0], words[1], words[2], words[3], NULL };
	json_t *printed = NULL;
	enum csv_err err;

	if (answer)
		*answer = NULL;
	if (!find_helper(program))
		return csv_fail(why, CSV_NOTSUP, "install the package csvfs-ha on every node",
				"the support for Pacemaker is not installed");
	err = csv_child_json(argv, CSV_CHILD_INHERIT, &printed, why);
	if (!err && !json_is_object(printed))
		err = csv_fail(why, CSV_IO, "", "csv-ha has ended without an answer");
	if (!err && json_object_get(printed, "error"))
		err = fail_as_told(json_object_get(printed, "error"), why);
	if (!err && answer)
		*answer = json_incref(printed);
	json_decref(printed);
	return err;
}

/* A node whose Pacemaker is down (NOTCONN) can still start, stop and migrate its VMs. */
static enum csv_err call_if_reachable(struct csv_call *c, const char *const words[WORDS_MAX], json_t **answer,
				      struct csv_why *why)
{
	struct csv_why told;
	enum csv_err err;

	csv_why_init(&told);
	err = is_in_use() ? call(words, answer, &told) : CSV_OK;
	if (err == CSV_NOTCONN)
		csv_warning(c, "%s", told.text);
	return !err || err == CSV_NOTCONN ? CSV_OK : csv_fail(why, err, told.hint, "%s", told.text);
}

/* ---- for other commands ---- */

enum csv_err csv_ha_prepare(struct csv_call *c, const char *vm, const char *node, const char *definition, bool *managed)
{
	json_t *answer = NULL;
	enum csv_err err = call_if_reachable(c, WORDS("prepare", vm, node, definition), &answer, &c->why);

	*managed = json_is_true(json_object_get(answer, "ha"));
	json_decref(answer);
	return err;
}

void csv_ha_running(struct csv_call *c, const char *vm, const char *node)
{
	struct csv_why why;

	csv_why_init(&why);
	if (call_if_reachable(c, WORDS("running", vm, node), NULL, &why))
		csv_warning(c, "Pacemaker may not know that %s runs on %s: %s", vm, node, why.text);
}

enum csv_err csv_ha_stopped(struct csv_call *c, const char *vm, bool everywhere, struct csv_why *why)
{
	struct csv_why told;
	enum csv_err err;

	csv_why_init(&told);
	err = call_if_reachable(c, WORDS("stopped", vm, everywhere ? "everywhere" : "here"), NULL, &told);
	return err ? csv_fail(why, err, "run the command again", "%s has stopped, but Pacemaker may restart it: %s", vm,
			      told.text)
		   : CSV_OK;
}

enum csv_err csv_ha_refuse_managed(struct csv_call *c, const char *vm, const char *definition)
{
	json_auto_t *answer = NULL;

	if (!is_in_use())
		return CSV_OK;
	if (call(WORDS("list"), &answer, &c->why)) {
		csv_warning(c, "Pacemaker cannot say whether %s is highly available: %s", vm, c->why.text);
		csv_why_init(&c->why);
	}
	if (csv_json_is(csv_json_find(json_object_get(answer, "vms"), "name", vm), "definition", definition))
		return csv_fail(&c->why, CSV_BUSY, "run csvadm vm ha disable first", "%s is highly available", vm);
	return CSV_OK;
}

void csv_ha_publish(struct csv_call *c)
{
	call_if_reachable(c, WORDS("publish"), NULL, NULL);
}

json_t *csv_ha_examine(struct csv_why *why)
{
	json_t *answer = NULL;

	if (is_in_use())
		call(WORDS("doctor"), &answer, why);
	return answer;
}

/* The lock is shared, so that vm stop --force works while another command waits for the VM. */
int csv_ha_hold(const struct csv_call *c, const char *vm)
{
	char directory[CSV_VM_PATH_MAX], path[PATH_MAX];
	int hold;

	if (!is_in_use() || !csv_name_ok(vm, CSV_VMNAME_MAX))
		return -1;
	snprintf(path, sizeof(path), "%s/%s.hold", csv_ha_directory(c->run_dir, directory), vm);
	hold = open(path, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
	if (hold >= 0)
		TEMP_FAILURE_RETRY(flock(hold, LOCK_SH));
	return hold;
}

void csv_ha_release(int hold)
{
	if (hold >= 0)
		close(hold);
}

/* ---- csvadm vm ha ---- */

static enum csv_err enable(struct csv_call *c, struct csv_vm_target *vm)
{
	enum csv_err err = csv_vm_locate(c, vm);

	if (err)
		return err;
	if (strcmp(vm->manager, CSV_MANAGER_LAUNCH) != 0)
		return csv_fail(&c->why, CSV_INVAL, "for libvirt, use the agent VirtualDomain as HA.md describes",
				"%s is not a VM of csvadm vm", vm->name);
	if (!*vm->definition)
		return csv_fail(&c->why, CSV_INVAL, "give the path of the definition",
				"the definition of %s is not known on this node", vm->name);
	if (!strcmp(vm->state, "migrating"))
		return csv_fail(&c->why, CSV_BUSY, "wait until the migration has ended", "%s is migrating", vm->name);
	err = csv_vm_check_defined_name(vm->definition, vm->name, &c->why);
	if (!err)
		err = call(WORDS("enable", vm->name, vm->definition, vm->node), &c->result, &c->why);
	/* After a power cut, Pacemaker starts too late to be asked. */
	if (!err && csv_autostart_change(c, vm->name, vm->definition, CSV_AUTOSTART_OFF))
		csv_warning(c, "the autostart of %s is disabled, because Pacemaker starts it from now on", vm->name);
	return err;
}

/* It also works for a VM that has been deleted. A name that nobody knows is an error. */
static enum csv_err disable(struct csv_call *c, struct csv_vm_target *vm)
{
	json_t *answer;
	enum csv_err err = vm->by_path ? csv_vm_locate(c, vm) : CSV_OK;

	if (vm->has_namesake)
		return err;
	csv_why_init(&c->why);
	err = call(WORDS("disable", vm->name), &answer, &c->why);
	if (!err && !json_is_true(json_object_get(answer, "changed")))
		err = csv_vm_locate(c, vm);
	if (!err)
		c->result = json_incref(answer);
	json_decref(answer);
	return err;
}

enum csv_err csv_cmd_vm_ha(struct csv_call *c)
{
	const char *verb = c->argv[1];
	bool for_vm = !strcmp(verb, "enable") || !strcmp(verb, "disable");
	struct csv_vm_target vm;
	enum csv_err err;

	if (!for_vm && strcmp(verb, "list") != 0 && strcmp(verb, "setup") != 0)
		return csv_usage(c, "'%.40s' is not enable, disable, list or setup", verb);
	if (for_vm != (c->argc > 2))
		return for_vm ? csv_usage(c, "the argument VM is missing")
			      : csv_usage(c, "unexpected argument '%.80s'", c->argv[2]);
	err = csv_vm_need_root(c);
	if (!err && !for_vm)
		return call(WORDS(verb), &c->result, &c->why);
	if (!err)
		err = csv_vm_target(c, c->argv[2], &vm);
	if (!err)
		err = csv_check_name(c, "VM", vm.name, CSV_VMNAME_MAX);
	if (err)
		return err;
	return !strcmp(verb, "enable") ? enable(c, &vm) : disable(c, &vm);
}
