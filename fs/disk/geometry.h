/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Where things lie: arithmetic on a checked superblock, no I/O. */
#ifndef CSV_DISK_GEOMETRY_H
#define CSV_DISK_GEOMETRY_H

#include "fs/fs.h"

#define CSV_AG_BLOCKS_MIN 1024u              /* 4 MiB */
#define CSV_AG_BLOCKS_MAX (64ull << 30 >> 12) /* 64 GiB: its bitmaps fit the group header */
#define CSV_AG_LAST_MIN 64u                  /* a shorter rest at the end belongs to no group */
#define CSV_AG_COUNT_MAX (1u << 20)
#define CSV_JOURNAL_BLOCKS_MAX (1u << 18)    /* 1 GiB */
#define CSV_MCHUNK_BLOCKS_MIN 16u
#define CSV_MCHUNK_BLOCKS_MAX 64u            /* bits of csv_disk_mchunk.used */

/* First block behind the journals, where group 0 begins. */
static inline uint64_t csv_geo_ag_start(uint32_t slots, uint32_t journal_blocks)
{
	return CSV_JOURNAL_START + (uint64_t)slots * journal_blocks;
}

/* Slots whose journals lie before the groups: those that format made. */
static inline uint32_t csv_geo_first_slots(const struct csv_super *sb)
{
	return (uint32_t)((sb->ag_start - CSV_JOURNAL_START) / sb->journal_blocks);
}

/* About 64 groups; small volumes get small ones, large ones as many as it takes. */
static inline uint64_t csv_geo_ag_blocks(uint64_t blocks)
{
	uint64_t n = blocks / 64;

	n = (n + CSV_AG_BLOCKS_MIN - 1) / CSV_AG_BLOCKS_MIN * CSV_AG_BLOCKS_MIN;
	if (n < CSV_AG_BLOCKS_MIN)
		return CSV_AG_BLOCKS_MIN;
	return n > CSV_AG_BLOCKS_MAX ? CSV_AG_BLOCKS_MAX : n;
}

/* Every release has chosen so, and a repair without a superblock relies on that. */
static inline uint32_t csv_geo_mchunk_blocks(uint64_t ag_blocks)
{
	return ag_blocks < 8192 ? CSV_MCHUNK_BLOCKS_MIN : CSV_MCHUNK_BLOCKS_MAX;
}

/* Number of groups of a volume; the last block of the volume is the second copy of the superblock. */
static inline uint64_t csv_geo_ag_count(uint64_t blocks, uint64_t ag_start, uint64_t ag_blocks)
{
	uint64_t room = blocks > ag_start + 1 ? blocks - 1 - ag_start : 0;

	return room / ag_blocks + (room % ag_blocks >= CSV_AG_LAST_MIN);
}

static inline uint64_t csv_ag_first(const struct csv_super *sb, uint32_t ag)
{
	return sb->ag_start + ag * sb->ag_blocks;
}

/* Length of a group in blocks. */
static inline uint64_t csv_ag_len(const struct csv_super *sb, uint32_t ag)
{
	uint64_t rest = sb->blocks - 1 - csv_ag_first(sb, ag);

	for (uint32_t i = 0; i < sb->nshort_ag; i++)
		if (sb->short_ag[i].ag == ag)
			return sb->short_ag[i].blocks;
	return rest < sb->ag_blocks ? rest : sb->ag_blocks;
}

/* Bitmap blocks of a group of `len` blocks. */
static inline uint32_t csv_ag_bitmaps(uint64_t len)
{
	return (uint32_t)((len + CSV_BITS_PER_BLOCK - 1) / CSV_BITS_PER_BLOCK);
}

/* Header and bitmaps: blocks at the group's start that are never data. */
static inline uint32_t csv_ag_own(uint64_t len)
{
	return 1 + csv_ag_bitmaps(len);
}

/* Blocks under bitmap i that can be data or chunks: the most free[i] can be. */
static inline uint32_t csv_ag_stretch_max(uint64_t len, uint32_t i)
{
	uint64_t base = (uint64_t)i * CSV_BITS_PER_BLOCK;
	uint64_t n = len - base < CSV_BITS_PER_BLOCK ? len - base : CSV_BITS_PER_BLOCK;

	return (uint32_t)(i == 0 ? n - csv_ag_own(len) : n);
}

/* True if [block, block + n) lies inside one group. */
static inline bool csv_geo_in_group(const struct csv_super *sb, uint64_t block, uint64_t n)
{
	uint64_t ag;

	if (block < sb->ag_start || n == 0)
		return false;
	ag = (block - sb->ag_start) / sb->ag_blocks;
	if (ag >= sb->ag_count)
		return false;
	block -= csv_ag_first(sb, (uint32_t)ag);
	return block < csv_ag_len(sb, (uint32_t)ag) && n <= csv_ag_len(sb, (uint32_t)ag) - block;
}

/* True if the journal of an added slot may begin at `block`. */
static inline bool csv_geo_journal_fits(const struct csv_super *sb, uint64_t block)
{
	uint32_t ag;

	if (!csv_geo_in_group(sb, block, sb->journal_blocks))
		return false;
	ag = (uint32_t)((block - sb->ag_start) / sb->ag_blocks);
	return block - csv_ag_first(sb, ag) >= csv_ag_own(csv_ag_len(sb, ag));
}

/* True if a metadata block of this magic may lie at `block`: the first check of every pointer read from disk. */
static inline bool csv_geo_fits(const struct csv_super *sb, uint64_t block, uint32_t magic)
{
	uint64_t ag, off, len;

	if (magic == CSV_MAGIC_SLOT)
		return block >= CSV_SLOT_BLOCK(0) && block < CSV_SLOT_BLOCK(CSV_SLOTS_MAX);
	if (magic == CSV_MAGIC_ORPHAN && block >= CSV_ORPHAN_BLOCK(0) && block < CSV_ORPHAN_BLOCK(CSV_SLOTS_MAX))
		return true;
	/* Whatever the features are, because a recoverer's superblock may be older than the journal. */
	if (magic == CSV_MAGIC_INODE && block == CSV_COUNTS_BLOCK)
		return true;
	if (!csv_geo_in_group(sb, block, 1))
		return false;
	ag = (block - sb->ag_start) / sb->ag_blocks;
	off = block - csv_ag_first(sb, (uint32_t)ag);
	len = csv_ag_len(sb, (uint32_t)ag);
	if (magic == CSV_MAGIC_AG)
		return off == 0;
	if (magic == CSV_MAGIC_BITMAP)
		return off >= 1 && off < csv_ag_own(len);
	return off >= csv_ag_own(len);
}

#endif
