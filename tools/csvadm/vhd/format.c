/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vhd/format.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/xattr.h>

#include "csv/disk.h"
#include "lib/vm/image.h"
#include "tools/csvadm/vhd/guard.h"

bool csv_format_has_suffix(const char *path, const char *suffix)
{
	const char *dot = strrchr(path, '.');

	return dot && !strcasecmp(dot, suffix);
}

const char *csv_format_title(enum csv_vhd_format format)
{
	return format == CSV_VHD_VHD ? "VHD" : format == CSV_VHD_VHDX ? "VHDX" : "raw disk";
}

const char *csv_format_operand(const char *path)
{
	static char container[PATH_MAX];

	return csv_image_is_view(path, container) ? container : path;
}

static const char *other_format(const uint8_t *head)
{
	static const struct {
		const char *name, *magic;
		size_t offset;
	} formats[] = { { "qcow2", "QFI\xfb", 0 },
			{ "VMDK", "KDMV", 0 },
			{ "VMDK", "# Disk DescriptorFile", 0 },
			{ "VDI", "\x7f\x10\xda\xbe", 64 } };

	for (size_t i = 0; i < sizeof(formats) / sizeof(formats[0]); i++)
		if (!memcmp(head + formats[i].offset, formats[i].magic, strlen(formats[i].magic)))
			return formats[i].name;
	return NULL;
}

enum csv_err csv_format_guess(const char *path, struct csv_format_guess *guess, struct csv_why *why)
{
	char real[PATH_MAX];
	const char *name = realpath(path, real) ? real : path;
	struct csv_vhd_file *f;
	enum csv_err err;

	*guess = (struct csv_format_guess){ .named = csv_vhd_format_of_name(name),
					    .named_raw = csv_format_has_suffix(name, ".raw") };
	guess->marked_raw = guess->named != CSV_VHD_RAW && getxattr(name, CSV_XATTR_RAW, NULL, 0) >= 0;
	err = csv_guard_peek(name, &f, why);
	if (err)
		return err;
	err = f->ops->size(f, &guess->file_size);
	if (!err)
		err = f->ops->read(f, guess->head, sizeof(guess->head), 0);
	if (!err)
		err = csv_vhd_probe(f, guess->named, &guess->found, why);
	f->ops->close(f);
	guess->other = other_format(guess->head);
	return err ? csv_fail(why, err, "", "cannot read the file: %s", csv_err_text(err)) : CSV_OK;
}

static enum csv_err parse(struct csv_call *c, const char *option, const char *given, enum csv_vhd_format *format)
{
	for (*format = CSV_VHD_RAW; *format <= CSV_VHD_VHDX; (*format)++)
		if (!strcasecmp(given, csv_vhd_format_name(*format)))
			return CSV_OK;
	return csv_usage(c, "%s %.40s: the formats are raw, vhd and vhdx", option, given);
}

enum csv_err csv_format_choose(struct csv_call *c, const char *path, const char *option, const char *given, bool write,
			       enum csv_vhd_format *format)
{
	struct csv_format_guess guess;
	const char *seems;
	char hint[120];
	enum csv_err err;

	if (given)
		return parse(c, option, given, format);
	err = csv_format_guess(path, &guess, &c->why);
	*format = guess.named;
	if (!err && guess.marked_raw) {
		snprintf(hint, sizeof(hint), "add %s raw, or %s %s if you have replaced its content", option, option,
			 csv_vhd_format_name(guess.named));
		return csv_fail(&c->why, CSV_INVAL, hint, "a VM has used the file as a raw disk in spite of its name");
	}
	if (err || guess.named != CSV_VHD_RAW || (guess.found == CSV_VHD_RAW && !guess.other))
		return err;
	seems = guess.found != CSV_VHD_RAW ? csv_format_title(guess.found) : guess.other;
	/* Many containers are called .img too. Copying one as raw does no harm, but changing it would. */
	if (guess.named_raw || (!write && csv_format_has_suffix(path, ".img"))) {
		csv_warning(c, "the content looks like a %s image, but the name says raw, so it is used as a raw disk",
			    seems);
		return CSV_OK;
	}
	if (guess.found == CSV_VHD_RAW)
		snprintf(hint, sizeof(hint), "use qemu-img, or add %s raw if a guest wrote that header", option);
	else
		snprintf(hint, sizeof(hint), "add %s %s, or %s raw if a guest wrote that header", option,
			 csv_vhd_format_name(guess.found), option);
	return csv_fail(&c->why, CSV_INVAL, hint, "the file looks like a %s image, and is not named as a VHD or VHDX",
			seems);
}
