/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vm start. The look for a running VM only improves the message: the disks' leases keep a second one out. */
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/host/program.h"
#include "lib/text/json.h"
#include "tools/csvadm/vm/inventory.h"
#include "vm/running.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/output/text.h"
#include "tools/csvadm/vm/autostart_mark.h"
#include "tools/csvadm/vm/definition.h"
#include "tools/csvadm/vm/ha.h"
#include "tools/csvadm/vm/release.h"
#include "tools/csvadm/vm/show.h"
#include "vm/vmdef.h"

#define LAUNCHER_PREFIX "vm-launch: "
#define WARNING_PREFIX "warning: "

static enum csv_err fail_running(struct csv_call *c, const struct csv_vm_target *vm)
{
	char hint[sizeof(c->why.hint)];
	struct csv_msg_ho handoff;

	if (csv_vm_find_handoff(c->run_dir, vm->name, &handoff)) {
		snprintf(hint, sizeof(hint), "wait for it, or end the VM with csvadm vm stop --force on %s",
			 handoff.src_node);
		return csv_fail(&c->why, CSV_BUSY, hint, "%s is in an unfinished migration from %s to %s", vm->name,
				handoff.src_node, handoff.dst_node);
	}
	if (vm->lacks_leases)
		return csv_fail(&c->why, CSV_BUSY, CSV_VM_LOST_DISKS_HINT, "%s already runs on %s, but without a lease",
				vm->name, vm->node);
	return csv_fail(&c->why, CSV_BUSY, vm->here ? "" : "to move it, run csvadm migrate on that node",
			"%s already runs on %s%s", vm->name, vm->node, vm->here ? ", which is this node" : "");
}

static enum csv_err check_startable(struct csv_call *c, const struct csv_vm_target *vm)
{
	if (*vm->node && strcmp(vm->manager, CSV_MANAGER_LAUNCH) != 0)
		return csv_fail(&c->why, CSV_BUSY, "", "%s named %s already runs on %s",
				strcmp(vm->manager, CSV_MANAGER_LIBVIRT) != 0 ? "a QEMU" : "a libvirt domain", vm->name,
				vm->node);
	if (*vm->node)
		return fail_running(c, vm);
	return csv_vm_check_defined_name(vm->definition, vm->name, &c->why);
}

/* The card of `other` that has the address and the bridge of a card of `def`, or NULL. */
static const struct csv_vmdef_section *same_card(const struct csv_vmdef *def, const struct csv_vmdef *other)
{
	for (const struct csv_vmdef_section *a = def->section; a < def->section + def->n; a++) {
		const char *mac = csv_vmdef_value(a, "mac"), *bridge = csv_vmdef_value(a, "bridge");

		for (size_t i = 0; mac && bridge && i < other->n; i++)
			if (!strcmp(mac, csv_vmdef_value(&other->section[i], "mac") ?: "") &&
			    !strcmp(bridge, csv_vmdef_value(&other->section[i], "bridge") ?: ""))
				return a;
	}
	return NULL;
}

/* A copied VM would take the original's traffic. A VM that Pacemaker restarts has run with its address before. */
static enum csv_err check_addresses(struct csv_call *c, const struct csv_vm_target *vm)
{
	struct csv_inventory inv = { 0 };
	struct csv_vmdef def, other;
	enum csv_err err = CSV_OK;
	const json_t *row;
	size_t i;

	if (csv_ha_is_caller() || csv_vmdef_read(vm->definition, &def, NULL))
		return CSV_OK;
	if (same_card(&def, &def)) /* It has a card. */
		err = csv_inventory_read(c, NULL, &inv);
	json_array_foreach(inv.vms, i, row)
	{
		const struct csv_vmdef_section *card;

		if (err || !csv_vm_is_active(row) || csv_json_is(row, "name", vm->name) ||
		    csv_vmdef_read(csv_json_text(row, "definition"), &other, NULL))
			continue;
		card = same_card(&def, &other);
		if (card)
			err = csv_fail(&c->why, CSV_BUSY, "change mac in the definition",
				       "[%s] has the MAC address %s, with which %s runs on the same bridge", card->name,
				       csv_vmdef_value(card, "mac"), csv_json_text(row, "name"));
		csv_vmdef_free(&other);
	}
	csv_inventory_free(&inv);
	csv_vmdef_free(&def);
	return err;
}

