/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Wounds of what the volume, its slots and its journals are; and whole blocks that are lost. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "wounds.h"

#define BLOCK CSV_BLOCK_SIZE

static uint8_t page[BLOCK] __attribute__((aligned(4096)));

static void super_primary(struct wound_stage *s, struct csv_bdev *dev)
{
	memset(page, 0x55, BLOCK);
	assert_int_equal(csv_bdev_write(dev, 0, page, BLOCK, 0), CSV_OK);
}

static void super_copy(struct wound_stage *s, struct csv_bdev *dev)
{
	wound_get(dev, CSV_SB_COPY_BLOCK, page);
	((struct csv_disk_super *)(void *)page)->name[0] ^= 1;
	wound_put(dev, CSV_SB_COPY_BLOCK, page);
}

static void slot_bad(struct wound_stage *s, struct csv_bdev *dev)
{
	wound_get(dev, CSV_SLOT_BLOCK(1), page);
	page[100] ^= 1;
	assert_int_equal(csv_bdev_write(dev, CSV_SLOT_BLOCK(1) << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
}

static void journal_bad(struct wound_stage *s, struct csv_bdev *dev)
{
	wound_get(dev, CSV_JOURNAL_START, page);
	((struct csv_disk_jhead *)(void *)page)->tail_pos = csv_le64_of(5000);
	wound_put(dev, CSV_JOURNAL_START, page);
}

static struct csv_disk_slot *slot_block(struct csv_bdev *dev)
{
	wound_get(dev, CSV_SLOT_BLOCK(1), page);
	return (void *)page;
}

static void slot_life(struct wound_stage *s, struct csv_bdev *dev)
{
	slot_block(dev)->hdr.incarnation = csv_le32_of(5);
	wound_put(dev, CSV_SLOT_BLOCK(1), page);
}

static void slot_fenced_by(struct wound_stage *s, struct csv_bdev *dev)
{
	slot_block(dev)->fenced_by_slot = csv_le32_of(s->sb.slots);
	wound_put(dev, CSV_SLOT_BLOCK(1), page);
}

static void slot_key(struct wound_stage *s, struct csv_bdev *dev)
{
	slot_block(dev)->pr_key = csv_le64_of(0x1234);
	wound_put(dev, CSV_SLOT_BLOCK(1), page);
}

static struct csv_disk_super *super(struct csv_bdev *dev, uint64_t block)
{
	wound_get(dev, block, page);
	return (void *)page;
}

/* Good by itself, but its copies know better: with this seed no name would be found. */
static void super_content(struct wound_stage *s, struct csv_bdev *dev)
{
	super(dev, CSV_SB_BLOCK)->hash_seed = csv_le64_of(1);
	wound_put(dev, CSV_SB_BLOCK, page);
}

void wound_super_format(struct wound_stage *s, struct csv_bdev *dev)
{
	super(dev, CSV_SB_BLOCK)->format_version = csv_le32_of(CSV_FORMAT_VERSION + 1);
	wound_put(dev, CSV_SB_BLOCK, page);
}

static void super_feature(struct wound_stage *s, struct csv_bdev *dev)
{
	super(dev, CSV_SB_BLOCK)->features_incompat = csv_le64_of(1ull << 40);
	wound_put(dev, CSV_SB_BLOCK, page);
}

/* ---- whole blocks ------------------------------------------------------------------------- */

static void zero(struct csv_bdev *dev, uint64_t block)
{
	memset(page, 0, BLOCK);
	assert_int_equal(csv_bdev_write(dev, block << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
}

static uint64_t group_of(struct wound_stage *s, uint64_t block)
{
	return csv_ag_first(&s->sb, (uint32_t)((block - s->sb.ag_start) / s->sb.ag_blocks));
}

static void chunk_header(struct wound_stage *s, struct csv_bdev *dev)
{
	const struct csv_disk_ag *ag = (const void *)page;
	uint64_t first = group_of(s, s->file.ino);

	wound_get(dev, first, page);
	zero(dev, first + csv_le32_get(ag->mchunk[0].start));
}

/* The same chunk once more in its group's table. */
static void chunk_twice(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_ag *ag = (void *)page;
	uint64_t first = group_of(s, s->file.ino);
	uint32_t n;

	wound_get(dev, first, page);
	n = csv_le32_get(ag->mchunks);
	ag->mchunk[n] = ag->mchunk[0];
	ag->mchunks = csv_le32_of(n + 1);
	wound_put(dev, first, page);
}

/* Nothing tells where the added slot's journal is, so the volume loses that slot. */
static void added_slot_and_group(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_slot slot;

	assert_int_equal(csv_slot_read(dev, &s->sb, s->sb.slots - 1, &slot, NULL), CSV_OK);
	zero(dev, CSV_SLOT_BLOCK(slot.slot));
	zero(dev, group_of(s, slot.journal_start));
}

static void bitmap_block(struct wound_stage *s, struct csv_bdev *dev)
{
	zero(dev, group_of(s, s->file.ino) + 1);
}

static void root_block(struct wound_stage *s, struct csv_bdev *dev)
{
	zero(dev, s->sb.root_inode);
}

static void directory_block(struct wound_stage *s, struct csv_bdev *dev)
{
	zero(dev, s->dir.ino);
}

static void lease_block(struct wound_stage *s, struct csv_bdev *dev)
{
	zero(dev, s->lease);
}

static void orphan_block(struct wound_stage *s, struct csv_bdev *dev)
{
	zero(dev, CSV_ORPHAN_BLOCK(0));
}

/* A leaf of the file's tree; its root says where. */
static void leaf_block(struct wound_stage *s, struct csv_bdev *dev)
{
	const struct csv_disk_inode *d = (const void *)page;
	const struct csv_disk_tree_slot *slot = (const void *)(d->tree + sizeof(struct csv_disk_tree_head));
	csv_le64 child;

	wound_get(dev, s->file.ino, page);
	memcpy(&child, d->tree + csv_le16_get(slot->off), sizeof(child));
	zero(dev, csv_le64_get(child));
}

/* The root of the file's tree leads to a block that is no node. */
static void leaf_elsewhere(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_inode *d = (void *)page;
	const struct csv_disk_tree_slot *slot = (const void *)(d->tree + sizeof(struct csv_disk_tree_head));
	csv_le64 child = csv_le64_of(s->sb.blocks - 2);

	wound_get(dev, s->file.ino, page);
	memcpy(d->tree + csv_le16_get(slot->off), &child, sizeof(child));
	wound_put(dev, s->file.ino, page);
}

const struct wound wounds_of_blocks[] = {
	{ CSV_CHECK_SUPER_PRIMARY, super_primary, true, "super_primary", "" },
	{ CSV_CHECK_SUPER_COPY, super_copy, true, "super_copy", "" },
	{ CSV_CHECK_SLOT, slot_bad, true, "slot_bad", "" },
	{ CSV_CHECK_JOURNAL, journal_bad, true, "journal_bad", "" },
	{ CSV_CHECK_SLOT, slot_life, true, "slot_life", "" },
	{ CSV_CHECK_SLOT, slot_fenced_by, true, "slot_fenced_by", "" },
	{ CSV_CHECK_SLOT, slot_key, true, "slot_key", "" },
	{ CSV_CHECK_SUPER_PRIMARY, super_content, true, "super_content", "" },
	{ CSV_CHECK_SUPER_PRIMARY, wound_super_format, true, "super_format", "" },
	{ CSV_CHECK_SUPER_PRIMARY, super_feature, true, "super_feature", "" },
	{ CSV_CHECK_BLOCK_IDENTITY, chunk_header, false, "chunk_header", "" },
	{ CSV_CHECK_CROSSLINK, chunk_twice, false, "chunk_twice", "" },
	{ CSV_CHECK_SLOT, added_slot_and_group, false, "added_slot_and_group", "" },
	{ CSV_CHECK_BLOCK_IDENTITY, bitmap_block, true, "bitmap_block", "" },
	{ CSV_CHECK_BLOCK_IDENTITY, root_block, false, "root_block", "*" },
	{ CSV_CHECK_BLOCK_IDENTITY, directory_block, false, "directory_block", "/dir" },
	{ CSV_CHECK_BLOCK_IDENTITY, lease_block, false, "lease_block", "" },
	{ CSV_CHECK_BLOCK_IDENTITY, orphan_block, false, "orphan_block", "" },
	{ CSV_CHECK_BLOCK_IDENTITY, leaf_block, false, "leaf_block", "/file" },
	{ CSV_CHECK_META_OUTSIDE, leaf_elsewhere, false, "leaf_elsewhere", "" },
};
const size_t wounds_of_blocks_n = sizeof(wounds_of_blocks) / sizeof(wounds_of_blocks[0]);
