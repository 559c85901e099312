/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vm list and csvadm vm show. */
#include "tools/csvadm/vm/show.h"

#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/text/json.h"
#include "vm/running.h"
#include "lib/vm/vmfile.h"
#include "tools/csvadm/node/facts.h"
#include "tools/csvadm/node/query.h"
#include "tools/csvadm/vm/autostart_mark.h"
#include "tools/csvadm/vm/definition.h"
#include "tools/csvadm/vm/guests.h"
#include "tools/csvadm/vm/inventory.h"
#include "tools/csvadm/vm/qemu.h"
#include "tools/csvadm/vm/waiting.h"

#define GUESTS_MS 10000 /* for another node, where a QEMU or a csvfs that hangs takes a few seconds */

static void warn_of_gaps(struct csv_call *c, const struct csv_inventory *inv)
{
	json_auto_t *renamed = csv_inventory_find_renamed(inv);
	const json_t *item;
	size_t i;

	json_array_foreach(renamed, i, item)
	{
		if (!csv_json_find(inv->vms, "definition", csv_json_text(item, "definition")))
			csv_warning(c, CSV_RENAMED "; " CSV_RENAMED_HINT, csv_json_text(item, "definition"));
	}
	json_array_foreach(inv->unreported, i, item)
	{
		csv_warning(c, "%s has not listed all its VMs, so only the defined ones are known",
			    json_string_value(item));
	}
	json_array_foreach(inv->offline, i, item)
	{
		csv_warning(c, "the VMs on volume %s may be missing, because its state is \"%s\"",
			    csv_json_text(item, "name"), csv_json_text(item, "state"));
	}
	json_array_foreach(inv->volumes, i, item)
	{
		csv_dir_each(e, "%s/" CSV_VM_DIRECTORY, csv_json_text(item, "dir"))
			if (csv_inventory_moves_to(item, e.name))
				csv_warning(c, CSV_MOVE_UNFINISHED "; " CSV_MOVE_HINT, e.name,
					    csv_json_text(item, "name"));
	}
}

static void add_own_guests(struct csv_call *c, const struct csv_inventory *inv)
{
	struct csv_guests guests;
	json_t *row;
	size_t i;

	csv_guests_read(c->run_dir, NULL, &guests);
	json_array_foreach(inv->vms, i, row)
	{
		const struct csv_guest *guest =
		    csv_json_is(row, "node", inv->self)
			? csv_guests_find(&guests, csv_json_text(row, "name"), csv_json_text(row, "manager"))
			: NULL;
		struct csv_why why;

		csv_out_str(row, "guest", guest ? guest->state : NULL);
		csv_out_str(row, "disk_state", guest ? csv_stalls_word(&guest->disks) : NULL);
		if (!guest)
			continue;
		if (csv_guest_judge(guest->name, guest->manager, guest->state, &why) == CSV_GUEST_FAILED)
			csv_warning(c, "%s; %s", why.text, why.hint);
		csv_stalls_warn(c, guest->name, &guest->disks);
	}
	csv_guests_free(&guests);
}

static void add_far_guest(struct csv_call *c, json_t *row, const json_t *guest)
{
	const char *name = csv_json_text(row, "name"), *node = csv_json_text(row, "node");
	const char *state = csv_json_text(guest, "guest"), *disks = csv_json_text(guest, "disk_state");
	struct csv_why why;

	csv_out_str(row, "guest", state);
	if (json_object_get(row, "disk_state")) /* vm show has no such key */
		csv_out_str(row, "disk_state", disks);
	if (csv_guest_judge(name, csv_json_text(row, "manager"), state, &why) == CSV_GUEST_FAILED)
		csv_warning(c, "%s; on %s, %s", why.text, node, why.hint);
	if (*disks)
		csv_warning(c, "%s: a direct disk is %s; run csvadm vm list on %s for the cause", name, disks, node);
}

/* Only a VM's own node knows these states. An older release does not tell them. */
static void add_guests_of(struct csv_call *c, const struct csv_inventory *inv, const char *node, const json_t *member)
{
	json_auto_t *answer = NULL;
	json_t *row, *guest;
	struct csv_why why;
	size_t i, k;

	csv_why_init(&why);
	if (!csv_json_find(inv->vms, "node", node) || !*csv_fact(json_object_get(member, "facts"), "queries"))
		return;
	if (csv_query_node(c, (uint32_t)csv_json_int(member, "id"), "guests", MIN(c->timeout_ms, GUESTS_MS), &answer,
			   &why))
		csv_warning(c, "cannot ask %s whether its guests run: %s", node, why.text);
	json_array_foreach(json_object_get(answer, "guests"), k, guest)
	{
		json_array_foreach(inv->vms, i, row)
		{
			if (csv_json_is(row, "node", node) && csv_json_is(row, "name", csv_json_text(guest, "name")) &&
			    csv_json_is(row, "manager", csv_json_text(guest, "manager")))
				add_far_guest(c, row, guest);
		}
	}
}

