/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/target.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/text/json.h"
#include "migrate/source/driver.h"
#include "tools/csvadm/cli/ask.h"
#include "vm/running.h"
#include "tools/csvadm/cli/suggest.h"
#include "tools/csvadm/vm/definition.h"
#include "tools/csvadm/vm/inventory.h"

enum csv_err csv_vm_need_root(struct csv_call *c)
{
	return geteuid() ? csv_fail(&c->why, CSV_PERM, "run it with sudo", "only root can use this command") : CSV_OK;
}

static void set_state(struct csv_vm_target *vm, const char *state, const char *node, const char *manager)
{
	snprintf(vm->state, sizeof(vm->state), "%s", state);
	snprintf(vm->node, sizeof(vm->node), "%s", node);
	snprintf(vm->manager, sizeof(vm->manager), "%s", manager);
}

/*
 * BUSY unless the given definition is that of the running VM in `row`. The launcher's record decides, if this node has
 * one and its file still exists. Otherwise the leases of the definition's disks do.
 */
static enum csv_err check_not_a_namesake(struct csv_call *c, struct csv_vm_target *vm, const json_t *row, bool here)
{
	const char *known = csv_json_text(row, "definition");
	bool launched = csv_json_is(row, "manager", CSV_MANAGER_LAUNCH), same;
	struct csv_vm_holder holder;
	struct stat given, started;

	if (here && !stat(known, &started) && !stat(vm->definition, &given))
		same = started.st_dev == given.st_dev && started.st_ino == given.st_ino;
	else if (csv_vm_find_holder(vm->definition, &holder))
		same = !strcmp(holder.vm, vm->name);
	else /* The VM may take no lease, or may have left its defined disks at a live snapshot. */
		same = launched && (*known ? !strcmp(known, vm->definition) : !holder.takes_leases);
	if (same)
		return CSV_OK;
	vm->has_namesake = true;
	set_state(vm, "stopped", "", CSV_MANAGER_LAUNCH);
	if (launched && !*known && vm->lacks_leases)
		return csv_fail(&c->why, CSV_BUSY, CSV_VM_LOST_DISKS_HINT ", and otherwise rename this one",
				"a VM named %.63s runs on %.63s without a lease", vm->name, csv_json_text(row, "node"));
	return csv_fail(&c->why, CSV_BUSY, "give this one another name in its [vm] section",
			"a VM named %.63s runs on %.63s, but not from this definition", vm->name,
			here ? "this node" : csv_json_text(row, "node"));
}

/* This needs neither csvlockd nor another node. */
static enum csv_err check_this_node(struct csv_call *c, struct csv_vm_target *vm)
{
	struct csv_migrate_opts local = { .vm = vm->name, .run_dir = c->run_dir };
	char recorded[4096] = "";
	enum csv_err err;
	json_t *row;

	if (!csv_vm_is_launched(c->run_dir, vm->name))
		return CSV_OK;
	csv_migrate_definition(&local, recorded, NULL);
	row = csv_vm_row(vm->name, "running", NULL, CSV_MANAGER_LAUNCH, recorded);
	err = check_not_a_namesake(c, vm, row, true);
	json_decref(row);
	return err;
}

/* A VM on a fenced or failed volume can still be shown and stopped by its name. */
static enum csv_err fail_to_open(struct csv_call *c, const char *path, int error)
{
	bool on_volume = error == EIO || error == ENOTCONN;

	return csv_fail(&c->why,
			on_volume && csv_vm_check_volume(c, path, NULL) ? CSV_UNREACH : csv_err_from_errno(error),
			on_volume ? "see the volume's state in csvadm status; to stop the VM, give the VM's name" : "",
			"cannot open %s: %s", path, strerror(error));
}

enum csv_err csv_vm_target(struct csv_call *c, const char *argument, struct csv_vm_target *vm)
{
	const char *suffix = strrchr(argument, '.');
	enum csv_err err;

	memset(vm, 0, sizeof(*vm));
	vm->argument = argument;
	vm->by_path = strchr(argument, '/') || (suffix && !strcmp(suffix, ".ini"));
	if (!vm->by_path) {
		if (!*argument || snprintf(vm->name, sizeof(vm->name), "%s", argument) >= (int)sizeof(vm->name))
			return csv_usage(c, "give the name of a VM or the path of its definition");
		return CSV_OK;
	}
	if (!realpath(argument, vm->definition))
		return fail_to_open(c, argument, errno);
	err = csv_vm_defined_name(vm->definition, vm->name, sizeof(vm->name), &c->why);
	return err ? err : check_this_node(c, vm);
}

static void suggest_name(struct csv_call *c, const char *typed)
{
	struct csv_call quiet = *c;
	struct csv_inventory all;
	json_t *names = json_object(), *row;
	size_t i;

	csv_inventory_read(&quiet, NULL, &all);
	json_array_foreach(all.vms, i, row)
	{
		json_object_set_new(names, csv_json_text(row, "name"), json_true());
	}
	csv_suggest_among(c, names, typed);
	json_decref(names);
	csv_inventory_free(&all);
}

static enum csv_err fail_not_found(struct csv_call *c, const struct csv_inventory *inv, const char *name)
{
	const json_t *offline = json_array_get(inv->offline, 0), *move = csv_inventory_find_move(inv, name);
	const char *state = csv_json_text(offline, "state");

