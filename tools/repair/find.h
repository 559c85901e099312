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

struct csv_found {
	struct csv_super sb; /* has the feature `repairing`, so the caller can write it and then repair */
	bool anonymous;	     /* the volume's name, cluster and hash seed are lost, and sb has new ones */
	bool clones_assumed; /* the copy lacks the feature `clones`, and sb has it in case the copy is stale */
};

/*
 * Searches the LUN, and writes nothing.
 * Errors: NOTCSV (no group), USAGE (several volumes), DAMAGED (the LUN is too small), FEATURE, NOMEM, and those of
 * the LUN.
 */
enum csv_err csv_super_find(struct csv_bdev *dev, struct csv_env *env, const struct csv_find_opts *opts,
			    struct csv_found *found, struct csv_why *why);

#endif
