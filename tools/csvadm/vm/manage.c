/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vm clone, backup, restore and move, and csvadm backup.  This finds the VM and the volume for vm/manage. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "lib/text/json.h"
#include "lib/text/number.h"
#include "tools/csvadm/vm/autostart_mark.h"
#include "tools/csvadm/vm/copies.h"
#include "tools/csvadm/vm/delete.h"
#include "tools/csvadm/vm/ha.h"
#include "tools/csvadm/vm/helper.h"
#include "tools/csvadm/vm/inventory.h"
#include "tools/csvadm/vm/request.h"
#include "tools/csvadm/vm/target.h"
#include "tools/csvadm/volume/volumes.h"

#define KEEP_MAX 100000u

/* Each option becomes a key of the request, under its long name. */
static json_t *read_options(struct csv_call *c)
{
	json_t *request = json_object();

	csv_given_each(c, g)
		json_object_set_new(request, g->option->name, g->value ? json_string_nocheck(g->value) : json_true());
	return request;
}

/* Adds the mount points of the volumes that are online, and each copy's original.  A backup's check needs none. */
static void add_online_volumes(const struct csv_call *c, json_t *request)
{
	struct csv_call quiet = *c;
	struct csv_inventory inv;
	json_t *dirs = json_array(), *originals = json_object(), *volume;
	size_t i;

	csv_inventory_read_volumes(&quiet, &inv);
	json_array_foreach(inv.volumes, i, volume)
	{
		json_array_append(dirs, json_object_get(volume, "dir"));
		json_object_set(originals, csv_json_text(volume, "dir"),
				json_object_get(volume, "original") ?: json_null());
	}
	csv_inventory_free(&inv);
	json_object_set_new(request, "volumes", dirs);
	json_object_set_new(request, "originals", originals);
}

static bool lies_on_copy(const struct csv_call *c, const char *path)
{
	struct csv_call quiet = *c;
	struct csv_inventory inv;
	bool yes = !csv_inventory_read_volumes(&quiet, &inv) && csv_copies_original(&inv, path);

	csv_inventory_free(&inv);
	return yes;
}

/* The operand is passed beside the request, because a path need not be UTF-8. */
static enum csv_err ask(struct csv_call *c, const char *verb, json_t *request, const char *operand)
{
	json_t *answer = NULL;
	enum csv_err err;
	char *text;

	add_online_volumes(c, request);
	text = json_dumps(request, JSON_COMPACT);
	err = text ? csv_vm_ask_helper(c, CSV_WORDS("--manage", verb, text, operand), &answer)
		   : csv_usage(c, "a name or an option is not valid UTF-8");
	free(text);
	if (err)
		json_decref(answer);
	else
		c->result = answer;
	return err;
}

/* A VM that is not found may be a libvirt domain that is shut off, or one whose move was interrupted. */
static enum csv_err add_named_vm(struct csv_call *c, json_t *request, const char *name, struct csv_vm_target *vm)
{
	enum csv_err err;

	TRY(csv_vm_need_root(c));
	TRY(csv_vm_target(c, name, vm));
	err = csv_vm_locate(c, vm);
	if (err == CSV_NOENT) {
		json_object_set_new(request, "not_found", json_pack("[ss]", c->why.text, c->why.hint));
		csv_why_init(&c->why);
	}
	json_object_set_new(request, "vm", csv_vm_target_json(vm));
	json_object_set_new(request, "here", json_boolean(vm->here));
	return err == CSV_NOENT ? CSV_OK : err;
}

static enum csv_err add_vm(struct csv_call *c, json_t *request, struct csv_vm_target *vm)
{
	return add_named_vm(c, request, c->argv[1], vm);
}

static enum csv_err add_volume(struct csv_call *c, json_t *request)
{
	const char *name = json_string_value(json_object_get(request, "volume"));
	struct csv_mounted volume;

	if (!name)
		return CSV_OK;
	TRY(csv_volume_find(c, name, &volume));
	json_object_set_new(request, "volume", json_string_nocheck(volume.dir));
	return CSV_OK;
}

static enum csv_err clone_vm(struct csv_call *c, json_t *request)
{
	const char *name = c->argv[2];
	struct csv_vm_target vm = { 0 };
	enum csv_err err;

	TRY(csv_vm_request_check_name(c, name));
	err = add_vm(c, request, &vm);
	/* A snapshot's VM can be copied while the original runs. */
	if (err && !(vm.has_namesake && lies_on_copy(c, vm.definition)))
		return err;
	csv_why_init(&c->why);
	json_object_set_new(request, "vm", csv_vm_target_json(&vm));
	TRY(add_volume(c, request));
	return ask(c, "clone", request, name);
}

/* The result lists each VM, also beside an error. */
static enum csv_err backup_all(struct csv_call *c, json_t *request)
{
	const char *dest = csv_value(c, "--to");
	const json_t *failed;

	if (c->argc > 1 || csv_value(c, "--checkpoint"))
		return csv_usage(c, "--all takes neither a VM nor --checkpoint, and its folder follows --to");
	if (!dest)
		return csv_missing(c, "--to");
	if (!*dest)
		return csv_fail(&c->why, CSV_USAGE, "for the timer, set DESTINATION in /etc/csvfs/backup.conf",
				"--to needs a folder");
	TRY(csv_vm_need_root(c));
	json_object_del(request, "to");
	TRY(ask(c, "backup_all", request, dest));
	failed = csv_json_find(json_object_get(c->result, "vms"), "state", "failed");
	if (failed)
		return csv_fail(&c->why, CSV_IO, "correct what the warnings say, or add --exclude",
				"not all VMs are backed up; the first that has failed is %.100s",
				csv_json_text(failed, "vm"));
	if (json_array_size(json_object_get(c->result, "unread_volumes")))
		return csv_fail(&c->why, CSV_IO, "see csvadm status", "not all volumes could be searched for VMs");
	return CSV_OK;
}

