/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds out whether a volume has grown beyond a stale copy of its superblock, when no new group has a header left. */
#ifndef CSV_TOOLS_REPAIR_BEYOND_H
#define CSV_TOOLS_REPAIR_BEYOND_H

#include "fs/fs.h"

/*
 * Reads the metadata of the groups that *sb knows.  *yes: an extent, a directory entry or a tree node points to a block
 * of the LUN behind those groups.  Errors: NOMEM, and those of the LUN.
 */
enum csv_err csv_points_beyond(struct csv_bdev *dev, const struct csv_super *sb, bool *yes);

#endif