	if (offline)
		return csv_fail(&c->why, strcmp(state, "no quorum") != 0 ? CSV_UNREACH : CSV_NOQUORUM,
				"see csvadm status", "cannot look for %s, because the state of volume %s is \"%s\"",
				name, csv_json_text(offline, "name"), state);
	if (inv->alone && !json_array_size(inv->volumes))
		return csv_fail(&c->why, CSV_NOCLUSTER, "start csvlockd and mount the volume",
				"cannot look for %s, because csvlockd does not run on this node", name);
	if (move)
		return csv_fail(&c->why, CSV_NOENT, "run csvadm vm move again", CSV_MOVE_UNFINISHED, name,
				csv_json_text(move, "name"));
	csv_fail(&c->why, CSV_NOENT, "csvadm vm list shows all VMs", "there is no VM named %s", name);
	suggest_name(c, name);
	return CSV_NOENT;
}

/* A VM that runs here comes first, then one that runs elsewhere, then a stopped one. */
static const json_t *best_row(const struct csv_inventory *inv)
{
	const json_t *best = NULL, *row;
	size_t i;

	json_array_foreach(inv->vms, i, row)
	{
		if (!best || csv_json_is(row, "node", inv->self) || (csv_vm_is_active(row) && !csv_vm_is_active(best)))
			best = row;
	}
	return best;
}

static enum csv_err choose(struct csv_call *c, const struct csv_inventory *inv, struct csv_vm_target *vm)
{
	const json_t *row = best_row(inv);
	struct csv_vm_holder holder;

	if (vm->by_path && !csv_vm_is_active(row)) {
		bool runs = csv_vm_find_holder(vm->definition, &holder) && !strcmp(holder.vm, vm->name);

		set_state(vm, runs ? "running" : "stopped", runs ? holder.node : "", CSV_MANAGER_LAUNCH);
		return CSV_OK;
	}
	if (vm->by_path && check_not_a_namesake(c, vm, row, csv_json_is(row, "node", inv->self)))
		return CSV_BUSY;
	if (!row)
		return fail_not_found(c, inv, vm->name);
	if (!csv_vm_is_active(row) && json_array_size(inv->vms) > 1)
		return csv_fail(&c->why, CSV_INVAL, "give the path of the one that you mean",
				"both %s and %s define this VM", csv_json_text(row, "definition"),
				csv_json_text(json_array_get(inv->vms, 1), "definition"));
	set_state(vm, csv_json_text(row, "state"), csv_json_text(row, "node"), csv_json_text(row, "manager"));
	if (!vm->by_path)
		snprintf(vm->definition, sizeof(vm->definition), "%s", csv_json_text(row, "definition"));
	return CSV_OK;
}

enum csv_err csv_vm_locate(struct csv_call *c, struct csv_vm_target *vm)
{
	struct csv_inventory inv;
	enum csv_err err = csv_inventory_read(c, vm->name, &inv);

	vm->lacks_leases = inv.has_unleased;
	if (!err)
		err = choose(c, &inv, vm);
	memcpy(vm->self, inv.self, sizeof(vm->self));
	snprintf(vm->moves_to, sizeof(vm->moves_to), "%s",
		 csv_json_text(csv_inventory_find_move(&inv, vm->name), "name"));
	vm->has_offline_volume = json_array_size(inv.offline) > 0;
	vm->here = !err && *vm->node && !strcmp(vm->node, inv.self);
	csv_inventory_free(&inv);
	return err;
}

json_t *csv_vm_target_json(const struct csv_vm_target *vm)
{
	return csv_vm_row(vm->name, vm->state, vm->node, vm->manager, vm->definition);
}

enum csv_err csv_vm_fail_elsewhere(struct csv_call *c, const struct csv_vm_target *vm, const char *virsh_command)
{
	char hint[sizeof(c->why.hint)];

	if (!strcmp(vm->manager, CSV_MANAGER_LIBVIRT)) {
		snprintf(hint, sizeof(hint), "use virsh %s on that node", virsh_command);
		return csv_fail(&c->why, CSV_INVAL, hint, "%s is a libvirt domain on %s", vm->name, vm->node);
	}
	if (strcmp(vm->manager, CSV_MANAGER_LAUNCH) != 0)
		return csv_fail(&c->why, CSV_INVAL, "use the program that started it",
				"%s runs on %s, but csvadm did not start it", vm->name, vm->node);
	return csv_fail(&c->why, CSV_BUSY, "run this command on that node", "%s runs on %s", vm->name, vm->node);
}

enum csv_err csv_vm_check_volume(struct csv_call *c, const char *definition, struct csv_why *why)
{
	enum csv_err err = CSV_OK;
	CSV_ANSWER(a);

	csv_ask(c, &a, CSV_REQUEST(CSV_MSG_STATUS), NULL);
	csv_answer_each(&a, CSV_MSG_STATUS_VOLUME, m) {
		const char *name = m->volume.name, *state = m->volume.state, *dir = m->volume.mount;

		if (!*dir || strncmp(definition, dir, strlen(dir)) != 0 || definition[strlen(dir)] != '/')
			continue;
		if (!strcmp(state, "paused"))
			csv_warning(c, "volume %s is paused (%s), so this command waits until it continues or fails",
				    name, m->volume.reason);
		else if (!strcmp(state, "fenced") || !strcmp(state, "failed"))
			err = csv_fail(why, strcmp(state, "fenced") != 0 ? CSV_WITHDRAWN : CSV_FENCED,
				       "run csvadm vm stop --force, and start the VM on another node",
				       "the state of the VM's volume %s is \"%s\" on this node", name, state);
	}
	return err;
}
