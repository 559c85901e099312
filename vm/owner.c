/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/owner.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#include "csv/attributes.h"
#include "lib/text/json.h"
#include "lib/text/path.h"
#include "lib/vm/owner_record.h"

/* ---- the attribute ---- */

json_t *csv_vm_owner_read(const char *path)
{
	static char text[XATTR_SIZE_MAX];
	ssize_t length = getxattr(path, CSV_XATTR_OWNER, text, sizeof(text));
	json_t *record = NULL;
	struct stat st;

	if (length < 0 && errno != ENODATA && errno != ENOENT && errno != EOPNOTSUPP)
		return NULL;
	if (length > 0 && !stat(path, &st))
		record = csv_owner_record_parse(text, (size_t)length, st.st_ino);
	return record ?: json_object();
}

/* The record names its file's inode, so that it does not count on a copy. */
static bool write_record(const char *handle, ino_t inode, json_t *record)
{
	static char text[XATTR_SIZE_MAX];
	size_t length;

	json_object_set_new(record, "inode", json_integer((json_int_t)inode));
	length = json_dumpb(record, text, sizeof(text), JSON_ENSURE_ASCII);
	errno = E2BIG;
	return length <= sizeof(text) && !setxattr(handle, CSV_XATTR_OWNER, text, length, 0);
}

bool csv_vm_owner_add(const struct csv_vm_entry *file, json_t *keys)
{
	json_auto_t *record = csv_vm_owner_read(file->handle);

	return !json_object_update(record, keys) && write_record(file->handle, file->is.st.st_ino, record);
}

bool csv_vm_owner_declare(const char *path, const char *guest, const char *role)
{
	json_auto_t *record = csv_vm_owner_read(path);
	struct stat st;

	if (!record || stat(path, &st))
		return false;
	if (csv_json_is(record, "guest", guest) && csv_json_is(record, "role", role))
		return true;
	json_object_set_new(record, "guest", json_string(guest));
	json_object_set_new(record, "role", json_string(role));
	return write_record(path, st.st_ino, record);
}

/* ---- the verdict ---- */

static const char *name_of(const struct csv_vm *vm)
{
	return csv_vmdef_get(&vm->def, "vm", "name") ?: "";
}

static const struct csv_vm_entry *folder_of(const struct csv_vm *vm)
{
	return vm->definition->entry->parent;
}

static bool names_folder(const struct csv_vm *vm, const json_t *record)
{
	return (ino_t)csv_json_int(record, "vm_folder") == folder_of(vm)->is.st.st_ino;
}

bool csv_vm_owner_is(const struct csv_vm *vm, const json_t *record)
{
	return names_folder(vm, record) && csv_json_is(record, "vm", name_of(vm));
}

bool csv_vm_has_named_folder(const struct csv_vm *vm)
{
	const struct csv_vm_entry *folder = folder_of(vm);

	return folder->parent && !strcmp(folder->name, name_of(vm)) && strcmp(folder->path, vm->origin.root) != 0;
}

bool csv_vm_owner_is_stranger(const struct csv_vm *vm, const json_t *record)
{
	const char *uuid = csv_vmdef_get(&vm->def, "vm", "uuid");

	if (json_object_get(record, "vm_uuid"))
		return !uuid || !csv_json_is(record, "vm_uuid", uuid);
	return json_object_get(record, "vm") && !names_folder(vm, record) && !csv_json_is(record, "vm", name_of(vm));
}

bool csv_vm_owns(const struct csv_vm *vm, const char *path, const json_t *record)
{
	bool inside = csv_path_is_below(path, folder_of(vm)->path);

	if (csv_vm_owner_is_stranger(vm, record))
		return false;
	if (json_object_get(record, "vm_uuid"))
		return true;
	/* An administrator takes a file out of the folder to keep it.  A later VM may get the same name and inode. */
	if (csv_vm_owner_is(vm, record))
		return inside;
	/* This is how a file gets its first owner: a new one, a copy, or one that release 0.3.0 has made. */
	return inside && csv_vm_has_named_folder(vm);
}