static enum csv_err backup(struct csv_call *c, json_t *request)
{
	struct csv_vm_target vm;
	uint64_t count;

	csv_given_each(c, g)
		if (!strncmp(g->option->name, "keep-", strlen("keep-")) && !csv_number(g->value, 1, KEEP_MAX, &count))
			return csv_usage(c, "--%s needs a number from 1 to %u, not '%.40s'", g->option->name, KEEP_MAX,
					 g->value);
	if (csv_flag(c, "--all"))
		return backup_all(c, request);
	if (csv_value(c, "--to") || csv_value(c, "--exclude"))
		return csv_usage(c, "--to and --exclude need --all");
	if (c->argc < 3)
		return csv_usage(c, "the argument %s is missing", c->argc < 2 ? "VM" : "DIR");
	TRY(add_vm(c, request, &vm));
	return ask(c, "backup", request, c->argv[2]);
}

static enum csv_err list_backups(struct csv_call *c, json_t *request)
{
	return ask(c, "series", request, c->argv[1]);
}

/* Without --vm, the series knows the name of its VM. */
static enum csv_err remove_backups(struct csv_call *c, json_t *request)
{
	const char *folder = c->argv[1];
	struct csv_vm_target vm;

	TRY(csv_vm_need_root(c));
	if (!csv_flag(c, "--keep-files") && !csv_flag(c, "--yes") &&
	    !csv_confirm("All backups in %s will be lost. Remove them?", folder))
		return csv_fail(&c->why, CSV_USAGE, "add --yes to confirm", "all backups in %.180s will be lost",
				folder);
	if (csv_value(c, "--vm"))
		TRY(add_named_vm(c, request, csv_value(c, "--vm"), &vm));
	json_object_set_new(request, "remove", json_true());
	return ask(c, "series", request, folder);
}

static enum csv_err restore(struct csv_call *c, json_t *request)
{
	const char *source = c->argv[1];

	if (csv_value(c, "--disk") && !csv_value(c, "--output") && !csv_flag(c, "--check"))
		return csv_missing(c, "--output");
	if (csv_value(c, "--output") && !csv_value(c, "--disk"))
		return csv_missing(c, "--disk");
	if (csv_value(c, "--disk") && (csv_value(c, "--name") || csv_value(c, "--volume")))
		return csv_usage(c, "--disk makes no VM, so it takes neither --name nor --volume");
	if (csv_flag(c, "--salvage") && csv_flag(c, "--check"))
		return csv_usage(c, "--salvage and --check exclude each other");
	if (json_object_get(request, "name"))
		TRY(csv_vm_request_check_name(c, csv_json_text(request, "name")));
	TRY(csv_vm_need_root(c));
	TRY(add_volume(c, request));
	return ask(c, "restore", request, source);
}

/* So that vm backup --all continues the VM's series. */
static void carry_identity(const struct csv_call *c, json_t *moved)
{
	struct csv_call sub = *c;
	json_auto_t *request = json_pack("{sO}", "definition", json_object_get(moved, "definition"));

	if (ask(&sub, "identity", request, csv_json_text(moved, "old_definition")))
		csv_warning(&sub, "vm backup --all will begin a new series: %s", sub.why.text);
	json_decref(sub.result);
}

/* The helper has renamed the old definition, and leaves a record with which a second run can continue. */
static enum csv_err move(struct csv_call *c, json_t *request)
{
	struct csv_vm_target vm;
	json_t *moved;
	enum csv_err err = CSV_OK;

	if (!json_object_get(request, "volume"))
		return csv_missing(c, "--volume");
	TRY(add_vm(c, request, &vm));
	TRY(add_volume(c, request));
	if (*vm.definition)
		TRY(csv_ha_refuse_managed(c, vm.name, vm.definition));
	TRY(ask(c, "move", request, ""));
	moved = c->result;
	c->result = NULL;
	if (!access(csv_json_text(moved, "old_definition"), F_OK)) {
		csv_autostart_copy(c, vm.name, csv_json_text(moved, "old_definition"),
				   csv_json_text(moved, "definition"));
		carry_identity(c, moved);
		err = csv_vm_delete_files(c, csv_json_text(moved, "old_definition"), vm.name);
	}
	if (!err) {
		for (size_t i = 0; i < json_array_size(json_object_get(moved, "record")); i++)
			unlink(json_string_value(json_array_get(json_object_get(moved, "record"), i)));
		json_object_del(moved, "old_definition");
		json_object_del(moved, "record");
		json_object_set(moved, "kept", json_object_get(c->result, "kept"));
	}
	json_decref(c->result);
	c->result = err ? NULL : json_incref(moved);
	json_decref(moved);
	return err;
}

static enum csv_err with_options(struct csv_call *c, enum csv_err (*command)(struct csv_call *c, json_t *request))
{
	json_t *request = read_options(c);
	enum csv_err err = command(c, request);

	json_decref(request);
	return err;
}

enum csv_err csv_cmd_vm_clone(struct csv_call *c)
{
	return with_options(c, clone_vm);
}

enum csv_err csv_cmd_vm_backup(struct csv_call *c)
{
	return with_options(c, backup);
}

enum csv_err csv_cmd_vm_restore(struct csv_call *c)
{
	return with_options(c, restore);
}

enum csv_err csv_cmd_backup_list(struct csv_call *c)
{
	return with_options(c, list_backups);
}

enum csv_err csv_cmd_backup_remove(struct csv_call *c)
{
	return with_options(c, remove_backups);
}

enum csv_err csv_cmd_vm_move(struct csv_call *c)
{
	return with_options(c, move);
}
