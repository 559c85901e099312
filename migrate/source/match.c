/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/source/match.h"

#include <endian.h>
#include <fcntl.h>
#include <jansson.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/disk.h"
#include "lib/number.h"
#include "lib/vhd/vhd.h"
#include "lib/view_name.h"
#include "lib/vmdef.h"

#define SECTOR 512u
#define FIX "correct the definition"

/* A device as the definition has it. */
struct entry {
	const char *path; /* NULL: the section describes no device of this role */
	const char *format;
	uint64_t size; /* 0: all of the file */
};

struct definition {
	char dir[PATH_MAX];
	struct csv_vmdef parsed;
};

static const char *const role_names[CSV_DISK_ROLES] = { "disk", "cdrom", "firmware", "NVRAM" };

/* ---- the definition ---- */

static struct entry entry_of(const struct csv_vmdef_section *s, enum csv_role_of_disk role)
{
	static const char *const named_by[CSV_DISK_ROLES][2] = {
		[CSV_DISK_PLAIN] = { "disk", "path" },
		[CSV_DISK_CDROM] = { "cdrom", "path" },
		[CSV_DISK_FIRMWARE] = { "uefi", "code" },
		[CSV_DISK_NVRAM] = { "uefi", "nvram" },
	};
	const char *format = csv_vmdef_value(s, "format"), *size = csv_vmdef_value(s, "size");
	struct entry e = { .format = format ? format : "raw" };

	if (!strcmp(s->kind, named_by[role][0]))
		e.path = csv_vmdef_value(s, named_by[role][1]);
	if (size)
		csv_number(size, 0, UINT64_MAX, &e.size); /* vm-launch refuses what is no size */
	return e;
}

/* ---- files ---- */

/* The end of a path, so that a message has room for two. */
static const char *tail(const char *path)
{
	const char *at = path + (strlen(path) > 60 ? strlen(path) - 60 : 0);

	while ((*at & 0xc0) == 0x80) /* inside a UTF-8 character */
		at++;
	return at;
}

/* False: there is no such file. */
static bool resolve(const char *dir, const char *name, char path[PATH_MAX])
{
	char joined[2 * PATH_MAX];

	snprintf(joined, sizeof(joined), "%s/%s", *name == '/' ? "" : dir, name);
	return realpath(joined, path) != NULL;
}

static bool has_offset(const json_t *node)
{
	const json_t *offset = json_object_get(node, "offset");

	return json_is_string(offset) ? strcmp(json_string_value(offset), "0") != 0 : json_integer_value(offset) != 0;
}

/*
 * QEMU writes "json:{...}" for a node with options that a file name cannot express.  As in vm-launch (images.py), the
 * name becomes that of the local file at the bottom, and anything else stays as it is.
 */
static void unwrap_json_name(char name[1024])
{
	json_t *root = strncmp(name, "json:", 5) ? NULL : json_loads(name + 5, 0, NULL);
	const json_t *node = root;
	const char *driver, *file;

	while ((driver = json_string_value(json_object_get(node, "driver"))) && strcmp(driver, "file") != 0 &&
	       !has_offset(node))
		node = json_object_get(node, json_object_get(node, "file") ? "file" : "backing");
	file = json_string_value(json_object_get(node, "filename"));
	if (driver && file)
		snprintf(name, 1024, "%s", file);
	json_decref(root);
}

/* The backing file's name in a qcow2 header (QEMU's docs/interop/qcow2: bytes 8 to 19).  Empty: there is none. */
static void read_backing_name(const char *path, char name[1024])
{
	int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	uint64_t offset = 0;
	uint32_t length = 0;
	ssize_t n = 0;

	if (fd >= 0 && pread(fd, &offset, 8, 8) == 8 && pread(fd, &length, 4, 16) == 4 && offset &&
	    be32toh(length) < 1024)
		n = pread(fd, name, be32toh(length), (off_t)be64toh(offset));
	name[n > 0 ? n : 0] = 0;
	unwrap_json_name(name);
	if (fd >= 0)
		close(fd);
}

/* If QEMU's name for the file is out of date, it has to be one of the open files that have no name. */
static bool is_file_of(const struct csv_layout *l, const struct csv_layer *layer, const char *path, struct stat *st)
{
	if (stat(path, st))
		return false;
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

/* path: the image; it is overwritten.  The destination finds each backing file in the header of the file above. */
static enum csv_err match_backing(const struct csv_layout *l, const struct csv_layer *above, char path[PATH_MAX],
				  struct csv_why *why)
{
	static const char hint[] = "correct the header with QEMU's change-backing-file, or restore the name";

	while (!strcmp(above->format, "qcow2")) {
		const struct csv_layer *below = csv_layout_find(l, above->role, above->index, above->depth + 1);
		char name[1024], dir[PATH_MAX];
		struct stat st;

		read_backing_name(path, name);
		if (!below && !*name)
			break;
		snprintf(dir, sizeof(dir), "%.*s", (int)(strrchr(path, '/') - path), path);
		if (!below || !*name || !resolve(dir, name, path) || !is_file_of(l, below, path, &st))
			return csv_fail(why, CSV_INVAL, hint,
					"disk %u uses the backing file %.60s%s, but %.60s names %.60s", above->index,
					below ? tail(below->name) : "(none)", below ? remark(below) : "",
					tail(above->name), *name ? tail(name) : "none");
		above = below;
	}
	return CSV_OK;
}

/* The file behind an entry.  For a pass-through disk that is this node's device. */
static bool path_of(const struct definition *def, const struct entry *e, char path[PATH_MAX])
{
	char device[PATH_MAX];
	ssize_t n;

	if (!resolve(def->dir, e->path, path))
		return false;
	if (strcmp(e->format, "lun"))
		return true;
	n = getxattr(path, CSV_XATTR_DEVICE, device, sizeof(device) - 1);
	device[n > 0 ? n : 0] = 0;
	return n > 0 && resolve("", device, path);
}

/* The size of the disk inside a fixed VHD; 0 for any other file. */
static uint64_t fixed_vhd_size(const char *path)
{
	struct csv_vhd_options options = { .named = csv_vhd_format_of_name(path), .path = path };
	struct csv_vhd_file *file;
	struct csv_vhd_info info;
	struct csv_vhd *disk;
	bool fixed;

	if (csv_vhd_file_from_fd(open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC), &file, NULL) ||
	    csv_vhd_open(file, &options, &disk, NULL))
		return 0;
	fixed = !csv_vhd_info(disk, 0, &info, NULL) && info.format == CSV_VHD_VHD && info.type == CSV_VHD_FIXED;
	csv_vhd_close(disk, NULL);
	return fixed ? info.size : 0;
}

