/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm vm delete. Each chain is removed from its base upwards and the definition goes last, so that a second run
 * still finds what an interrupted one has left. If the VM starts meanwhile, csvfs refuses to remove its files.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/relation.h"
#include "lib/base/files.h"
#include "lib/text/json.h"
#include "lib/text/path.h"
#include "tools/csvadm/vhd/chain.h"
#include "tools/csvadm/vm/autostart_mark.h"
#include "tools/csvadm/vm/definition.h"
#include "tools/csvadm/vm/ha.h"
#include "tools/csvadm/vm/inventory.h"
#include "tools/csvadm/vm/owner.h"
#include "tools/csvadm/vm/target.h"
#include "tools/csvadm/vm/users.h"
#include "vm/resolve.h"
#include "tools/csvadm/vm/delete.h"
#include "tools/csvadm/vm/checkpoint.h"
#include "lib/base/try.h"

#define OVERLAY_DEPTH_MAX 64

struct deletion {
	struct csv_call *c;
	struct csv_vm vm;
	const struct csv_vm_entry *folder; /* NULL: the VM has none of its own */
	json_t *others;			   /* the name of another VM, by each path that it uses */
	const char *tpm;		   /* the directory of the TPM's state, once the VM is known to own it */
	json_t *removed, *kept;
};

static enum csv_err remove_entry(struct deletion *d, const struct csv_vm_entry *e)
{
	if (unlinkat(e->parent->fd, e->name, S_ISDIR(e->is.st.st_mode) ? AT_REMOVEDIR : 0) && errno != ENOENT)
		return csv_fail(&d->c->why, csv_err_from_errno(errno),
				errno == EBUSY ? "stop the VM that uses it, and run the command again"
					       : "run the command again",
				"cannot remove %.160s: %m", e->path);
	json_array_append_new(d->removed, json_string_nocheck(e->path));
	return CSV_OK;
}

/* swtpm replaces its files at each change, so the record of their directory counts for them. */
static bool is_owned(const struct deletion *d, const char *path, const json_t *record)
{
	if (d->tpm && csv_path_is_below(path, d->tpm) && !json_object_get(record, "vm") &&
	    !json_object_get(record, "vm_uuid"))
		return true;
	return csv_vm_owns(&d->vm, path, record);
}

/* Says so if another VM needs a file that this one owns. */
static bool is_needed(const struct deletion *d, const char *path, const json_t *record)
{
	const json_t *other = json_object_get(d->others, path);
	char definition[PATH_MAX];
	enum csv_vm_listed listed =
	    csv_vm_owner_find_definition(record, d->vm.origin.root, path, d->vm.definition->entry, definition);

	if (!record)
		csv_warning(d->c, "%s stays, because its record of users cannot be read: %s", path, strerror(errno));
	else if (other)
		csv_warning(d->c, "%s stays, because the VM %s uses it", path, json_string_value(other));
	else if (json_object_get(record, "domain"))
		csv_warning(
		    d->c,
		    "%s stays, because the libvirt domain %s has used it; remove it if no domain of any node uses it",
		    path, csv_json_text(record, "domain"));
	else if (listed == CSV_VM_LISTED_GONE)
		csv_warning(d->c,
			    "%s stays, because the VM of %s has used it, and that definition may have been renamed; "
			    "remove the file if no VM uses it",
			    path, definition);
	else if (listed)
		csv_warning(d->c, "%s stays, because the VM of %s uses it", path, definition);
	else
		return false;
	return true;
}

/* A layer of a disk, the file of a checkpoint, or an overlay that a block job has taken out of a disk. */
static bool is_own_overlay(const struct deletion *d, const char *path)
{
	json_auto_t *record = csv_vm_owner_read(path);

	if (!is_owned(d, path, record))
		return false;
	for (const struct csv_vm_file *file = d->vm.r.files; file; file = file->next)
		if (!strcmp(file->path, path))
			return true;
	return lgetxattr(path, CSV_XATTR_SNAPSHOT, NULL, 0) >= 0 || lgetxattr(path, CSV_XATTR_REPLACED, NULL, 0) >= 0;
}

