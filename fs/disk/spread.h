/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Spread copies: what the superblock says, in unused bytes of the group headers (docs/internals/FORMAT.md).  Only a
 * repair that has no superblock reads them.  Older releases keep these bytes and never update them, so any copy may be
 * stale.
 */
#ifndef CSV_DISK_SPREAD_H
#define CSV_DISK_SPREAD_H

#include "csv/disk.h"
#include "fs/fs.h"

/* Every new group gets a copy.  A change of the superblock updates this many, whatever the volume's size. */
#define CSV_SPREAD_GROUPS 8u

/* Puts a copy of *sb into a group's header. */
void csv_spread_put(struct csv_disk_ag *d, const struct csv_super *sb);
/* Takes the copy from a verified header.  False: it has none, or an impossible one.  Its features are not checked. */
bool csv_spread_get(const struct csv_disk_ag *d, struct csv_super *sb);

/* Gets the number of a group, and its verified header as the LUN has it. */
typedef enum csv_err (*csv_spread_fn)(void *arg, uint32_t ag, struct csv_disk_ag *d);
/* Calls fn for each group that needs an update, up to the first error.  Damaged headers are skipped.  IO, NOMEM. */
enum csv_err csv_spread_each_stale(struct csv_bdev *dev, const struct csv_super *sb, csv_spread_fn fn, void *arg);
/* Updates the copies of an unmounted volume.  If a slot is not clean, it leaves that to the next mount.  IO, NOMEM. */
enum csv_err csv_spread_write(struct csv_bdev *dev, const struct csv_super *sb);

#endif
