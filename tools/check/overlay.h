/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Copy-on-write block device: writes stay in memory, the device below is only
 * read.  A check replays the journals of an unclean volume on one of these.
 */
#ifndef CSV_TOOLS_OVERLAY_H
#define CSV_TOOLS_OVERLAY_H

#include "lib/bdev/bdev.h"

/* `below` stays the caller's and has to outlive the overlay. NOMEM. */
enum csv_err csv_overlay_open(struct csv_bdev *below, struct csv_bdev **dev);
/*
 * From now on block `block` of 4096 bytes is what block `source` of the device below holds, until it is written: 48 bytes
 * of memory instead of the block.
 */
enum csv_err csv_overlay_stand_for(struct csv_bdev *dev, uint64_t block, uint64_t source);
/* Blocks of 4096 bytes that are other than below. */
size_t csv_overlay_blocks(struct csv_bdev *dev);
/* Forgets them: from now on all is as below. Nobody reads or writes meanwhile. */
void csv_overlay_clear(struct csv_bdev *dev);
/* Their numbers, in no order, at most `max`; how many. */
size_t csv_overlay_list(struct csv_bdev *dev, uint64_t *blocks, size_t max);

#endif
