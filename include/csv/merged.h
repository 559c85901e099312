/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * How far an interrupted merge has come, as the attribute CSV_XATTR_MERGED of the child.  Each merge takes the child's
 * lease once, so a later epoch than the next one means that somebody else may have written the child in between.
 */
#ifndef CSV_MERGED_H
#define CSV_MERGED_H

#include <inttypes.h>
#include <stdio.h>

#include "csv/attributes.h"

#define CSV_MERGED_SIZE 96

struct csv_merged {
	uint64_t child, parent; /* inode numbers */
	uint64_t epoch;		/* of the child's lease, which the merge holds */
};

/* Returns the length. */
static inline size_t csv_merged_write(char text[CSV_MERGED_SIZE], struct csv_merged now, uint64_t done)
{
	return (size_t)snprintf(text, CSV_MERGED_SIZE, "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64, now.child,
				now.parent, now.epoch, done);
}

/* Where the merge may start. */
static inline uint64_t csv_merged_read(const char *text, struct csv_merged now)
{
	struct csv_merged then;
	uint64_t done;

	if (sscanf(text, "%" SCNu64 " %" SCNu64 " %" SCNu64 " %" SCNu64, &then.child, &then.parent, &then.epoch,
		   &done) != 4)
		return 0;
	return then.child == now.child && then.parent == now.parent && now.epoch == then.epoch + 1 ? done : 0;
}

#endif
