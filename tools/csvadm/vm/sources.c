/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/sources.h"

#include <endian.h>
#include <errno.h>
#include <jansson.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/text/json.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/vhd/format.h"

#define BACKING_MAX 64u
#define HINT "if you trust the image, make a single file of it with qemu-img convert"

/* Without --backing-chain, qemu-img does not open the backing file. `format` may be NULL. */
static enum csv_err ask_qemu_img(const char *path, const char *format, json_t **info, struct csv_why *why)
{
	const char *argv[] = { "qemu-img", "info", "--output=json", path, format ? "-f" : NULL, format, NULL };
	enum csv_err err = csv_child_json(argv, CSV_CHILD_NULL, info, why);

	if (err || *info)
		return err;
	/* A second run fetches the message. */
	csv_child_check(argv, "", why);
	return csv_fail(why, CSV_IO, "", "qemu-img cannot describe %s", path);
}

/* A name that does not begin with a slash is one of QEMU's protocols, such as nbd: or json:. */
static enum csv_err check_name(const char *image, const char *name, struct csv_why *why)
{
	size_t folder = (size_t)(strrchr(image, '/') + 1 - image);
	char real[PATH_MAX];
	struct stat st;

	if (!name)
		return csv_fail(why, CSV_INVAL, HINT, "it refers to a file whose name is not known");
	if (!strcmp(name, image))
		return CSV_OK;
	if (*name == '/' && !realpath(name, real))
		return csv_fail(why, csv_err_from_errno(errno), "", "it refers to %s: %s", name, strerror(errno));
	if (*name != '/' || strncmp(real, image, folder) != 0 || stat(real, &st) || !S_ISREG(st.st_mode))
		return csv_fail(why, CSV_INVAL, HINT, "it refers to %s, which is not a file in its folder", name);
	return CSV_OK;
}

/* Whether the file of an extent that is stored as it is has fewer bytes than the descriptor says. */
static bool has_short_extent(const json_t *extents)
{
	struct stat st;

	for (size_t i = 0; i < json_array_size(extents); i++) {
		const json_t *extent = json_array_get(extents, i);
		const char *format = csv_json_text(extent, "format");

		if ((!strcmp(format, "FLAT") || !strcmp(format, "VMFS")) &&
		    !stat(csv_json_text(extent, "filename"), &st) && st.st_size < csv_json_int(extent, "virtual-size"))
			return true;
	}
	return false;
}

/* The header of a VDI counts the blocks that follow it. */
static bool is_short_vdi(const char *path)
{
	enum { DATA_OFFSET = 0x158 / 4, BLOCK_SIZE = 0x178 / 4, ALLOCATED_BLOCKS = 0x184 / 4 };
	struct csv_format_guess guess;
	uint32_t words[sizeof(guess.head) / 4];

	if (csv_format_guess(path, &guess, NULL))
		return false;
	memcpy(words, guess.head, sizeof(words));
	return guess.file_size <
	       le32toh(words[DATA_OFFSET]) + (uint64_t)le32toh(words[BLOCK_SIZE]) * le32toh(words[ALLOCATED_BLOCKS]);
}

/* qemu-img would copy zeros for what is missing at the end of an image. */
static enum csv_err check_complete(const char *path, const json_t *info, const json_t *extents, struct csv_why *why)
{
	const char *format = csv_json_text(info, "format");
	const char *argv[] = { "qemu-img", "check", "--output=json", "-f", format, path, NULL };
	bool damaged = has_short_extent(extents) || (!strcmp(format, "vdi") && is_short_vdi(path));
	/* The counts of a dirty qcow2 image are out of date, which does no harm. */
	bool can_check =
	    !strcmp(format, "vmdk") || (!strcmp(format, "qcow2") && !json_is_true(json_object_get(info, "dirty-flag")));
	enum csv_err err = CSV_OK;
	json_t *report = NULL;

	if (!damaged && can_check) {
		err = csv_child_json(argv, CSV_CHILD_NULL, &report, why);
		damaged = !err && (!report || csv_json_int(report, "corruptions"));
		json_decref(report);
	}
	if (!damaged)
		return err;
	return csv_fail(why, CSV_DAMAGED, "copy it again, or make a new image of what is left with qemu-img convert",
			"%s is incomplete or damaged", path);
}

static enum csv_err check_layer(const char *image, const char *path, const char *format, unsigned depth,
				struct csv_why *why)
{
	json_t *info = NULL;
	enum csv_err err = ask_qemu_img(path, format, &info, why);
	const json_t *details = json_object_get(json_object_get(info, "format-specific"), "data");
	const json_t *extents = json_object_get(details, "extents");
	const char *backing = csv_json_string(info, "full-backing-filename");

	if (!err && json_object_get(details, "data-file"))
		err = csv_fail(why, CSV_INVAL, HINT, "it has an external data file");
	for (size_t i = 0; !err && i < json_array_size(extents); i++)
		err = check_name(image, csv_json_string(json_array_get(extents, i), "filename"), why);
	if (!err && json_object_get(info, "backing-filename")) {
		err = check_name(image, backing, why);
		if (!err && depth == BACKING_MAX)
			err = csv_fail(why, CSV_INVAL, "", "its backing files form a loop, or are more than %u",
				       BACKING_MAX);
		if (!err)
			err = check_layer(image, backing, csv_json_string(info, "backing-filename-format"), depth + 1,
					  why);
	}
	if (!err) /* Only now, because this opens the backing files. */
		err = check_complete(path, info, extents, why);
	json_decref(info);
	return err;
}

enum csv_err csv_vm_sources_check(const char *path, struct csv_why *why)
{
	return check_layer(path, path, NULL, 0, why);
}
