/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Enabling a feature of the format.  Until the primary superblock is written, the volume is as it was. */
#include <stdlib.h>

#include "fs/disk/super.h"

enum csv_err csv_volume_enable_clones(struct csv_bdev *dev, struct csv_super *sb, struct csv_why *why)
{
	struct csv_super next = *sb;
	struct csv_disk_inode *d;
	enum csv_err err;

	if (csv_super_has_clones(sb))
		return CSV_OK;
	d = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	if (!d)
		return csv_fail(why, CSV_NOMEM, "", "no memory for the count inode");
	csv_counts_init(d, sb);
	err = csv_bdev_write(dev, (uint64_t)CSV_COUNTS_BLOCK << CSV_BLOCK_SHIFT, d, CSV_BLOCK_SIZE, 0);
	free(d);
	if (err == CSV_OK)
		err = csv_bdev_flush(dev);
	next.features_incompat |= CSV_INCOMPAT_CLONES;
	if (err == CSV_OK)
		err = csv_super_write(dev, &next);
	if (err != CSV_OK)
		return csv_fail(why, err, "run the command again", "cannot write to the LUN: %s", csv_err_text(err));
	*sb = next;
	return CSV_OK;
}