/* What the destination's guest would see of a raw disk, VHD or VHDX whose section gives no size. */
static uint64_t whole_size(const struct csv_layer *top, const char *path, const struct stat *file)
{
	char name[PATH_MAX + sizeof(CSV_VIEW_SUFFIX)];
	struct stat view;

	snprintf(name, sizeof(name), "%s" CSV_VIEW_SUFFIX, path);
	if (top->view && !stat(name, &view) && view.st_ino == file->st_ino)
		return (uint64_t)view.st_size;
	/* On a mount without views, vm-launch hides the footer by itself. */
	if (top->size < (uint64_t)file->st_size && top->size == fixed_vhd_size(path))
		return top->size;
	return ((uint64_t)file->st_size + SECTOR - 1) / SECTOR * SECTOR;
}

static enum csv_err match_device(const struct csv_layout *l, const struct csv_layer *top, const struct definition *def,
				 const struct entry *e, struct csv_why *why)
{
	const char *role = role_names[top->role], *format = strcmp(e->format, "qcow2") ? "raw" : "qcow2";
	char path[PATH_MAX];
	bool exists = path_of(def, e, path);
	struct stat st;
	uint64_t size;

	if (top->role == CSV_DISK_FIRMWARE && (!exists || *e->path == '/'))
		return CSV_OK; /* each node has its own copy */
	if (!*top->format)
		return csv_fail(why, CSV_INVAL, "insert it again", "%s %u is empty, but the definition has %.60s in it",
				role, top->index, tail(e->path));
	if (!exists || !is_file_of(l, top, path, &st))
		return csv_fail(why, CSV_INVAL, FIX, "%s %u uses %.60s%s, but the definition's %.60s is %s", role,
				top->index, tail(top->name), remark(top), tail(e->path),
				exists ? "another file" : "missing");
	if (strcmp(top->format, format))
		return csv_fail(why, CSV_INVAL, FIX, "%s %u, %.60s, is used as %s, but the definition says %s", role,
				top->index, tail(e->path), top->format, format);
	size = e->size ? e->size : whole_size(top, path, &st);
	if (!strcmp(format, "raw") && S_ISREG(st.st_mode) && size != top->size)
		return csv_fail(why, CSV_INVAL, "set size in the definition",
				"%s %u, %.60s, has %llu bytes for the guest, but would have %llu at the destination",
				role, top->index, tail(e->path), (unsigned long long)top->size,
				(unsigned long long)size);
	return match_backing(l, top, path, why);
}

static enum csv_err match_role(const struct csv_layout *l, const struct definition *def, enum csv_role_of_disk role,
			       bool allow_extra, struct csv_why *why)
{
	const struct csv_layer *top;
	unsigned index = 0;

	for (unsigned n = 0; n < def->parsed.n; n++) {
		const struct entry entry = entry_of(&def->parsed.section[n], role), *e = &entry;
		enum csv_err err;

		if (!e->path)
			continue;
		top = csv_layout_find(l, role, index++, 0);
		if (!top)
			return csv_fail(why, CSV_INVAL, "remove it from the definition",
					"the definition has the %s %.60s, but the VM does not", role_names[role],
					tail(e->path));
		err = match_device(l, top, def, e, why);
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

enum csv_err csv_match_definition(const struct csv_layout *l, const char *vm, const char *definition, bool allow_extra,
				  struct csv_why *why)
{
	struct definition def;
	const char *name;
	enum csv_err err;

	if (!realpath(definition, def.dir))
		return csv_fail(why, CSV_NOENT, "give --definition PATH", "%.200s: cannot be read", definition);
	err = csv_vmdef_read(def.dir, &def.parsed, why);
	if (err)
		return err;
	*strrchr(def.dir, '/') = 0;
	name = csv_vmdef_get(&def.parsed, "vm", "name");
	if (name && *name && strcmp(name, vm))
		err = csv_fail(why, CSV_INVAL, "restore the name; a VM can be renamed only while it is stopped",
			       "the definition gives the VM another name than %s", vm);
	for (unsigned role = 0; !err && role < CSV_DISK_ROLES; role++)
		err = match_role(l, &def, (enum csv_role_of_disk)role, allow_extra, why);
	csv_vmdef_free(&def.parsed);
	return err;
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
