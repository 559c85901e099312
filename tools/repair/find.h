/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A superblock for a volume that has lost all three (docs/internals/REPAIR.md). */
#ifndef CSV_TOOLS_REPAIR_FIND_H
#define CSV_TOOLS_REPAIR_FIND_H

#include "fs/fs.h"

#define CSV_FOUND_NAME "recovered"

struct csv_find_opts {
	const uint8_t *uuid; /* chooses one of several volumes whose groups the LUN has; NULL: there must be only one */
	const char *cluster; /* for a volume whose own is lost */
	void (*progress)(void *arg, unsigned pass, uint64_t cur, uint64_t max); /* may be NULL */
	void *progress_arg;
};

/*
 * Searches the LUN, and writes nothing.  *sb has the feature `repairing`, so the caller can write it and then repair.
 * *anonymous: the volume's name, cluster and hash seed are lost, and *sb has new ones.
 * Errors: NOTCSV (no group), USAGE (several volumes), DAMAGED (the LUN is too small), NOMEM, and those of the LUN.
 */
enum csv_err csv_super_find(struct csv_bdev *dev, struct csv_env *env, const struct csv_find_opts *opts,
			    struct csv_super *sb, bool *anonymous, struct csv_why *why);

#endif
