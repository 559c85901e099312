/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The first release's vm-launch opens every file as a raw disk.  A guest that arrived there would go on writing, but
 * over the container's headers and tables.  QEMU does not notice that the two disks differ.
 */
#include "migrate/source/views.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "csv/disk.h"
#include "lib/vhd/vhd.h"
#include "lib/vmdef.h"
#include "migrate/core/plan.h"

/* FOREIGN: the file is a raw disk, by its name or by its content. */
static enum csv_err read_fixed_size(const char *path, uint64_t *size)
{
	struct csv_vhd_options options = { .named = csv_vhd_format_of_name(path), .path = path };
	struct csv_vhd_file *file;
	struct csv_vhd_info info;
	struct csv_vhd *disk;
	struct stat st;
	enum csv_err err;

	*size = 0;
	if (options.named == CSV_VHD_RAW || stat(path, &st) || !S_ISREG(st.st_mode))
		return CSV_FOREIGN;
	err = csv_vhd_file_from_fd(open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC), &file, NULL);
	if (!err)
		err = csv_vhd_open(file, &options, &disk, NULL);
	if (err)
		return err;
	err = csv_vhd_info(disk, 0, &info, NULL);
	if (!err && info.format == CSV_VHD_VHD && info.type == CSV_VHD_FIXED)
		*size = info.size;
	csv_vhd_close(disk, NULL);
	return err;
}

uint64_t csv_fixed_vhd_size(const char *path)
{
	uint64_t size;

	read_fixed_size(path, &size);
	return size;
}

/* The data of a fixed VHD starts at its first byte, so it needs no view.  A checkpoint can end that at any time. */
static bool needs_view(const char *dir, const struct csv_vmdef_section *disk)
{
	const char *name = csv_vmdef_value(disk, "path"), *format = csv_vmdef_value(disk, "format");
	char joined[2 * PATH_MAX], path[PATH_MAX];
	uint64_t fixed_size;

	if (format && strcmp(format, "raw") != 0)
		return !strncmp(format, "vhd", 3);
	if (!name)
		return false;
	snprintf(joined, sizeof(joined), "%s/%s", *name == '/' ? "" : dir, name);
	return realpath(joined, path) && getxattr(path, CSV_XATTR_RAW, NULL, 0) < 0 &&
	       read_fixed_size(path, &fixed_size) != CSV_FOREIGN && !fixed_size;
}

/* A definition that cannot be read is reported by the request. */
static bool needs_views(const char *definition)
{
	struct csv_vmdef def;
	char dir[PATH_MAX];
	bool needs = false;

	if (!realpath(definition, dir) || csv_vmdef_read(dir, &def, NULL))
		return false;
	*strrchr(dir, '/') = 0;
	for (size_t i = 0; i < def.n && !needs; i++)
		needs = !strcmp(def.section[i].kind, "disk") && needs_view(dir, &def.section[i]);
	csv_vmdef_free(&def);
	return needs;
}

enum csv_err csv_views_prepare(struct csv_client *cl, const struct csv_prepare *p, int timeout_ms,
			       struct csv_request_answer *a, struct csv_why *why)
{
	struct csv_prepare marked = *p;
	char uri[2 * CSV_HO_URI_MAX];
	enum csv_err err;

	if (!p->launch || !p->definition || !needs_views(p->definition))
		return csv_request_prepare(cl, p, timeout_ms, a, why);
	snprintf(uri, sizeof(uri), CSV_HO_NEEDS_VIEWS "%s", p->uri ? p->uri : "");
	marked.uri = uri;
	err = csv_request_prepare(cl, &marked, timeout_ms, a, why);
	if (err && why && strstr(why->text, CSV_HO_NO_ADDRESS)) {
		csv_why_init(why);
		csv_fail(why, err, "upgrade that node, or choose another one",
			 "node %s runs an older release, which cannot run this VM's VHD or VHDX disks", p->to);
	}
	return err;
}
