/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm vm autostart marks a VM, and csvadm volume autostart starts the marked VMs after a power cut.
 *
 * Each boot of a node has a random ID, which is among its facts. A VM's mark lists the boots that have seen to the VM.
 * While one of them lasts, the cluster has not been down since. After each mount, a node does this for each marked VM:
 *
 * 1. Lock the definition, so that one node at a time takes the next steps.
 * 2. Ask all members for their boots and their VMs. If one does not answer, fail.
 * 3. Start the VM if no listed boot lasts, unless it runs, is suspended or is Pacemaker's. If that fails, leave the
 * list as it is, so that the next node or the next run tries again.
 * 4. List the boots of all members that have the volume mounted, and unlock.
 *
 * A node that comes up late or reboots alone finds a lasting boot, and only adds its own. If a node dies between steps
 * 3 and 4, so does the VM. In any case the leases of its disks keep a VM from running twice.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/attributes.h"
#include "lib/base/files.h"
#include "lib/base/try.h"
#include "lib/text/json.h"
#include "tools/csvadm/node/facts.h"
#include "tools/csvadm/vm/autostart_mark.h"
#include "tools/csvadm/vm/definition.h"
#include "tools/csvadm/vm/ha.h"
#include "tools/csvadm/vm/target.h"
#include "tools/csvadm/volume/volumes.h"
#include "vm/running.h"

/* ---- boots ---- */

static bool has_text(const json_t *list, const char *text)
{
	for (size_t i = 0; i < json_array_size(list); i++)
		if (!strcmp(json_string_value(json_array_get(list, i)) ?: "", text))
			return true;
	return false;
}

/* Adds the boots of step 4 to `boots`. *lasts: one of the mark's does. */
static enum csv_err read_boots(const struct csv_inventory *inv, const struct csv_autostart_mark *mark, json_t *boots,
			       bool *lasts, struct csv_why *why)
{
	char mounted[CSV_VOLNAME_MAX + sizeof(" mounted")];
	const char *node;
	json_t *member;

	*lasts = false;
	snprintf(mounted, sizeof(mounted), "%s mounted", csv_json_text(mark->volume, "name"));
	json_object_foreach(inv->members, node, member)
	{
		const json_t *facts = json_object_get(member, "facts");
		const char *boot = csv_fact(facts, "boot");

		if (!facts)
			return csv_fail(why, CSV_TIMEOUT, "run the command again", "%s does not answer", node);
		if (!*boot)
			return csv_fail(why, CSV_NOTSUP, "upgrade it, and run csvadm node reload there",
					"autostart needs release 0.4.0 on %s", node);
		*lasts |= has_text(mark->boots, boot);
		if (has_text(json_object_get(facts, "volume"), mounted))
			json_array_append_new(boots, json_string(boot));
	}
	return CSV_OK;
}

/* ---- csvadm vm autostart ---- */

/* Whether volume autostart would find the VM. */
static bool is_in_place(const struct csv_vm_target *vm, const struct csv_autostart_mark *mark)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s/" CSV_VM_DIRECTORY "/%s/%s.ini", csv_json_text(mark->volume, "dir"), vm->name,
		 vm->name);
	return mark->folder >= 0 && !strcmp(path, vm->definition);
}

/* The boots come first, or a node that mounts the volume meanwhile would start the VM. */
static enum csv_err enable(struct csv_call *c, const struct csv_inventory *inv, const struct csv_vm_target *vm,
			   struct csv_autostart_mark *mark)
{
	json_auto_t *boots = json_array();
	bool lasts;

	if (!is_in_place(vm, mark))
		return csv_fail(&c->why, CSV_INVAL, "put it there with csvadm vm move",
				"autostart needs the definition " CSV_VM_DIRECTORY
				"/%.63s/%.63s.ini on a cluster's volume",
				vm->name, vm->name);
	TRY(csv_ha_refuse_managed(c, vm->name, vm->definition));
	TRY(read_boots(inv, mark, boots, &lasts, &c->why));
	TRY(csv_autostart_set_boots(mark, boots, &c->why));
	return csv_autostart_set(mark, CSV_AUTOSTART_ON, &c->why);
}