/* By the volume's records, which also know the disks of libvirt's domains.  QEMU finds a backing file only by name. */
static bool lies_below_foreign_overlay(struct deletion *d, const char *path, unsigned depth)
{
	char *names = malloc(XATTR_SIZE_MAX);
	ssize_t total = names ? lgetxattr(path, CSV_XATTR_OVERLAYS, names, XATTR_SIZE_MAX) : 0;
	bool found = !names || depth == OVERLAY_DEPTH_MAX || (total < 0 && errno == E2BIG);

	for (ssize_t at = 0; !found && at < total; at += (ssize_t)strlen(names + at) + 1) {
		const char *overlay = csv_arena_printf(&d->vm.r.arena, "%s%s", d->vm.origin.root, names + at);

		found = !is_own_overlay(d, overlay) || lies_below_foreign_overlay(d, overlay, depth + 1);
	}
	free(names);
	return found;
}

/* The checkpoints of such a file stay too. */
static bool is_foreign(const struct deletion *d, const char *path)
{
	json_auto_t *record = csv_vm_owner_read(path);
	const char *owner = csv_vm_other_owner(&d->vm, path, record);

	if (is_owned(d, path, record))
		return is_needed(d, path, record);
	if (owner)
		csv_warning(d->c, "%s stays, because it belongs to the VM %s", path, owner);
	return true;
}

static void list_kept(struct deletion *d, const char *path)
{
	for (size_t i = 0; i < json_array_size(d->kept); i++)
		if (!strcmp(json_string_value(json_array_get(d->kept, i)), path))
			return;
	json_array_append_new(d->kept, json_string_nocheck(path));
}

static bool keeps(struct deletion *d, const char *path, bool foreign)
{
	bool kept = foreign || lies_below_foreign_overlay(d, path, 0);

	/* csvfs itself frees a removed parent together with its last child. */
	if (kept && !csv_chain_is_kept(path))
		list_kept(d, path);
	return kept;
}

/* The checkpoints that are clones of a file which the VM may write. */
static enum csv_err remove_checkpoints(struct deletion *d, const char *path)
{
	struct csv_ckpt_part part;
	enum csv_err err = csv_ckpt_part_open(&part, path, &d->c->why);

	for (unsigned i = 0; !err && i < part.count; i++) {
		const char *file = csv_arena_printf(&d->vm.r.arena, "%s/%s", part.folder, part.checkpoints[i].file);
		json_auto_t *record = csv_vm_owner_read(file);

		if (!keeps(d, file, is_needed(d, file, record)) &&
		    !(err = csv_ckpt_part_remove(&part, &part.checkpoints[i], &d->c->why)))
			json_array_append_new(d->removed, json_string_nocheck(file));
	}
	csv_ckpt_part_close(&part);
	return err;
}

/* Whoever can choose a file of the VM must be able to write it, or this command would delete it for them. */
static enum csv_err remove_own(struct deletion *d, const char *path, bool shared)
{
	struct csv_vm_file *file;
	bool foreign;

	if ((shared || is_foreign(d, path)) && keeps(d, path, true))
		return CSV_OK;
	file =
	    csv_vm_follow(&d->vm.r, d->vm.origin, (struct csv_vm_reference){ path, CSV_VM_IMAGE, R_OK | W_OK, path });
	if (!file->entry)
		return CSV_OK;
	foreign = file->denial || !S_ISREG(file->entry->is.st.st_mode) ||
		  (strcmp(file->path, path) != 0 && is_foreign(d, file->path));
	if (!foreign && strlen(file->entry->name) < CSV_CKPT_FILE_SIZE)
		TRY(remove_checkpoints(d, file->path));
	return keeps(d, file->path, foreign) ? CSV_OK : remove_entry(d, file->entry);
}

static enum csv_err remove_chain(struct deletion *d, const struct csv_vm_layer *layer, bool shared)
{
	enum csv_err err = layer->backing ? remove_chain(d, layer->backing, shared) : CSV_OK;