/* The site's hook starts the VM, as it does on the destination of a migration. */
static enum csv_err find_launcher(struct csv_call *c, char path[PATH_MAX])
{
	if (csv_find_hook("vm-launch", path))
		return CSV_OK;
	if (!access(path, F_OK))
		return csv_fail(&c->why, CSV_PERM, "correct its owner and mode, and those of its directory",
				"users other than root can change the hook %s", path);
	csv_find_program("csv-vm-launch", path);
	return CSV_OK;
}

/* The launcher's advice ends its line, which may be longer than why.text. */
static enum csv_err fail_with_line(struct csv_call *c, enum csv_err err, const char *definition, const char *line)
{
	const char *text = line, *advice;

	if (strlen(line) < sizeof(c->why.text))
		return csv_fail(&c->why, err, "", "%s", line);
	if (!strncmp(text, definition, strlen(definition)))
		text += strrchr(definition, '/') + 1 - definition;
	advice = text + strlen(text);
	while (advice > text &&
	       (advice - text >= (ptrdiff_t)sizeof(c->why.text) || (*advice && strncmp(advice, "; ", 2) != 0)))
		advice--;
	if (advice > text && strlen(advice) < sizeof(c->why.hint))
		return csv_fail(&c->why, err, *advice ? advice + 2 : "", "%.*s", (int)(advice - text), text);
	csv_text_line(stderr, LAUNCHER_PREFIX "%s", line);
	return csv_fail(&c->why, err, "", "%s", line);
}

static enum csv_err launcher_failed(struct csv_call *c, struct csv_vm_target *vm, const struct csv_child *launcher)
{
	static const enum csv_err by_status[] = { [2] = CSV_INVAL, [3] = CSV_BUSY, [4] = CSV_NOENT };
	enum csv_err err = launcher->status >= 2 && launcher->status <= 4 ? by_status[launcher->status] : CSV_IO;
	const char *reason = launcher->last;
	struct csv_vm_holder holder;

	if (err == CSV_BUSY && csv_vm_find_holder(vm->definition, &holder)) {
		if (!strcmp(holder.vm, vm->name))
			return csv_fail(&c->why, err, "", "%s already runs on %s", vm->name, holder.node);
		return csv_fail(&c->why, err, "stop that first", "a disk of %s is in use by %s on %s", vm->name,
				holder.vm, holder.node);
	}
	if (!strncmp(reason, LAUNCHER_PREFIX, strlen(LAUNCHER_PREFIX)))
		reason += strlen(LAUNCHER_PREFIX);
	if (!*reason)
		return csv_fail(&c->why, err, "", "vm-launch ended with status %d", launcher->status);
	return fail_with_line(c, err, vm->definition, reason);
}

/* The launcher's warnings come before its result. */
static void repeat_warning(struct csv_call *c, const struct csv_child *launcher)
{
	const char *warning = strstr(launcher->first, WARNING_PREFIX);

	if (warning)
		csv_warning(c, "%s", warning + strlen(WARNING_PREFIX));
}

enum csv_err csv_cmd_vm_start(struct csv_call *c)
{
	struct csv_child launcher = { 0 };
	struct csv_vm_target vm;
	char program[PATH_MAX];
	bool managed = false;
	enum csv_err err = csv_vm_need_root(c);

	if (!err)
		err = csv_vm_target(c, c->argv[1], &vm);
	if (!err)
		err = csv_vm_locate(c, &vm);
	if (!err)
		err = check_startable(c, &vm);
	if (!err)
		err = csv_vm_check_no_parent(c, vm.definition);
	if (!err)
		err = check_addresses(c, &vm);
	if (!err)
		err = find_launcher(c, program);
	if (!err)
		err = csv_ha_prepare(c, vm.name, vm.self, vm.definition, &managed);
	/* Pacemaker starts a VM that should run as soon as its failures are cleared. */
	if (!err && !(managed && csv_vm_is_launched(c->run_dir, vm.name)))
		err = csv_child_run((const char *const[]){ program, vm.definition, NULL }, &launcher, &c->why);
	if (err)
		return err;
	if (launcher.status)
		return launcher_failed(c, &vm, &launcher);
	repeat_warning(c, &launcher);
	if (managed)
		csv_ha_running(c, vm.name, vm.self);
	if (!csv_ha_is_caller())
		csv_autostart_change(c, vm.name, vm.definition, CSV_AUTOSTART_ON);
	snprintf(vm.state, sizeof(vm.state), "running");
	snprintf(vm.node, sizeof(vm.node), "%s", vm.self);
	vm.here = true;
	c->result = csv_vm_state_json(c, &vm);
	return CSV_OK;
}