const char *csv_vm_other_owner(const struct csv_vm *vm, const char *path, const json_t *record)
{
	if (csv_vm_owner_is(vm, record) || csv_vm_owns(vm, path, record))
		return NULL;
	return json_string_value(json_object_get(record, "vm"));
}

/* ---- changes ---- */

/* A hard link may be a user's way to bring another VM's file into their folder. */
static void record_file(const struct csv_vm *vm, const struct csv_vm_entry *entry)
{
	json_auto_t *record = csv_vm_owner_read(entry->handle), *keys = NULL;

	if (json_object_get(record, "vm_uuid") || csv_vm_owner_is(vm, record) ||
	    !csv_vm_owns(vm, entry->path, record) || (!S_ISDIR(entry->is.st.st_mode) && entry->is.st.st_nlink > 1))
		return;
	keys = json_pack("{ss sI}", "vm", name_of(vm), "vm_folder", (json_int_t)folder_of(vm)->is.st.st_ino);
	csv_vm_owner_add(entry, keys);
}

/* A view is only another name of its VHD or VHDX. */
static const struct csv_vm_entry *stored_entry(const struct csv_vm *vm, const struct csv_vm_file *file)
{
	for (unsigned i = 0; i < vm->ndisks; i++)
		for (const struct csv_vm_layer *layer = &vm->disks[i].top; layer; layer = layer->backing)
			if (layer->file == file)
				return layer->stored;
	return file->entry;
}

/* A CD or a kernel belongs to a VM only if vm clone, restore or move has copied it.  cp -a copies that mark too. */
bool csv_vm_may_own(const struct csv_vm *vm, const struct csv_vm_file *file)
{
	char inode[24] = "";

	if (!file->entry || file->role == CSV_VM_DEFINITION || file->role == CSV_VM_CLAIM)
		return false;
	return file->role != CSV_VM_PLATFORM || file == vm->firmware || file == vm->nvram ||
	       (getxattr(file->entry->handle, CSV_XATTR_COPY, inode, sizeof(inode) - 1) > 0 &&
		strtoull(inode, NULL, 10) == file->entry->is.st.st_ino);
}

void csv_vm_record_owner(const struct csv_vm *vm)
{
	if (!vm->definition || !vm->definition->entry || !vm->origin.root || csv_vm_check_rights(vm, NULL))
		return;
	for (const struct csv_vm_file *file = vm->r.files; file; file = file->next)
		if (!file->denial && csv_vm_may_own(vm, file) && stored_entry(vm, file))
			record_file(vm, stored_entry(vm, file));
}

void csv_vm_inherit_owner(const char *disk, int checkpoint)
{
	json_auto_t *record = csv_vm_owner_read(disk);
	char handle[32];
	struct stat st;

	json_object_del(record, "domain");
	json_object_del(record, "domain_uuid");
	json_object_del(record, "definitions");
	json_object_del(record, "guest");
	json_object_del(record, "role");
	json_object_del(record, "inode");
	snprintf(handle, sizeof(handle), "/proc/self/fd/%d", checkpoint);
	if (json_object_size(record) && !fstat(checkpoint, &st))
		write_record(handle, st.st_ino, record);
}

void csv_vm_release_files(const struct csv_vm *vm)
{
	for (const struct csv_vm_file *file = vm->r.files; file; file = file->next) {
		const struct csv_vm_entry *entry = file->denial ? NULL : stored_entry(vm, file);
		json_auto_t *record = entry ? csv_vm_owner_read(entry->handle) : NULL;

		if (!record || !csv_vm_owner_is(vm, record))
			continue;
		json_object_del(record, "vm");
		json_object_del(record, "vm_folder");
		write_record(entry->handle, entry->is.st.st_ino, record);
	}
}
