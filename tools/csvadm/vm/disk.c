/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A guest can write any header into a raw disk, and so make it look like a qcow2 image whose backing file is another
 * guest's disk. A file that is called .raw, or that ends in the footer of a fixed VHD, is therefore never taken for
 * qcow2.
 */
#include "tools/csvadm/child.h"
#include "tools/csvadm/vm/disk.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <string.h>
#include <strings.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/disk.h"
#include "tools/csvadm/image.h"

#define QCOW2_SIZE_AT 24 /* offset of the virtual size, big-endian (QEMU's docs/interop/qcow2) */

struct contents {
	uint8_t head[512];
	uint64_t file_size;
	const char *vhd_type; /* as csv_vhd_type() */
	uint64_t vhd_size;
};

static enum csv_err read_contents(const char *path, struct contents *found, struct csv_why *why)
{
	int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	off_t size = fd < 0 ? -1 : lseek(fd, 0, SEEK_END);
	enum csv_err err = CSV_OK;

	*found = (struct contents){ .vhd_type = "raw" };
	if (size < 0 || pread(fd, found->head, sizeof(found->head), 0) < 0) {
		err = csv_fail(why, csv_err_from_errno(errno), "", "cannot read %s: %s", path, strerror(errno));
	} else {
		found->file_size = (uint64_t)size;
		found->vhd_type = csv_vhd_type(fd, found->file_size, &found->vhd_size);
	}
	if (fd >= 0)
		close(fd);
	return err;
}

static bool has_suffix(const char *path, const char *suffix)
{
	const char *dot = strrchr(path, '.');

	return dot && !strcasecmp(dot, suffix);
}

/* The name of a format that is neither raw nor qcow2, by its magic number; NULL: none that we know. */
static const char *foreign_format(const struct contents *found)
{
	static const struct {
		const char *name, *magic;
		size_t offset;
	} formats[] = { { "dynamic VHD", "conectix", 0 },
			{ "VHDX", "vhdxfile", 0 },
			{ "VMDK", "KDMV", 0 },
			{ "VMDK", "# Disk DescriptorFile", 0 },
			{ "VDI", "\x7f\x10\xda\xbe", 64 } };

	for (size_t i = 0; i < sizeof(formats) / sizeof(formats[0]); i++)
		if (!memcmp(found->head + formats[i].offset, formats[i].magic, strlen(formats[i].magic)))
			return formats[i].name;
	return NULL;
}

static bool is_qcow2(const struct contents *found)
{
	return !memcmp(found->head, "QFI\xfb", 4);
}

enum csv_err csv_vm_disk_examine(const char *path, struct csv_vm_disk_type *type, struct csv_why *why)
{
	struct contents found;
	enum csv_err err;

	*type = (struct csv_vm_disk_type){ .format = "raw" };
	if (getxattr(path, CSV_XATTR_LUN, NULL, 0) >= 0) {
		type->format = "lun";
		return CSV_OK;
	}
	err = read_contents(path, &found, why);
	if (err)
		return err;
	if (!found.file_size)
		return csv_fail(why, CSV_INVAL, "use --size to create an empty disk", "%s is an empty file", path);
	if (has_suffix(path, ".raw"))
		return CSV_OK;
	if (!strcmp(found.vhd_type, "fixed"))
		type->size = found.vhd_size;
	else if (foreign_format(&found))
		return csv_fail(why, CSV_INVAL, "use --import to convert it", "%s is a %s image, which VMs cannot use",
				path, foreign_format(&found));
	else if (has_suffix(path, ".vhd"))
		return csv_fail(why, CSV_INVAL, "use --import to convert it", "%s has no valid VHD footer", path);
	else if (is_qcow2(&found))
		type->format = "qcow2";
	return CSV_OK;
}

uint64_t csv_vm_disk_size(const char *path, const char *format)
{
	struct contents found;
	uint64_t size;

	if (!strcmp(format, "lun") || read_contents(path, &found, NULL))
		return 0;
	if (!strcmp(format, "raw"))
		return found.file_size;
	memcpy(&size, found.head + QCOW2_SIZE_AT, sizeof(size));
	return is_qcow2(&found) ? be64toh(size) & INT64_MAX : 0;
}

enum csv_err csv_vm_disk_import(const char *from, const char *to, const volatile sig_atomic_t *stop,
				struct csv_why *why)
{
	const char *argv[] = { "qemu-img", "convert", "-t", "writeback", "-O", "qcow2", from, to, NULL, NULL, NULL };
	const char **format = &argv[8];
	struct csv_child child = { .stop = stop };
	struct contents found;
	enum csv_err err = read_contents(from, &found, why);

	if (err)
		return err;
	if (!found.file_size)
		return csv_fail(why, CSV_INVAL, "use --size to create an empty disk", "%s is an empty file", from);
	/* qemu-img would read zeros for the parent's data. */
	if (!strcmp(found.vhd_type, "differencing"))
		return csv_fail(why, CSV_INVAL, "merge it into its parent first", "%s is a differencing VHD", from);
	if (has_suffix(from, ".raw") || !strcmp(found.vhd_type, "fixed")) {
		format[0] = "-f";
		format[1] = has_suffix(from, ".raw") ? "raw" : "vpc";
	}
	err = csv_child_run(argv, &child, why);
	if (!err && child.status)
		return csv_fail(why, CSV_IO, "", "cannot import %s: %s", from, child.last);
	return err;
}
