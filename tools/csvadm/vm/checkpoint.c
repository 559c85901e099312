/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/checkpoint.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <sys/param.h>
#include <sys/xattr.h>

#include "lib/base/try.h"
#include "lib/text/json.h"
#include "lib/vm/view_name.h"
#include "csv/relation.h"
#include "tools/csvadm/vm/users.h"

#define NS 1000000000ll

/* ---- list ---- */

struct listed {
	const char *folder, *disk;
	const struct csv_ckpt *ckpt;
	size_t order;
	bool has_view;
};

static int oldest_first(const void *a, const void *b)
{
	const struct listed *x = a, *y = b;

	if (x->ckpt->time_ns != y->ckpt->time_ns)
		return x->ckpt->time_ns < y->ckpt->time_ns ? -1 : 1;
	return (x->order > y->order) - (x->order < y->order);
}

bool csv_ckpt_is_same(const struct csv_ckpt *a, const struct csv_ckpt *b)
{
	return !strcmp(a->name, b->name) && a->time_ns == b->time_ns && (!*a->vm || !*b->vm || !strcmp(a->vm, b->vm));
}

bool csv_ckpt_is_deleting(struct csv_ckpt_vm *vm, const char *name)
{
	for (unsigned i = 0; i < vm->ndisks + vm->nparts; i++) {
		const struct csv_ckpt *ckpt = i < vm->ndisks ? csv_ckpt_named(&vm->disks[i], name)
							     : csv_ckpt_part_named(&vm->parts[i - vm->ndisks], name);

		if (ckpt && ckpt->deleting)
			return true;
	}
	return false;
}

/* The first file of the checkpoint that is damaged, or NULL. */
static const char *damaged_file(struct csv_ckpt_vm *vm, const char *name)
{
	csv_ckpt_each_part(p, vm)
		if (csv_ckpt_part_named(p, name) && csv_ckpt_part_named(p, name)->damaged)
			return csv_ckpt_part_named(p, name)->file;
	return NULL;
}

static bool is_chain(struct csv_ckpt_vm *vm, const char *name)
{
	for (unsigned i = 0; i < vm->ndisks; i++)
		if (csv_ckpt_named(&vm->disks[i], name))
			return true;
	return false;
}

/* A create finishes its first record only when all files exist. */
bool csv_ckpt_is_clone(struct csv_ckpt_vm *vm, const char *name)
{
	csv_ckpt_each_part(p, vm)
		if (csv_ckpt_part_named(p, name) && !csv_ckpt_part_named(p, name)->unfinished)
			return true;
	return false;
}

static json_t *file_json(const struct listed *l, bool deleting)
{
	char path[PATH_MAX + CSV_CKPT_FILE_SIZE], view[sizeof(path) + sizeof(CSV_VIEW_SUFFIX)];
	json_t *row = json_object();

	csv_out_str(row, "checkpoint", l->ckpt->name);
	snprintf(path, sizeof(path), "%s/%s", l->folder, l->disk);
	csv_out_str(row, "disk", path);
	snprintf(path, sizeof(path), "%s/%s", l->folder, l->ckpt->file);
	csv_out_str(row, "file", path);
	snprintf(view, sizeof(view), "%s" CSV_VIEW_SUFFIX, path);
	csv_out_str(row, "view", deleting || !l->has_view ? NULL : view);
	return row;
}

/* Adds the checkpoints to the result: all, or the one with the name `only`. */
static void describe(struct csv_ckpt_vm *vm, const char *only)
{
	static struct listed all[CSV_CHECKPOINT_DISKS_MAX * (CSV_VHD_DEPTH_MAX + CSV_CKPT_CLONES_MAX)];
	json_t *checkpoints = json_array(), *files = json_array(), *row = NULL;
	uint64_t size = 0;
	size_t count = 0;

	for (const struct csv_ckpt_disk *d = vm->disks; d < vm->disks + vm->ndisks; d++)
		for (const struct csv_ckpt *k = d->checkpoints; k < d->checkpoints + d->count; k++)
			if (!only || !strcmp(only, k->name))
				all[count] = (struct listed){ d->folder, d->file, k, count, true }, count++;
	csv_ckpt_each_part(p, vm)
		for (const struct csv_ckpt *k = p->checkpoints; k < p->checkpoints + p->count; k++)
			if ((!only || !strcmp(only, k->name)) && csv_ckpt_is_clone(vm, k->name))
				all[count] = (struct listed){ p->folder, p->file, k, count, p->is_container }, count++;
	qsort(all, count, sizeof(all[0]), oldest_first);
	for (const struct listed *l = all; l < all + count; l++) {
		bool deleting = csv_ckpt_is_deleting(vm, l->ckpt->name);

		if (l == all || !csv_ckpt_is_same(l[-1].ckpt, l->ckpt)) {
			json_array_append_new(checkpoints, row = json_object());
			csv_out_str(row, "name", l->ckpt->name);
			csv_out_time(row, "time", l->ckpt->time_ns / NS);
			csv_out_str(row, "state",
				    deleting			      ? "deleting"
				    : damaged_file(vm, l->ckpt->name) ? "damaged"
								      : "ready");
			size = 0;
		}
		csv_out_u64(row, "size", size += l->ckpt->allocated);
		json_array_append_new(files, file_json(l, deleting));
	}
	json_object_set_new(vm->c->result, "checkpoints", checkpoints);
	json_object_set_new(vm->c->result, "files", files);
}