static void add_guests(struct csv_call *c, const struct csv_inventory *inv)
{
	const char *node;
	json_t *member;

	add_own_guests(c, inv);
	json_object_foreach(inv->members, node, member)
	{
		if (!geteuid() && strcmp(node, inv->self) != 0)
			add_guests_of(c, inv, node, member);
	}
}

enum csv_err csv_cmd_vm_list(struct csv_call *c)
{
	struct csv_inventory inv;
	enum csv_err err = csv_inventory_read(c, NULL, &inv);

	if (!err && inv.alone && !json_array_size(inv.volumes) && !json_array_size(inv.vms))
		err = csv_fail(&c->why, CSV_NOCLUSTER, "start it, and mount the volumes",
			       "csvlockd does not run on this node");
	if (!err) {
		warn_of_gaps(c, &inv);
		add_guests(c, &inv);
		for (size_t i = 0; i < json_array_size(inv.vms); i++)
			csv_autostart_describe(&inv, json_array_get(inv.vms, i));
		c->result = json_pack("{sO}", "vms", inv.vms);
	}
	csv_inventory_free(&inv);
	return err;
}

json_t *csv_vm_state_json(struct csv_call *c, const struct csv_vm_target *vm)
{
	static const char *const sockets[] = { CSV_VM_MONITOR, "serial", "vnc" };
	bool launched = vm->here && !strcmp(vm->manager, CSV_MANAGER_LAUNCH);
	pid_t pid = launched ? csv_vm_qemu_pid(c->run_dir, vm->name) : 0;
	char status[CSV_VM_STATUS_SIZE] = "";
	struct csv_qmp *monitor = launched ? csv_vm_monitor(c->run_dir, vm->name, status) : NULL;
	json_t *out = csv_vm_target_json(vm);

	if (monitor)
		csv_qmp_close(monitor);
	csv_stalls_correct_state(c->run_dir, vm->name, status);
	csv_out_str(out, "guest", status);
	json_object_set_new(out, "pid", pid ? json_integer(pid) : json_null());
	for (size_t i = 0; i < sizeof(sockets) / sizeof(sockets[0]); i++) {
		char path[CSV_VM_PATH_MAX];
		bool exists = launched && csv_vm_path(c->run_dir, vm->name, sockets[i], path) && !access(path, F_OK);

		csv_out_str(out, sockets[i], exists ? path : NULL);
	}
	return out;
}

static void add_autostart(const struct csv_call *c, json_t *row)
{
	struct csv_call quiet = *c;
	struct csv_inventory inv;

	csv_inventory_read_volumes(&quiet, &inv);
	csv_autostart_describe(&inv, row);
	csv_inventory_free(&inv);
}

static void add_guest_elsewhere(struct csv_call *c, const struct csv_vm_target *vm, json_t *row)
{
	struct csv_call quiet = *c;
	struct csv_inventory inv;

	if (!csv_inventory_read(&quiet, vm->name, &inv)) {
		json_array_clear(inv.vms);
		json_array_append(inv.vms, row);
		add_guests_of(c, &inv, vm->node, json_object_get(inv.members, vm->node));
	}
	csv_inventory_free(&inv);
}

enum csv_err csv_cmd_vm_show(struct csv_call *c)
{
	struct csv_vm_target vm;
	enum csv_err err = csv_vm_target(c, c->argv[1], &vm);
	bool located = !err;
	struct csv_why why;

	if (located)
		err = csv_vm_locate(c, &vm);
	if (err && !vm.has_namesake)
		return err;
	if (err)
		csv_warning(c, "%s", c->why.text);
	csv_why_init(&c->why);
	if (vm.has_offline_volume)
		csv_vm_check_volume(c, vm.definition, NULL);
	if (vm.here)
		csv_vm_check_direct_disks(c, vm.name, NULL);
	c->result = csv_vm_state_json(c, &vm);
	if (*vm.node && !vm.here && !geteuid())
		add_guest_elsewhere(c, &vm, c->result);
	csv_why_init(&why);
	if (*vm.definition && csv_vm_describe(vm.definition, c->result, &why))
		csv_warning(c, "%s", why.text);
	add_autostart(c, c->result);
	csv_why_init(&why);
	if (*vm.moves_to)
		csv_warning(c, CSV_MOVE_UNFINISHED "; " CSV_MOVE_HINT, vm.name, vm.moves_to);
	else if (!located && csv_vm_refuse_moving(c, vm.name, &why))
		csv_warning(c, "%s; %s", why.text, why.hint);
	return CSV_OK;
}
