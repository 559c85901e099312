/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/source/match.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>

#include "csv/attributes.h"
#include "lib/text/path.h"
#include "vm/resolve.h"

#define SECTOR 512u
#define DRIVES_MAX 32u
#define FIX "correct the definition"

static const char *const role_names[CSV_DISK_ROLES] = { "disk", "cdrom", "firmware", "NVRAM" };

/* ---- files ---- */

/* The end of a path, so that a message has room for two. */
static const char *tail(const char *path)
{
	return csv_path_tail(path, 60);
}

/* If QEMU's name for the file is out of date, it has to be one of the open files that have no name. */
static bool is_file_of(const struct csv_layout *l, const struct csv_layer *layer, const struct stat *st)
{
	if (layer->id.dev)
		return csv_file_id_equal(layer->id, csv_file_id_of(st));
	for (size_t i = 0; i < l->nrenamed; i++) {
		if (csv_file_id_equal(l->renamed[i], csv_file_id_of(st)))
			return true;
	}
	return false;
}

static const char *remark(const struct csv_layer *layer)
{
	return layer->id.dev ? "" : " (renamed or replaced since)";
}

/* ---- one device ---- */

/* The destination finds each backing file in the header of the file above. */
static enum csv_err match_backing(const struct csv_layout *l, const struct csv_layer *above,
				  const struct csv_vm_layer *defined, struct csv_why *why)
{
	static const char hint[] = "correct the header with QEMU's change-backing-file, or restore the name";

	while (!strcmp(above->format, "qcow2")) {
		const struct csv_layer *below = csv_layout_find(l, above->role, above->index, above->depth + 1);

		defined = defined->backing;
		if (!below && !defined)
			break;
		if (!below || !defined || !defined->stored || !is_file_of(l, below, &defined->stored->is.st))
			return csv_fail(why, CSV_INVAL, hint,
					"disk %u uses the backing file %.60s%s, but %.60s names %.60s", above->index,
					below ? tail(below->name) : "(none)", below ? remark(below) : "",
					tail(above->name), defined ? tail(defined->file->name) : "none");
		above = below;
	}
	return CSV_OK;
}

/* The file that QEMU would get.  For a pass-through disk that is this node's device.  False: there is none. */
static bool stat_disk(const struct csv_vm_disk *disk, struct stat *st)
{
	if (disk->top.file->role == CSV_VM_CLAIM)
		return disk->device && !stat(disk->device, st);
	if (disk->top.stored)
		*st = disk->top.stored->is.st;
	return disk->top.stored;
}

static enum csv_err match_device(const struct csv_layout *l, const struct csv_layer *top,
				 const struct csv_vm_disk *disk, struct csv_why *why)
{
	const char *role = role_names[top->role], *format = disk->top.is_qcow2 ? "qcow2" : "raw";
	const char *name = tail(disk->top.file->name);
	struct stat st;
	bool exists = stat_disk(disk, &st);
	uint64_t size;

	if (top->role == CSV_DISK_FIRMWARE && (!exists || *disk->top.file->name == '/'))
		return CSV_OK;				  /* each node has its own copy */
	if (!*top->format && top->role == CSV_DISK_CDROM) /* csv_match_note_ejected() tells the destination */
		return exists
			   ? CSV_OK
			   : csv_fail(why, CSV_INVAL, "create an empty file of that name",
				      "%s %u is empty, but the definition's %.60s is missing", role, top->index, name);
	if (!*top->format)
		return csv_fail(why, CSV_INVAL, "insert it again", "%s %u is empty, but the definition has %.60s in it",
				role, top->index, name);
	if (!top->id.dev && l->has_lost_files)
		return csv_fail(why, CSV_INVAL, "run csvadm vm stop --force, and start the VM again",
				"the VM has lost %s %u, because its mount has ended", role, top->index);
	if (!exists || !is_file_of(l, top, &st))
		return csv_fail(why, CSV_INVAL, FIX, "%s %u uses %.60s%s, but the definition's %.60s is %s", role,
				top->index, tail(top->name), remark(top), name, exists ? "another file" : "missing");
	if (strcmp(top->format, format))
		return csv_fail(why, CSV_INVAL, FIX, "%s %u, %.60s, is used as %s, but the definition says %s", role,
				top->index, name, top->format, format);
	size = ((disk->top.size ? disk->top.size : (uint64_t)st.st_size) + SECTOR - 1) / SECTOR * SECTOR;
	if (!disk->top.is_qcow2 && S_ISREG(st.st_mode) && size != top->size)
		return csv_fail(why, CSV_INVAL, "set size in the definition",
				"%s %u, %.60s, has %llu bytes for the guest, but would have %llu at the destination",
				role, top->index, name, (unsigned long long)top->size, (unsigned long long)size);
	return match_backing(l, top, &disk->top, why);
}