/* ---- for both kinds ---- */

enum csv_err csv_ckpt_fail(struct csv_why *why, const char *action, const char *file)
{
	return csv_fail(why, csv_err_from_errno(errno), errno == ENOSPC ? "free some space" : "",
			"cannot %s %.150s: %m", action, file);
}

enum csv_err csv_ckpt_leave_out(struct csv_ckpt_vm *vm, const char *path, const char *reason)
{
	if (!vm->partial)
		return csv_fail(&vm->c->why, CSV_INVAL, "add --partial to leave it out", "%.150s %s", path, reason);
	vm->needs_partial = true;
	csv_warning(vm->c, "%s is left out, because it %s", path, reason);
	return CSV_OK;
}

enum csv_err csv_ckpt_refuse_backing(struct csv_ckpt_vm *vm, const char *path)
{
	struct csv_call quiet = *vm->c;
	const char *user;

	/* Without csvlockd there is no inventory, and only the volume's records remain. */
	if (!vm->backing_files)
		csv_vm_find_users(&quiet, CSV_VM_USES_BACKING, NULL, vm->backing_files = json_object());
	user = json_string_value(json_object_get(vm->backing_files, path));
	if (user)
		return csv_fail(&vm->c->why, CSV_BUSY, "delete that VM, or copy its disk with qemu-img convert first",
				"the qcow2 disk of the VM %.120s depends on %.80s", user, basename(path));
	return CSV_OK;
}

enum csv_err csv_ckpt_refuse_overlays(struct csv_ckpt_vm *vm, const char *folder, const char *file)
{
	char path[PATH_MAX + CSV_CKPT_FILE_SIZE], overlay[PATH_MAX] = "";

	snprintf(path, sizeof(path), "%.4095s/%.239s", folder, file);
	TRY(csv_ckpt_refuse_backing(vm, path));
	if (getxattr(path, CSV_XATTR_OVERLAYS, NULL, 0) <= 0)
		return CSV_OK;
	getxattr(path, CSV_XATTR_OVERLAYS, overlay, sizeof(overlay) - 1);
	return csv_fail(&vm->c->why, CSV_BUSY, "remove it, or copy it with qemu-img convert first",
			"the qcow2 image %.120s depends on %.80s", overlay, file);
}

enum csv_err csv_ckpt_ask(struct csv_ckpt_vm *vm, const char *folder, struct csv_ioctl_checkpoint *io)
{
	int fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC), error;

	csv_mind_signals(); /* csvfs sees the signal, and ends the request */
	error = fd < 0 || ioctl(fd, CSV_IOC_CHECKPOINT, io) ? errno : 0;
	if (fd >= 0)
		close(fd);
	if (error)
		return csv_fail(&vm->c->why, csv_err_from_errno(error),
				"see csvadm status, and then csvadm vm checkpoint list", "csvfs has not answered: %s",
				strerror(error));
	vm->held_us = io->held_us;
	if (!io->err)
		return CSV_OK;
	io->why[sizeof(io->why) - 1] = io->hint[sizeof(io->hint) - 1] = 0;
	return csv_fail(&vm->c->why, io->err < CSV_ERR_COUNT ? (enum csv_err)io->err : CSV_INTERNAL, io->hint, "%s",
			io->why);
}

/* ---- the command ---- */

enum csv_err csv_ckpt_check_exists(struct csv_ckpt_vm *vm)
{
	if (is_chain(vm, vm->name) || csv_ckpt_is_clone(vm, vm->name))
		return CSV_OK;
	return csv_fail(&vm->c->why, CSV_NOENT, "csvadm vm checkpoint list shows them",
			"there is no checkpoint named %s", vm->name);
}

/* The open files of a VM that runs here show all its disks. */
static enum csv_err check_definition(struct csv_ckpt_vm *vm)
{
	unsigned line = vm->defined.def.doubtful_line;