enum csv_err csv_cmd_vm_autostart(struct csv_call *c)
{
	struct csv_autostart_mark mark = { .folder = -1 };
	bool enables = !strcmp(c->argv[1], "enable");
	struct csv_inventory inv;
	struct csv_vm_target vm;
	enum csv_err err;

	if (!enables && strcmp(c->argv[1], "disable") != 0)
		return csv_usage(c, "'%.40s' is not enable or disable", c->argv[1]);
	TRY(csv_vm_need_root(c));
	TRY(csv_vm_target(c, c->argv[2], &vm));
	TRY(csv_vm_locate(c, &vm));
	if (strcmp(vm.manager, CSV_MANAGER_LAUNCH) != 0)
		return csv_fail(&c->why, CSV_INVAL, "for a libvirt domain, use virsh autostart",
				"%s is not a VM of csvadm vm", vm.name);
	if (!*vm.definition)
		return csv_fail(&c->why, CSV_INVAL, "give the path of the definition",
				"the definition of %s is not known on this node", vm.name);
	err = csv_inventory_read(c, vm.name, &inv);
	if (!err)
		err = csv_autostart_open(&inv, vm.name, vm.definition, &mark, &c->why);
	if (!err && enables)
		err = enable(c, &inv, &vm, &mark);
	else if (!err && mark.state)
		err = csv_autostart_set(&mark, CSV_AUTOSTART_OFF, &c->why);
	if (!err)
		c->result = json_pack("{ss ss?}", "name", vm.name, "autostart", csv_autostart_word(mark.state));
	csv_autostart_close(&mark);
	csv_inventory_free(&inv);
	return err;
}

/* ---- csvadm volume autostart ---- */

/* The work for one VM. */
struct turn {
	struct csv_call c; /* c.why is the result */
	const char *name;
	char definition[PATH_MAX];
	const char *outcome; /* NULL: the VM has no mark */
	uint64_t *promised;  /* bytes of memory of the VMs that this command has started */
};

/* A guest takes its memory only as it boots. The others' turn comes on another node, or when this one tries again. */
static enum csv_err start(struct turn *t, const struct csv_inventory *inv)
{
	const json_t *facts = json_object_get(json_object_get(inv->members, inv->self), "facts");
	json_auto_t *hardware = json_object();
	struct csv_call sub;
	uint64_t memory;
	enum csv_err err;

	TRY(csv_vm_describe(t->definition, hardware, &t->c.why));
	memory = (uint64_t)csv_json_int(hardware, "memory");
	if (*t->promised + memory > strtoull(csv_fact(facts, "memory_available"), NULL, 10))
		return csv_fail(&t->c.why, CSV_NOMEM, "", "this node has too little free memory");
	err = csv_run(&t->c, &sub, CSV_WORDS("vm", "start", t->definition));
	json_decref(sub.result);
	t->c.why = sub.why;
	*t->promised += err ? 0 : memory;
	return err;
}

/* NULL: it is to start. */
static const char *reason_to_leave(struct turn *t, const struct csv_inventory *inv, enum csv_autostart state,
				   bool lasts)
{
	struct csv_call quiet = t->c;

	for (size_t i = 0; i < json_array_size(inv->vms); i++)
		if (csv_vm_is_active(json_array_get(inv->vms, i)))
			return "running";
	if (state == CSV_AUTOSTART_SUSPENDED)
		return "suspended";
	if (lasts)
		return "no power cut";
	return csv_ha_refuse_managed(&quiet, t->name, t->definition) ? "highly available" : NULL;
}

