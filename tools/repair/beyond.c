/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Extents, directory entries and inner nodes all begin with a block number.  Other records are read in the same way.
 * If one of them looks like a block number, the volume only becomes larger than it was.
 */
#include "tools/repair/beyond.h"

#include <stdlib.h>
#include <string.h>

#include "fs/disk/buf.h"
#include "fs/disk/geometry.h"
#include "fs/disk/super.h"

struct walk {
	struct csv_bdev *dev;
	const struct csv_super *sb;
	bool found;
};

static bool is_valid(const struct walk *w, uint64_t block, uint32_t magic, const void *page)
{
	return csv_block_verify(page, w->sb->uuid, block, magic, NULL) == CSV_OK;
}

static void note_pointer(struct walk *w, const void *where)
{
	csv_le64 block;

	memcpy(&block, where, sizeof(block));
	w->found |= csv_le64_get(block) >= csv_ag_first(w->sb, w->sb->ag_count) &&
		    csv_le64_get(block) < csv_bdev_size(w->dev) >> CSV_BLOCK_SHIFT;
}

/* The block's verifier cannot be used, because it refuses the very pointers that are looked for. */
static void walk_area(struct walk *w, const uint8_t *area, size_t size)
{
	const struct csv_disk_tree_head *head = (const void *)area;
	const struct csv_disk_tree_slot *slot = (const void *)(head + 1);

	for (size_t i = 0; i < csv_le16_get(head->count) && i < (size - sizeof(*head)) / sizeof(*slot); i++)
		if (csv_le16_get(slot[i].len) >= sizeof(csv_le64) &&
		    csv_le16_get(slot[i].off) + sizeof(csv_le64) <= size)
			note_pointer(w, area + csv_le16_get(slot[i].off));
}

static enum csv_err walk_chunk(struct walk *w, uint64_t start, uint8_t *pages)
{
	enum csv_err err =
	    csv_bdev_read(w->dev, start << CSV_BLOCK_SHIFT, pages, (size_t)w->sb->mchunk_blocks << CSV_BLOCK_SHIFT);

	for (uint32_t i = 1; !err && i < w->sb->mchunk_blocks; i++) {
		const struct csv_disk_inode *d = (const void *)(pages + (size_t)i * CSV_BLOCK_SIZE);

		if (is_valid(w, start + i, CSV_MAGIC_INODE, d))
			walk_area(w, d->tree, CSV_INODE_TREE_SIZE);
		else if (is_valid(w, start + i, CSV_MAGIC_TREE, d) && !(csv_le16_get(d->hdr.level) & CSV_LEVEL_XATTR))
			walk_area(w, (const uint8_t *)d + sizeof(d->hdr), CSV_TREE_NODE_AREA);
	}
	return err;
}

enum csv_err csv_points_beyond(struct csv_bdev *dev, const struct csv_super *sb, bool *yes)
{
	struct csv_disk_ag *d = aligned_alloc(CSV_BLOCK_SIZE, (size_t)(1 + sb->mchunk_blocks) * CSV_BLOCK_SIZE);
	struct walk w = { .dev = dev, .sb = sb };
	enum csv_err err = d ? CSV_OK : CSV_NOMEM;

	for (uint32_t ag = 0; ag < sb->ag_count && !err && !w.found; ag++) {
		uint64_t first = csv_ag_first(sb, ag);

		err = csv_bdev_read(dev, first << CSV_BLOCK_SHIFT, d, CSV_BLOCK_SIZE);
		if (err || !is_valid(&w, first, CSV_MAGIC_AG, d) || csv_verifier_of(CSV_MAGIC_AG)(sb, d, NULL))
			continue;
		for (uint32_t i = 0; i < csv_le32_get(d->mchunks) && !err; i++)
			err = walk_chunk(&w, first + csv_le32_get(d->mchunk[i].start), (uint8_t *)(d + 1));
	}
	free(d);
	*yes = w.found;
	return err;
}
