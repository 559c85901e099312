/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Which blocks a finding is about, and whether they are still the same: for a check of a volume in use. */
#include <stdlib.h>

#include "fs/disk/geometry.h"
#include "lib/base/crc32c.h"
#include "tools/check/check_int.h"

/* A block that cannot be read counts as nothing; that it cannot is told where it is looked at. */
static uint32_t mix(struct chk *c, uint32_t crc, uint64_t block, void *page)
{
	if (csv_bdev_read(c->dev, block << CSV_BLOCK_SHIFT, page, CSV_BLOCK_SIZE) != CSV_OK)
		return crc;
	return csv_crc32c(crc, page, CSV_BLOCK_SIZE);
}

/* Whether a finding is about a block's being free or taken. What lies in the block may be data, and is not judged. */
static bool about_space(enum csv_check_code code)
{
	return code == CSV_CHECK_LOST || code == CSV_CHECK_WRONGLY_FREE || code == CSV_CHECK_CROSSLINK;
}

/* Header of the block's group, and the bitmap block that stands for it. */
static uint32_t mix_space(struct chk *c, uint32_t crc, uint64_t block, void *page)
{
	uint64_t first;

	if (!csv_geo_in_group(&c->sb, block, 1))
		return crc;
	first = csv_ag_first(&c->sb, chk_ag_of(&c->sb, block));
	crc = mix(c, crc, first, page);
	return mix(c, crc, first + 1 + (block - first) / CSV_BITS_PER_BLOCK, page);
}

uint32_t chk_evidence(struct chk *c, const struct csv_finding *f)
{
	void *page = chk_page(c);
	uint32_t crc = 0;

	if (page && f->block < c->sb.blocks)
		crc = about_space(f->id) ? mix_space(c, crc, f->block, page) : mix(c, crc, f->block, page);
	if (page && f->inode && f->inode < c->sb.blocks && f->inode != f->block)
		crc = mix(c, crc, f->inode, page);
	free(page);
	return crc;
}
