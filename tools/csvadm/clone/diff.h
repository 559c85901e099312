/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm clone diff.  Two files have the same data where they have the same blocks, so no data is read.  A range may be
 * reported although its bytes are equal, but no difference is missed.
 */
#ifndef CSV_TOOLS_CLONE_DIFF_H
#define CSV_TOOLS_CLONE_DIFF_H

#include "tools/csvadm/csvadm.h"

/* Bytes, in ascending order.  No range adjoins another. */
struct csv_byte_ranges {
	struct csv_byte_range {
		uint64_t off, end;
	} *at;
	size_t count, room;
};

struct csv_diff {
	const char *path[2];
	int fd[2];
	uint64_t size[2];		/* of the files, and later of the disks in them */
	struct csv_byte_ranges file, guest; /* where the files differ, and where the disks do */
};

/* Adds a range that does not begin before the last one.  NOMEM. */
enum csv_err csv_diff_add(struct csv_byte_ranges *ranges, uint64_t off, uint64_t end);
/* The index of the first range that ends after `off`, or the count. */
size_t csv_diff_find(const struct csv_byte_ranges *ranges, uint64_t off);

/* Fills d->guest and d->size from d->file (diff_qcow2.c). */
enum csv_err csv_diff_qcow2(struct csv_diff *d, struct csv_why *why);

#endif