	for (unsigned i = layer->container ? layer->container->nparents : 0; !err && i--;)
		err = remove_own(d, layer->container->parents[i], shared);
	return err || !layer->stored ? err : remove_own(d, layer->stored->path, shared);
}

/* Only the files that swtpm makes are removed, because the definition may name any folder. */
static enum csv_err remove_tpm_state(struct deletion *d, const struct csv_vm_entry *state)
{
	enum csv_err err = CSV_OK;

	if (keeps(d, state->path, is_foreign(d, state->path)))
		return CSV_OK;
	d->tpm = state->path;
	TRY(remove_checkpoints(d, state->path));
	csv_dir_each(e, "%s", state->handle)
		if (!err && !strncmp(e.name, "tpm2-", strlen("tpm2-")))
			err = remove_own(d, csv_arena_printf(&d->vm.r.arena, "%s/%s", state->path, e.name), false);
	if (!err)
		err = remove_own(d, csv_arena_printf(&d->vm.r.arena, "%s/.lock", state->path), false);
	if (!err && state != d->folder)
		unlinkat(state->parent->fd, state->name, AT_REMOVEDIR);
	return err;
}

/* The firmware, a kernel or a CD. */
static bool is_own_boot_file(const struct deletion *d, const struct csv_vm_file *file)
{
	json_auto_t *record = NULL;

	if (file->role != CSV_VM_PLATFORM || file == d->vm.nvram || !csv_vm_may_own(&d->vm, file))
		return false;
	record = csv_vm_owner_read(file->entry->handle);
	return is_owned(d, file->path, record);
}

/* After a rename, the records of its files still tell that the folder is the VM's. */
static bool has_own_folder(const struct csv_vm *vm)
{
	for (const struct csv_vm_file *file = vm->r.files; file; file = file->next) {
		json_auto_t *record = file->entry && !file->denial ? csv_vm_owner_read(file->entry->handle) : NULL;

		if (csv_vm_owner_is(vm, record))
			return true;
	}
	return csv_vm_has_named_folder(vm);
}

/* ---- what stays ---- */

static void list_kept_checkpoints(struct deletion *d, const char *path)
{
	struct csv_ckpt_part part;
	enum csv_err err = csv_ckpt_part_open(&part, path, NULL);

	for (unsigned i = 0; !err && i < part.count; i++) {
		const char *file = csv_arena_printf(&d->vm.r.arena, "%s/%s", part.folder, part.checkpoints[i].file);

		if (!access(file, F_OK))
			list_kept(d, file);
	}
	csv_ckpt_part_close(&part);
}

/* The CDs, firmware and TPM folder that are still there, and the checkpoints of each file that stays. */
static void list_other_kept(struct deletion *d)
{
	for (const struct csv_vm_file *file = d->vm.r.files; file; file = file->next)
		if ((file->role == CSV_VM_PLATFORM || file->role == CSV_VM_TPM) && file->entry &&
		    file->entry != d->folder && !access(file->path, F_OK))
			list_kept(d, file->path);
	for (size_t i = 0, count = json_array_size(d->kept); i < count; i++)
		list_kept_checkpoints(d, json_string_value(json_array_get(d->kept, i)));
}

/* The checkpoints of a disk that has left the definition, or is missing, can only be found here. */
static void report_folder(struct deletion *d)
{
	const char *example = NULL;

	csv_dir_each(e, "%s", d->folder->handle) {
		const char *path = csv_arena_printf(&d->vm.r.arena, "%s/%s", d->folder->path, e.name);

		if (lgetxattr(path, CSV_XATTR_SNAPSHOT, NULL, 0) >= 0)
			list_kept(d, path);
		else if (!example && *e.name != '.')
			example = basename(path);
	}
	csv_warning(d->c, "the folder %s stays, because it holds other files%s%s", d->folder->path,
		    example ? ", such as " : "", example ?: "");
}

/* ---- the command ---- */

