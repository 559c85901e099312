/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Bloom filter of the locks and byte ranges that one mount holds or has requested (L13).  It may claim a lock that
 * the mount does not have, but it never misses one.  It goes to the LUN and to other nodes, so its size and its hash
 * are part of the disk format (docs/internals/FORMAT.md).
 *
 * Each key lies in one part, so the parts can travel alone.  Allocation groups have part 0 to themselves, because
 * guests need them however many files the mount has cached.
 */
#ifndef CSV_LIB_LOCK_FILTER_H
#define CSV_LIB_LOCK_FILTER_H

#include "csv/limits.h"
#include "csv/lock.h"
#include "lib/lock/brl.h"

struct csv_filter {
	uint8_t part[CSV_FILTER_PARTS][CSV_FILTER_PART_SIZE];
};

void csv_filter_add_lock(struct csv_filter *f, struct csv_res res, enum csv_mode mode);
void csv_filter_add_range(struct csv_filter *f, const struct csv_brl *range);
/* Whether the mount may have something that conflicts with this request of another mount. */
bool csv_filter_blocks_lock(const struct csv_filter *f, struct csv_res res, enum csv_mode mode);
bool csv_filter_blocks_range(const struct csv_filter *f, const struct csv_brl *range);

#endif
