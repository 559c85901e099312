/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A volume on a LUN that has grown, in two steps, so that each of them can be cut off anywhere:
 *
 *	1. the superblock says the new size, but has no more groups than before; its second copy lies in the new last
 *	   block, which was nobody's.  The last group, if it was short, is from now on a short one in the middle
 *	2. headers of the groups that fit now, at places that are nobody's either (the second copy of before step 1 may
 *	   have lain there); flush; then the superblock has them
 *
 * After 1 alone the volume is in order, and a further run does 2.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/disk/geometry.h"
#include "fs/disk/spread.h"
#include "fs/disk/super.h"

void csv_group_header(struct csv_disk_ag *d, const struct csv_super *sb, uint32_t ag)
{
	uint64_t len = csv_ag_len(sb, ag), start = csv_ag_first(sb, ag), total = 0;
	uint32_t bitmaps = csv_ag_bitmaps(len);
	struct csv_super written = *sb;

	csv_block_init(d, sb->uuid, CSV_MAGIC_AG, start, ag, 1);
	d->start = csv_le64_of(start);
	d->blocks = csv_le64_of(len);
	d->bitmaps = csv_le32_of(bitmaps);
	for (uint32_t i = 0; i < bitmaps; i++) {
		uint32_t nfree = csv_ag_stretch_max(len, i);

		d->free[i] = csv_le16_of((uint16_t)nfree);
		total += nfree;
	}
	d->free_total = csv_le64_of(total);
	written.version++; /* as csv_super_write() will do */
	csv_spread_put(d, &written);
	csv_block_seal(d, start);
}

/* What the superblock is to say after step 1. */
static enum csv_err plan(const struct csv_super *sb, uint64_t blocks, struct csv_super *next, struct csv_why *why)
{
	uint32_t last = sb->ag_count - 1;
	uint64_t least = csv_ag_first(sb, sb->ag_count) + CSV_AG_LAST_MIN + 1;

	*next = *sb;
	if (blocks < least)
		return csv_fail(why, CSV_INVAL, "enlarge the LUN on the array, and rescan it if it is a kernel disk",
				"the LUN has %llu bytes; %llu are needed for the volume to grow",
				(unsigned long long)blocks << CSV_BLOCK_SHIFT,
				(unsigned long long)least << CSV_BLOCK_SHIFT);
	if (csv_geo_ag_count(blocks, sb->ag_start, sb->ag_blocks) > CSV_AG_COUNT_MAX)
		return csv_fail(why, CSV_FBIG, "", "the volume can have %u groups of %llu blocks at most",
				CSV_AG_COUNT_MAX, (unsigned long long)sb->ag_blocks);
	next->blocks = blocks;
	next->features_incompat |= CSV_INCOMPAT_GROWN;
	if (csv_ag_len(next, last) == csv_ag_len(sb, last))
		return CSV_OK;
	if (sb->nshort_ag == CSV_SHORT_AGS_MAX)
		return csv_fail(why, CSV_FBIG, "", "the volume has grown %d times already", CSV_SHORT_AGS_MAX);
	next->short_ag[next->nshort_ag++] = (struct csv_short_ag){ last, csv_ag_len(sb, last) };
	return CSV_OK;
}

static enum csv_err write_headers(struct csv_bdev *dev, const struct csv_super *next, uint32_t from)
{
	void *page = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	enum csv_err err = page ? CSV_OK : CSV_NOMEM;

	for (uint32_t ag = from; ag < next->ag_count && err == CSV_OK; ag++) {
		memset(page, 0, CSV_BLOCK_SIZE);
		csv_group_header(page, next, ag);
		err = csv_bdev_write(dev, csv_ag_first(next, ag) << CSV_BLOCK_SHIFT, page, CSV_BLOCK_SIZE, 0);
	}
	free(page);
	return err == CSV_OK ? csv_bdev_flush(dev) : err;
}

/* *sb follows what is on the LUN. A number that was used for a superblock that did not get there is not used again. */
static enum csv_err write_super(struct csv_bdev *dev, struct csv_super *next, struct csv_super *sb)
{
	enum csv_err err = csv_super_write(dev, next);

	if (err == CSV_OK)
		*sb = *next;
	return err;
}

enum csv_err csv_volume_grow(struct csv_bdev *dev, struct csv_super *sb, struct csv_why *why)
{
	uint64_t blocks = csv_bdev_size(dev) >> CSV_BLOCK_SHIFT;
	struct csv_super next;
	enum csv_err err = CSV_OK;

	if (blocks != sb->blocks || csv_geo_ag_count(blocks, sb->ag_start, sb->ag_blocks) <= sb->ag_count) {
		err = plan(sb, blocks, &next, why);
		if (err != CSV_OK)
			return err;
		err = write_super(dev, &next, sb);
	}
	if (err == CSV_OK) {
		next = *sb;
		next.ag_count = (uint32_t)csv_geo_ag_count(blocks, sb->ag_start, sb->ag_blocks);
		err = write_headers(dev, &next, sb->ag_count);
	}
	if (err == CSV_OK)
		err = write_super(dev, &next, sb);
	return err == CSV_OK ? err
			     : csv_fail(why, err, "run it again", "the LUN cannot be written: %s", csv_err_text(err));
}