	if (!line || vm->target.here)
		return CSV_OK;
	if (!vm->partial)
		return csv_fail(&vm->c->why, CSV_INVAL, "correct it, or add --partial to leave that disk out",
				CSV_VMDEF_DOUBTFUL, line);
	vm->needs_partial = true;
	csv_warning(vm->c, CSV_VMDEF_DOUBTFUL, line);
	return CSV_OK;
}

/* A clone of a chain's top would keep that chain from being merged, so a VM goes on with the kind that it has. */
static enum csv_err change(struct csv_ckpt_vm *vm, enum csv_ckpt_action action)
{
	bool has_chain = false;

	if (*vm->with_data_file && action != CSV_CKPT_DELETE)
		return csv_fail(&vm->c->why, CSV_INVAL, "convert it with qemu-img, or name the other disks with --disk",
				"%s has an external data file, which no checkpoint covers", vm->with_data_file);
	TRY(check_definition(vm));
	TRY(csv_ckpt_check_owners(vm, action));
	for (unsigned i = 0; i < vm->ndisks; i++)
		has_chain |= vm->disks[i].count > 0;
	if (action == CSV_CKPT_REVERT && csv_ckpt_is_deleting(vm, vm->name))
		return csv_fail(&vm->c->why, CSV_INVAL, "finish that with csvadm vm checkpoint delete",
				"the checkpoint %s is being deleted, and no longer holds its state", vm->name);
	if (action == CSV_CKPT_REVERT && damaged_file(vm, vm->name))
		return csv_fail(&vm->c->why, CSV_DAMAGED, "copy that file again with cp -a, or delete the checkpoint",
				"the checkpoint %s is damaged, because %.100s is incomplete or was written", vm->name,
				damaged_file(vm, vm->name));
	if (!csv_ckpt_is_clone(vm, vm->name) && (has_chain || !vm->has_clones))
		return csv_ckpt_change_chains(vm, action);
	return csv_ckpt_change_clones(vm, action);
}

static enum csv_err run(struct csv_ckpt_vm *vm, json_t *given)
{
	struct csv_call *c = vm->c;
	const char *verb = c->argv[1];
	bool lists = !strcmp(verb, "list");
	enum csv_ckpt_action action = !strcmp(verb, "create")	? CSV_CKPT_CREATE
				      : !strcmp(verb, "delete") ? CSV_CKPT_DELETE
								: CSV_CKPT_REVERT;

	vm->name = c->argv[3];
	vm->only_lists = lists;
	if (action == CSV_CKPT_REVERT && !lists && strcmp(verb, "revert") != 0)
		return csv_usage(c, "'%.80s' is not create, list, delete or revert", verb);
	if (!lists && !vm->name)
		return csv_usage(c, "the argument NAME is missing");
	if (vm->name && csv_check_name(c, "checkpoint", vm->name, CSV_CKPT_NAME_MAX))
		return CSV_USAGE;
	TRY(csv_vm_target(c, c->argv[2], &vm->target));
	TRY(csv_ckpt_find_disks(vm, given));
	if (!lists)
		TRY(change(vm, action));
	else if (vm->name)
		TRY(csv_ckpt_check_exists(vm));
	c->result = json_object();
	csv_out_str(c->result, "vm", vm->target.name);
	if (action != CSV_CKPT_REVERT)
		json_object_set_new(c->result, "held_ms", json_real((double)MAX(vm->held_us, vm->frozen_us) / 1000));
	if (action == CSV_CKPT_CREATE) {
		json_object_set(c->result, "frozen_filesystems", vm->frozen ?: json_null());
		json_object_set_new(c->result, "frozen_ms",
				    vm->frozen_us ? json_real((double)vm->frozen_us / 1000) : json_null());
	}
	describe(vm, lists || action == CSV_CKPT_CREATE ? vm->name : NULL);
	return CSV_OK;
}

enum csv_err csv_cmd_vm_checkpoint(struct csv_call *c)
{
	struct csv_ckpt_vm *vm = calloc(1, sizeof(*vm));
	json_t *given;
	enum csv_err err;

	if (!vm)
		return CSV_NOMEM;
	vm->c = c;
	given = json_array();
	vm->partial = csv_flag(c, "--partial");
	vm->drop_later = csv_flag(c, "--drop-later");
	vm->thin = csv_flag(c, "--thin");
	vm->no_freeze = csv_flag(c, "--no-freeze");
	csv_given_each(c, g)
		if (g->option->key == 'd')
			json_array_append_new(given, json_string_nocheck(g->value));
	err = run(vm, given);
	json_decref(given);
	csv_ckpt_free(vm);
	return err;
}