/* Describes any of the definition's devices as a disk.  False: it has no such device. */
static bool find_device(const struct csv_vm *vm, enum csv_role_of_disk role, unsigned index, struct csv_vm_disk *disk)
{
	struct csv_vm_file *file = NULL;

	if (role == CSV_DISK_PLAIN && index < vm->ndisks) {
		*disk = vm->disks[index];
		return true;
	}
	if (role == CSV_DISK_CDROM && index < vm->ncdroms)
		file = vm->cdroms[index];
	else if ((role == CSV_DISK_FIRMWARE || role == CSV_DISK_NVRAM) && !index)
		file = role == CSV_DISK_NVRAM ? vm->nvram : vm->firmware;
	if (!file || !*file->name)
		return false;
	*disk = (struct csv_vm_disk){ .top = { .file = file, .stored = file->entry } };
	return true;
}

static enum csv_err match_role(const struct csv_layout *l, const struct csv_vm *vm, enum csv_role_of_disk role,
			       bool allow_extra, struct csv_why *why)
{
	const struct csv_layer *top;
	struct csv_vm_disk disk;
	unsigned index = 0;

	while (find_device(vm, role, index, &disk)) {
		enum csv_err err;

		top = csv_layout_find(l, role, index++, 0);
		if (!top)
			return csv_fail(why, CSV_INVAL, "remove it from the definition",
					"the definition has the %s %.60s, but the VM does not", role_names[role],
					tail(disk.top.file->name));
		err = match_device(l, top, &disk, why);
		if (err)
			return err;
	}
	top = csv_layout_find(l, role, index, 0);
	if (top && *top->format && !allow_extra)
		return csv_fail(why, CSV_INVAL, "add it to the definition",
				"the VM has the %s %.60s, but the definition does not", role_names[role],
				tail(top->name));
	return CSV_OK;
}

/* The resolver's problems are left to the destination, whose hook may accept more than vm-launch does. */
enum csv_err csv_match_definition(const struct csv_layout *l, const char *vm, const char *definition, bool allow_extra,
				  struct csv_why *why)
{
	struct csv_vm defined;
	enum csv_err err = csv_vm_resolve(definition, CSV_VM_ANYWHERE, &defined, why);
	const char *name = csv_vmdef_get(&defined.def, "vm", "name");

	if (name && *name && strcmp(name, vm))
		err = csv_fail(why, CSV_INVAL, "restore the name; a VM can be renamed only while it is stopped",
			       "the definition gives the VM another name than %s", vm);
	for (unsigned role = 0; !err && role < CSV_DISK_ROLES; role++)
		err = match_role(l, &defined, (enum csv_role_of_disk)role, allow_extra, why);
	csv_vm_free(&defined);
	return err;
}

enum csv_err csv_match_note_ejected(const struct csv_layout *l, const char *definition, struct csv_why *why)
{
	const struct csv_layer *drive;
	unsigned drives = 0;
	struct stat st;
	char text[80];

	for (unsigned i = 0; i < DRIVES_MAX && (drive = csv_layout_find(l, CSV_DISK_CDROM, i, 0)); i++)
		drives |= (unsigned)!*drive->format << i;
	if (!drives && getxattr(definition, CSV_XATTR_EJECTED, NULL, 0) < 0)
		return CSV_OK;
	if (stat(definition, &st) ||
	    setxattr(definition, CSV_XATTR_EJECTED, text,
		     (size_t)sprintf(text, "{\"inode\": %ju, \"drives\": %u}", (uintmax_t)st.st_ino, drives), 0))
		return csv_fail(why, csv_err_from_errno(errno), "insert the CD again",
				"cannot note on %.160s that a CD is ejected: %m", definition);
	return CSV_OK;
}

/* ---- two readings ---- */

/* A file that has only been renamed keeps the name under which QEMU has opened it. */
static bool is_same(const struct csv_layer *a, const struct csv_layer *b)
{
	return b && a->size == b->size && !strcmp(a->format, b->format) &&
	       (a->id.dev && b->id.dev ? csv_file_id_equal(a->id, b->id) : !strcmp(a->name, b->name));
}

static const struct csv_layer *find_changed(const struct csv_layout *a, const struct csv_layout *b)
{
	for (size_t i = 0; i < a->n; i++) {
		const struct csv_layer *x = &a->layer[i];

		if (!is_same(x, csv_layout_find(b, x->role, x->index, x->depth)))
			return x;
	}
	return NULL;
}

enum csv_err csv_match_layouts(const struct csv_layout *before, const struct csv_layout *now, struct csv_why *why)
{
	const struct csv_layer *x = find_changed(now, before);

	if (!x)
		x = find_changed(before, now);
	if (!x)
		return CSV_OK;
	return csv_fail(why, CSV_INVAL, "migrate again with the disks that it uses now",
			"%s %u, %.60s, has changed its file or size during the migration", role_names[x->role],
			x->index, tail(x->name));
}
