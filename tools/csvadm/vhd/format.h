/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Which format a disk has. A guest can write any header into a raw disk, so the name decides whether a file is raw, and
 * its content only serves to notice a wrong name.
 */
#ifndef CSV_TOOLS_VHD_FORMAT_H
#define CSV_TOOLS_VHD_FORMAT_H

#include "lib/vhd/vhd.h"
#include "tools/csvadm/csvadm.h"

struct csv_format_guess {
	enum csv_vhd_format named; /* by the suffix */
	enum csv_vhd_format found; /* by the signatures */
	const char *other;	   /* "qcow2", "VMDK" or "VDI" if the file begins like one; otherwise NULL */
	bool named_raw;		   /* the suffix is .raw */
	bool marked_raw;	   /* it is named as a container, but a guest has used it as a raw disk */
	uint64_t file_size;
	uint8_t head[512];
};

/* Whether the name ends in this suffix (".raw"), in any letter case. */
bool csv_format_has_suffix(const char *path, const char *suffix);
/* "VHD", "VHDX" or "raw disk", for messages. */
const char *csv_format_title(enum csv_vhd_format format);
/* The container if `path` is its view, and otherwise `path`. The result is valid until the next call. */
const char *csv_format_operand(const char *path);
/* A symbolic link counts by the name of its target. */
enum csv_err csv_format_guess(const char *path, struct csv_format_guess *guess, struct csv_why *why);
/*
 * The format in which a command opens `path`: `given` (the value of `option`, or NULL), or else that of its name. If
 * the name says raw and the content does not, the result is a warning or INVAL.
 */
enum csv_err csv_format_choose(struct csv_call *c, const char *path, const char *option, const char *given, bool write,
			       enum csv_vhd_format *format);

#endif
