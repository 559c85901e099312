/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/container.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#include "csv/disk.h"
#include "lib/vm/image.h"
#include "lib/vm/view_name.h"

#define READ_ATTEMPTS 3 /* A container that a VM is writing can look damaged for a moment. */

bool csv_vm_has_container_name(const struct csv_vm_entry *entry)
{
	return csv_vhd_format_of_name(entry->name) != CSV_VHD_RAW;
}

bool csv_vm_is_marked_raw(const struct csv_vm_entry *entry)
{
	return getxattr(entry->handle, CSV_XATTR_RAW, NULL, 0) > 0;
}

/* A directory does not list views, so two names that it lists are hard links. */
static bool lists_both(const struct csv_vm_entry *a, const struct csv_vm_entry *b)
{
	DIR *directory = opendir(a->parent->handle);
	unsigned found = 0;

	if (!directory)
		return true;
	for (const struct dirent *e; (e = readdir(directory));)
		found += !strcmp(e->d_name, a->name) || !strcmp(e->d_name, b->name);
	closedir(directory);
	return found > 1;
}

/* The same inode under another name in its directory, unless the two names are hard links. */
static struct csv_vm_entry *alias(struct csv_vm_resolver *r, const struct csv_vm_entry *entry, const char *name)
{
	struct csv_vm_entry *other = csv_vm_look_up(r, entry->parent, name);

	if (!other || !csv_vm_same_inode(entry, other))
		return NULL;
	return other->is.st.st_nlink > 1 && lists_both(entry, other) ? NULL : other;
}

struct csv_vm_entry *csv_vm_view_of(struct csv_vm_resolver *r, const struct csv_vm_entry *container)
{
	return alias(r, container, csv_arena_printf(&r->arena, "%s" CSV_VIEW_SUFFIX, container->name));
}

struct csv_vm_entry *csv_vm_behind_view(struct csv_vm_resolver *r, const struct csv_vm_entry *view)
{
	const char *name = csv_arena_printf(&r->arena, "%.*s", (int)csv_view_stem(view->name), view->name);

	return csv_vhd_format_of_name(name) == CSV_VHD_RAW ? NULL : alias(r, view, name);
}

static enum csv_err open_file(const struct csv_vm_entry *entry, struct csv_vhd_file **file, struct csv_why *why)
{
	int fd = open(entry->handle, O_RDONLY | O_CLOEXEC);

	if (fd >= 0)
		return csv_vhd_file_from_fd(fd, file, why);
	csv_fail(why, CSV_IO, "", "%m");
	return CSV_IO;
}

/* NULL: c->problem says why not. */
static struct csv_vhd *open_disk(struct csv_vm_resolver *r, const struct csv_vm_entry *entry, bool with_parents,
				 struct csv_vm_container *c)
{
	struct csv_vhd_options options = { .named = csv_vhd_format_of_name(entry->name), .path = entry->path };
	struct csv_vhd_finder finder;
	struct csv_vhd_file *file;
	struct csv_vhd *disk;

	if (open_file(entry, &file, &c->problem))
		return NULL;
	if (with_parents) {
		finder = csv_vhd_fd_finder(file, csv_vm_volume(r, entry->path));
		options.finder = &finder;
	}
	return csv_vhd_open(file, &options, &disk, &c->problem) ? NULL : disk;
}

static void read_parents(struct csv_vm_resolver *r, const struct csv_vm_entry *entry, struct csv_vm_container *c)
{
	struct csv_vhd *disk = open_disk(r, entry, true, c);
	char real[PATH_MAX];

	for (unsigned i = 1; disk && i < csv_vhd_depth(disk); i++) {
		const char *path = csv_vhd_layer(disk, i).path;

		c->parents[c->nparents++] = csv_arena_printf(&r->arena, "%s", realpath(path, real) ? real : path);
	}
	csv_vhd_close(disk, NULL);
}

static void read_headers(struct csv_vm_resolver *r, const struct csv_vm_entry *entry, struct csv_vm_container *c)
{
	struct csv_vhd_info info;
	struct csv_vhd *disk;

	*c = (struct csv_vm_container){ .kind = "damaged container", .format = csv_vhd_format_of_name(entry->name) };
	csv_why_init(&c->problem);
	disk = open_disk(r, entry, false, c);
	if (disk && !csv_vhd_info(disk, 0, &info, &c->problem)) {
		c->kind = csv_arena_printf(&r->arena, "%s %s", csv_vhd_type_name(info.type),
					   info.format == CSV_VHD_VHD ? "VHD" : "VHDX");
		c->format = info.format;
		c->size = info.size;
		c->sector_size = info.sector_size;
		c->is_fixed_vhd = info.format == CSV_VHD_VHD && info.type == CSV_VHD_FIXED;
		if (info.type == CSV_VHD_DIFFERENCING)
			read_parents(r, entry, c);
	}
	csv_vhd_close(disk, NULL);
}

struct csv_vm_container *csv_vm_examine(struct csv_vm_resolver *r, const struct csv_vm_entry *entry)
{
	enum csv_vhd_format found = CSV_VHD_RAW;
	struct csv_ioctl_image image;
	struct csv_vm_container *c;
	struct csv_vhd_file *file;
	struct csv_why why;
	enum csv_err err;
	bool in_use;

	csv_why_init(&why);
	err = open_file(entry, &file, &why);
	if (!err) {
		err = csv_vhd_probe(file, csv_vhd_format_of_name(entry->name), &found, &why);
		file->ops->close(file);
	}
	if (err)
		csv_vm_problem(r, CSV_IO, "cannot read %s: %s", entry->path, *why.text ? why.text : csv_err_text(err));
	if (err || found == CSV_VHD_RAW)
		return NULL;
	in_use = !csv_image_ask(entry->path, CSV_IMAGE_INFO, &image, NULL) && image.image &&
		 image.lease_mode != CSV_LEASE_NONE && image.lease_alive;
	c = csv_arena_alloc(&r->arena, sizeof(*c));
	for (int attempt = 0; !attempt || (in_use && c->problem.err && attempt < READ_ATTEMPTS); attempt++)
		read_headers(r, entry, c);
	c->in_use = in_use;
	return c;
}