/* Steps 2 to 4. */
static enum csv_err see_to(struct turn *t, const struct csv_inventory *inv, struct csv_autostart_mark *mark)
{
	json_auto_t *boots = json_array();
	const char *reason;
	bool lasts;

	TRY(read_boots(inv, mark, boots, &lasts, &t->c.why));
	reason = reason_to_leave(t, inv, mark->state, lasts);
	if (!reason)
		TRY(start(t, inv));
	t->outcome = reason ?: "started";
	return json_equal(boots, mark->boots) ? CSV_OK : csv_autostart_set_boots(mark, boots, &t->c.why);
}

/* False: another node has the lock, and `wait` is not set. */
static bool take_turn(struct turn *t, bool wait)
{
	int lock = open(t->definition, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	struct csv_autostart_mark mark = { .folder = -1 };
	struct csv_inventory inv = { 0 };
	bool taken = true;

	if (lock < 0 || flock(lock, LOCK_EX | (wait ? 0 : LOCK_NB))) {
		taken = wait || errno != EWOULDBLOCK;
		if (errno != ENOENT)
			csv_fail(&t->c.why, csv_err_from_errno(errno), "", "cannot lock its definition: %m");
	} else if (!csv_inventory_read(&t->c, t->name, &inv) &&
		   !csv_autostart_open(&inv, t->name, t->definition, &mark, &t->c.why) && mark.state) {
		see_to(t, &inv, &mark);
	}
	csv_autostart_close(&mark);
	csv_inventory_free(&inv);
	if (lock >= 0) {
		flock(lock, LOCK_UN);
		close(lock);
	}
	return taken;
}

static void report(struct csv_call *c, const struct turn *t)
{
	json_t *row;

	if (!t->outcome && !t->c.why.err)
		return;
	row = json_pack("{ss ss}", "name", t->name, "outcome", t->outcome ?: "failed");
	csv_out_message(row, "error", t->c.why.err ? t->c.why.text : NULL);
	json_array_append_new(json_object_get(c->result, "vms"), row);
	if (t->c.why.err && !c->why.err)
		csv_fail(&c->why, CSV_IO, t->c.why.hint, "%.63s: %.180s", t->name, t->c.why.text);
}

/* The caller drops the array. It may have VMs whose mark is void. */
static json_t *list_marked(const char *dir)
{
	json_t *names = json_array();
	char folder[PATH_MAX];

	csv_dir_each(e, "%s/" CSV_VM_DIRECTORY, dir) {
		snprintf(folder, sizeof(folder), "%s/" CSV_VM_DIRECTORY "/%s", dir, e.name);
		if (csv_name_ok(e.name, CSV_VMNAME_MAX) &&
		    (lgetxattr(folder, CSV_XATTR_AUTOSTART, NULL, 0) >= 0 || errno != ENODATA))
			json_array_append_new(names, json_string(e.name));
	}
	return names;
}

/* A VM that another node is seeing to goes to the end of the list, so that nodes which come up together share the VMs.
 */
enum csv_err csv_cmd_volume_autostart(struct csv_call *c)
{
	json_auto_t *names = NULL;
	struct csv_mounted volume;
	uint64_t promised = 0;
	size_t count;

	TRY(csv_vm_need_root(c));
	TRY(csv_volume_find(c, c->argv[1], &volume));
	names = list_marked(volume.dir);
	count = json_array_size(names);
	c->result = json_pack("{s[]}", "vms");
	for (size_t i = 0; i < json_array_size(names); i++) {
		struct turn t = { .c = *c, .name = json_string_value(json_array_get(names, i)), .promised = &promised };

		csv_why_init(&t.c.why);
		snprintf(t.definition, sizeof(t.definition), "%s/" CSV_VM_DIRECTORY "/%s/%s.ini", volume.dir, t.name,
			 t.name);
		if (take_turn(&t, i >= count))
			report(c, &t);
		else
			json_array_append(names, json_array_get(names, i));
	}
	return c->why.err;
}