static enum csv_err remove_all(struct deletion *d, const char *name)
{
	const struct csv_vm *vm = &d->vm;
	const struct csv_vm_entry *folder = vm->definition->entry->parent;
	enum csv_err err = csv_vm_find_users(d->c, CSV_VM_USES_ANY, vm->definition->path, d->others);

	d->folder = has_own_folder(vm) ? folder : NULL;
	for (unsigned i = 0; !err && i < vm->ndisks; i++)
		err = remove_chain(d, &vm->disks[i].top, vm->disks[i].shared || !strcmp(vm->disks[i].format, "lun"));
	if (!err && vm->nvram && vm->nvram->entry)
		err = remove_own(d, vm->nvram->path, false);
	for (const struct csv_vm_file *file = vm->r.files; !err && file; file = file->next)
		if (is_own_boot_file(d, file))
			err = remove_own(d, file->path, false);
	if (!err && vm->tpm && vm->tpm->entry && !vm->tpm->denial)
		err = remove_tpm_state(d, vm->tpm->entry);
	if (err)
		return err;
	list_other_kept(d);
	for (const struct csv_vm_file *file = vm->r.files; file; file = file->next)
		if (file->entry)
			csv_vm_owner_drop_definition(file->entry, vm->origin.root, vm->definition->entry);
	csv_vm_release_files(vm);
	csv_autostart_change(d->c, name, vm->definition->path, CSV_AUTOSTART_OFF);
	unlinkat(folder->fd, csv_arena_printf(&d->vm.r.arena, ".%s.lease", name), 0);
	err = remove_entry(d, vm->definition->entry);
	if (!err && d->folder && unlinkat(folder->parent->fd, folder->name, AT_REMOVEDIR))
		report_folder(d);
	return err;
}

enum csv_err csv_vm_delete_files(struct csv_call *c, const char *definition, const char *name)
{
	struct deletion d = { .c = c, .others = json_object(), .removed = json_array(), .kept = json_array() };
	enum csv_err err = csv_vm_resolve(definition, 0, &d.vm, &c->why);

	if (!err)
		err = csv_vm_check_rights(&d.vm, &c->why);
	if (!err)
		err = remove_all(&d, name);
	if (!err) {
		c->result = json_object();
		csv_out_str(c->result, "name", name);
		csv_out_messages(c->result, "removed", d.removed);
		csv_out_messages(c->result, "kept", d.kept);
	}
	csv_vm_free(&d.vm);
	json_decref(d.others);
	json_decref(d.removed);
	json_decref(d.kept);
	return err;
}

static void warn_of_move(struct csv_call *c, const char *name)
{
	struct csv_call quiet = *c;
	struct csv_inventory inv;
	const json_t *volume = csv_inventory_read_volumes(&quiet, &inv) ? NULL : csv_inventory_find_move(&inv, name);

	if (volume)
		csv_warning(c,
			    "an interrupted vm move has left a copy in %s/" CSV_VM_DIRECTORY "/%s; remove that folder",
			    csv_json_text(volume, "dir"), name);
	csv_inventory_free(&inv);
}

enum csv_err csv_cmd_vm_delete(struct csv_call *c)
{
	enum csv_err err = csv_vm_need_root(c);
	struct csv_vm_target vm;
	bool yes = csv_flag(c, "--yes");

	if (!err)
		err = csv_vm_target(c, c->argv[1], &vm);
	if (!err)
		err = csv_vm_locate(c, &vm);
	if (err)
		return err;
	if (*vm.node)
		return csv_fail(&c->why, CSV_BUSY, "stop it first", "%s runs on %s", vm.name, vm.node);
	err = csv_vm_check_defined_name(vm.definition, vm.name, &c->why);
	if (!err)
		err = csv_ha_refuse_managed(c, vm.name, vm.definition);
	if (!err && !yes && !csv_confirm("The disks of %s will be lost. Delete it?", vm.name))
		return csv_fail(&c->why, CSV_USAGE, "add --yes to confirm", "the disks of %s will be lost", vm.name);
	if (!err && !(err = csv_vm_delete_files(c, vm.definition, vm.name)))
		warn_of_move(c, vm.name);
	return err;
}
