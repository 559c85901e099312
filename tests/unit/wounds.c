/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <dirent.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "fs/meta/dir.h"
#include "fs/meta/lease.h"
#include "lib/base/env.h"
#include "wounds.h"

#define BLOCK CSV_BLOCK_SIZE

/* ---- what can be wrong ------------------------------------------------------------------- */

static uint8_t page[BLOCK] __attribute__((aligned(4096)));
static uint8_t page2[BLOCK] __attribute__((aligned(4096)));

static void set64(uint8_t *p, uint64_t value)
{
	csv_le64 v = csv_le64_of(value);

	memcpy(p, &v, sizeof(v));
}

static void set32(uint8_t *p, uint32_t value)
{
	csv_le32 v = csv_le32_of(value);

	memcpy(p, &v, sizeof(v));
}

static struct csv_disk_inode *inode(struct csv_bdev *dev, struct csv_iref ref)
{
	wound_get(dev, ref.ino, page);
	return (void *)page;
}

static uint64_t group_of(struct wound_stage *s, uint64_t block)
{
	return csv_ag_first(&s->sb, (uint32_t)((block - s->sb.ag_start) / s->sb.ag_blocks));
}

/* The chunk with `block` in it. */
static uint64_t chunk_of(struct wound_stage *s, struct csv_bdev *dev, uint64_t block)
{
	uint64_t first = group_of(s, block);
	struct csv_disk_ag *ag = (void *)page2;

	wound_get(dev, first, ag);
	for (uint32_t i = 0; i < csv_le32_get(ag->mchunks); i++) {
		uint64_t start = first + csv_le32_get(ag->mchunk[i].start);

		if (block >= start && block < start + s->sb.mchunk_blocks)
			return start;
	}
	fail_msg("block %llu is in no chunk", (unsigned long long)block);
	return 0;
}

/* Area of the first leaf under a root that has levels; leaves the leaf in `page`. */
static uint64_t first_leaf(struct csv_bdev *dev, struct csv_iref ref)
{
	struct csv_disk_inode *d = inode(dev, ref);
	const struct csv_disk_tree_head *h = (const void *)d->tree;
	const struct csv_disk_tree_slot *slot = (const void *)(h + 1);
	csv_le64 child;

	assert_int_equal(csv_le16_get(h->level), 1);
	memcpy(&child, d->tree + csv_le16_get(slot->off), sizeof(child));
	wound_get(dev, csv_le64_get(child), page);
	return csv_le64_get(child);
}

static struct csv_disk_tree_head *leaf_head(void)
{
	return (void *)(page + sizeof(struct csv_block_hdr));
}

static struct csv_disk_tree_slot *leaf_slot(unsigned i)
{
	return (struct csv_disk_tree_slot *)(void *)(leaf_head() + 1) + i;
}

/* Record i of a root that is a leaf; records lie at any address. */
static uint8_t *root_value(struct csv_disk_inode *d, unsigned i, struct csv_disk_tree_slot **slot)
{
	*slot = (struct csv_disk_tree_slot *)(void *)(d->tree + sizeof(struct csv_disk_tree_head)) + i;
	return d->tree + csv_le16_get((*slot)->off);
}

static void inode_checksum(struct wound_stage *s, struct csv_bdev *dev)
{
	wound_get(dev, s->other.ino, page);
	page[300] ^= 0x80;
	assert_int_equal(csv_bdev_write(dev, s->other.ino << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
}

static void inode_mode(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->other)->mode = csv_le32_of(0170000 | 0644);
	wound_put(dev, s->other.ino, page);
}

static void inode_place(struct wound_stage *s, struct csv_bdev *dev)
{
	wound_get(dev, s->other.ino, page);
	csv_block_seal(page, s->other.ino + 1);
	assert_int_equal(csv_bdev_write(dev, s->other.ino << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
}

static void inode_blocks(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->other)->blocks = csv_le64_of(77);
	wound_put(dev, s->other.ino, page);
}

static void inode_nlink(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->other)->nlink = csv_le32_of(2);
	wound_put(dev, s->other.ino, page);
}

static void dir_nlink(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->dir)->nlink = csv_le32_of(2);
	wound_put(dev, s->dir.ino, page);
}

static void dir_size(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->sub)->size = csv_le64_of(1);
	wound_put(dev, s->sub.ino, page);
}

static void dir_parent(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->sub)->parent = csv_le64_of(s->sb.root_inode);
	wound_put(dev, s->sub.ino, page);
}

static void flags(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->dir)->flags = csv_le32_of(CSV_INODE_SHARED);
	wound_put(dev, s->dir.ino, page);
}

static void symlink_short(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->link)->size = csv_le64_of(3);
	wound_put(dev, s->link.ino, page);
}

static void extent_far(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;
	uint8_t *e = root_value(inode(dev, s->other), 0, &slot);

	set64(e + offsetof(struct csv_disk_extent, phys), s->sb.blocks);
	wound_put(dev, s->other.ino, page);
}

static void extent_overlap(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;

	root_value(inode(dev, s->other), 1, &slot);
	slot->key = csv_le64_of(1); /* was 4; the first is 0 and 1 */
	wound_put(dev, s->other.ino, page);
}

static void extent_beyond(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;
	struct csv_disk_inode *d = inode(dev, s->other);
	uint8_t *e = root_value(d, 2, &slot);

	set32(e + offsetof(struct csv_disk_extent, flags), 0);
	d->size = csv_le64_of(9 * BLOCK); /* it has blocks 8 and 9 */
	wound_put(dev, s->other.ino, page);
}

/* Two extents share a block that has no count. */
static void uncounted(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;
	struct csv_disk_inode *d = inode(dev, s->other);
	uint8_t *first = root_value(d, 0, &slot), *second = root_value(d, 1, &slot);

	set32(first + offsetof(struct csv_disk_extent, len), 1);
	set32(first + offsetof(struct csv_disk_extent, flags), CSV_EXTENT_SHARED);
	memcpy(second, first, sizeof(struct csv_disk_extent));
	wound_put(dev, s->other.ino, page);
}

static void crosslink(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;
	uint8_t *e = root_value(inode(dev, s->other), 0, &slot), *f;
	const size_t phys = offsetof(struct csv_disk_extent, phys);

	f = root_value((void *)page, 1, &slot);
	memcpy(f + phys, e + phys, sizeof(csv_le64));
	wound_put(dev, s->other.ino, page);
}

static void tree_order(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t block = first_leaf(dev, s->file);

	leaf_slot(1)->key = csv_le64_of(csv_le64_get(leaf_slot(2)->key) + 1);
	wound_put(dev, block, page);
}

static void tree_level(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t block = first_leaf(dev, s->file);
	struct csv_block_hdr *h = (void *)page;
	csv_le64 child;

	/* One level too high, all its values of the size of a block number. */
	h->level = csv_le16_of(1);
	leaf_head()->level = csv_le16_of(1);
	leaf_head()->count = csv_le16_of(1);
	leaf_slot(0)->len = csv_le16_of(8);
	leaf_head()->free_end = csv_le16_of((uint16_t)(CSV_TREE_NODE_AREA - 8));
	leaf_head()->garbage = csv_le16_of(0);
	leaf_slot(0)->off = csv_le16_of((uint16_t)(CSV_TREE_NODE_AREA - 8));
	child = csv_le64_of(s->file.ino);
	memcpy(page + BLOCK - 8, &child, 8);
	wound_put(dev, block, page);
}

static void tree_bounds(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t block = first_leaf(dev, s->file);
	unsigned last = csv_le16_get(leaf_head()->count) - 1u;

	leaf_slot(last)->key = csv_le64_of(1ull << 40);
	wound_put(dev, block, page);
}

static void tree_owner(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t block = first_leaf(dev, s->file);

	((struct csv_block_hdr *)(void *)page)->owner = csv_le64_of(s->other.ino);
	wound_put(dev, block, page);
}

/* First bitmap of the group of `file` that is in use; leaves it in page. */
static uint64_t mixed_bitmap(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t first = group_of(s, s->file.ino);

	wound_get(dev, first + 1, page);
	return first + 1;
}

static void lost(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t block = mixed_bitmap(s, dev), first = block - 1;
	struct csv_disk_bitmap *b = (void *)page;
	struct csv_disk_ag *ag = (void *)page2;
	unsigned i = 1000;

	while (b->bits[i / 8] >> (i % 8) & 1)
		i--;
	b->bits[i / 8] |= (uint8_t)(1u << (i % 8));
	wound_put(dev, block, page);
	wound_get(dev, first, page2);
	ag->free[0] = csv_le16_of((uint16_t)(csv_le16_get(ag->free[0]) - 1));
	ag->free_total = csv_le64_of(csv_le64_get(ag->free_total) - 1);
	wound_put(dev, first, page2);
}

static void wrongly_free(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t block = mixed_bitmap(s, dev), first = block - 1;
	struct csv_disk_bitmap *b = (void *)page;
	struct csv_disk_ag *ag = (void *)page2;
	unsigned i = (unsigned)(s->file.ino - first);

	b->bits[i / 8] &= (uint8_t)(~(1u << (i % 8)));
	wound_put(dev, block, page);
	wound_get(dev, first, page2);
	ag->free[0] = csv_le16_of((uint16_t)(csv_le16_get(ag->free[0]) + 1));
	ag->free_total = csv_le64_of(csv_le64_get(ag->free_total) + 1);
	wound_put(dev, first, page2);
}

static void free_count(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t first = group_of(s, s->file.ino);
	struct csv_disk_ag *ag = (void *)page2;

	wound_get(dev, first, page2);
	ag->free[0] = csv_le16_of((uint16_t)(csv_le16_get(ag->free[0]) - 1));
	ag->free_total = csv_le64_of(csv_le64_get(ag->free_total) - 1);
	wound_put(dev, first, page2);
}

static void bitmap_tail(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t block = mixed_bitmap(s, dev);

	((struct csv_disk_bitmap *)(void *)page)->bits[CSV_BITS_PER_BLOCK / 8 - 1] = 0;
	wound_put(dev, block, page);
}

static void meta_free(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t chunk = chunk_of(s, dev, s->lease), first = group_of(s, s->lease);
	struct csv_disk_mchunk *m = (void *)page;
	struct csv_disk_ag *ag = (void *)page2;

	wound_get(dev, chunk, page);
	m->used = csv_le64_of(csv_le64_get(m->used) & ~(1ull << (s->lease - chunk)));
	wound_put(dev, chunk, page);
	wound_get(dev, first, page2);
	for (uint32_t i = 0; i < csv_le32_get(ag->mchunks); i++)
		if (first + csv_le32_get(ag->mchunk[i].start) == chunk)
			ag->mchunk[i].free = csv_le16_of((uint16_t)(csv_le16_get(ag->mchunk[i].free) + 1));
	wound_put(dev, first, page2);
}

static void chunk_count(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t first = group_of(s, s->file.ino);
	struct csv_disk_ag *ag = (void *)page2;

	wound_get(dev, first, page2);
	ag->mchunk[0].free = csv_le16_of((uint16_t)(csv_le16_get(ag->mchunk[0].free) ^ 1));
	wound_put(dev, first, page2);
}

/* The image forgets its lease. */
static void meta_lost(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_inode *d = inode(dev, s->image);

	d->lease = csv_le64_of(0);
	d->flags = csv_le32_of(0);
	wound_put(dev, s->image.ino, page);
}

static void lease_missing(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->image)->lease = csv_le64_of(0);
	wound_put(dev, s->image.ino, page);
}

static void lease_unexpected(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->image)->flags = csv_le32_of(0);
	wound_put(dev, s->image.ino, page);
}

static void lease_gen(struct wound_stage *s, struct csv_bdev *dev)
{
	wound_get(dev, s->lease, page);
	((struct csv_disk_lease *)(void *)page)->gen = csv_le32_of(s->image.gen + 1);
	wound_put(dev, s->lease, page);
}

static void lease_holder(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_lease *l = (void *)page;

	wound_get(dev, s->lease, page);
	l->mode = csv_le32_of(CSV_LEASE_EXCLUSIVE);
	l->epoch = csv_le64_of(4);
	l->slot = csv_le32_of(1);
	l->incarnation = csv_le32_of(1000000);
	wound_put(dev, s->lease, page);
}

static void orphan_linked(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_orphans *o = (void *)page;

	wound_get(dev, CSV_ORPHAN_BLOCK(1), page);
	o->count = csv_le32_of(1);
	o->entry[0].inode = csv_le64_of(s->other.ino);
	o->entry[0].gen = csv_le32_of(s->other.gen);
	wound_put(dev, CSV_ORPHAN_BLOCK(1), page);
}

static void orphan_lost(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_orphans *o = (void *)page;

	wound_get(dev, CSV_ORPHAN_BLOCK(0), page);
	assert_int_equal(csv_le32_get(o->count), 1);
	o->count = csv_le32_of(0);
	wound_put(dev, CSV_ORPHAN_BLOCK(0), page);
}

#define ENTRY(field) offsetof(struct csv_disk_dirent, field)
/* The root directory's record of `name`: in `page`, to be put at the root. */
static uint8_t *entry(struct wound_stage *s, struct csv_bdev *dev, const char *name, struct csv_disk_tree_slot **slot)
{
	struct csv_disk_inode *d = inode(dev, (struct csv_iref){ s->sb.root_inode, 0 });
	const struct csv_disk_tree_head *h = (const void *)d->tree;

	for (unsigned i = 0; i < csv_le16_get(h->count); i++) {
		uint8_t *e = root_value(d, i, slot);

		if (e[ENTRY(namelen)] == strlen(name) && !memcmp(e + ENTRY(name), name, strlen(name)))
			return e;
	}
	fail_msg("no entry %s", name);
	return NULL;
}

static void dirent_inode(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;

	set64(entry(s, dev, "other", &slot) + ENTRY(inode), s->lease);
	wound_put(dev, s->sb.root_inode, page);
}

static void dirent_gen(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;

	set32(entry(s, dev, "other", &slot) + ENTRY(gen), s->other.gen + 1);
	wound_put(dev, s->sb.root_inode, page);
}

static void dirent_type(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;

	entry(s, dev, "other", &slot)[ENTRY(type)] = DT_DIR;
	wound_put(dev, s->sb.root_inode, page);
}

static void dirent_hash(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;

	entry(s, dev, "other", &slot)[ENTRY(name)] = 'O';
	wound_put(dev, s->sb.root_inode, page);
}

static void dirent_bad(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;

	entry(s, dev, "other", &slot)[ENTRY(name) + 1] = '/';
	wound_put(dev, s->sb.root_inode, page);
}

/* The same name once more, under the next key. */
static void dirent_twice(struct wound_stage *s, struct csv_bdev *dev)
{
	static struct vol v;
	struct csv_dirent e;
	struct csv_buf *root;
	struct csv_txn *txn;

	memset(&v, 0, sizeof(v));
	assert_int_equal(csv_fs_open(&v.fs, dev, csv_env_system(), false, 0, s->v.incarnation, NULL), CSV_OK);
	v.ctx.fs = &v.fs;
	vol_hold_all(&v);
	assert_int_equal(csv_txn_begin(&v.fs, 0, &txn), CSV_OK);
	assert_int_equal(csv_dir_get(&v.fs, vol_root(&v), &root), CSV_OK);
	assert_int_equal(csv_dir_find(&v.fs, root, "other", &e), CSV_OK);
	e.key++;
	assert_int_equal(csv_dir_insert(txn, &v.ctx, root, &e), CSV_OK);
	csv_buf_put(&v.fs, root);
	csv_txn_end(txn);
	assert_int_equal(csv_fs_close(&v.fs), CSV_OK);
}

static void dir_twice(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_tree_slot *slot;
	uint8_t *e = entry(s, dev, "other", &slot);

	set64(e + ENTRY(inode), s->sub.ino);
	set32(e + ENTRY(gen), s->sub.gen);
	e[ENTRY(type)] = DT_DIR;
	wound_put(dev, s->sb.root_inode, page);
}

static void group_header(struct wound_stage *s, struct csv_bdev *dev)
{
	memset(page, 0, BLOCK);
	assert_int_equal(csv_bdev_write(dev, group_of(s, s->file.ino) << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
}

/* A free block of a chunk, which is left in `page`. */
static uint64_t free_block(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_ag *ag = (void *)page2;
	struct csv_disk_mchunk *m = (void *)page;

	for (uint32_t n = 0; n < s->sb.ag_count; n++) {
		wound_get(dev, csv_ag_first(&s->sb, n), ag);
		for (uint32_t i = 0; i < csv_le32_get(ag->mchunks); i++) {
			uint64_t chunk = csv_ag_first(&s->sb, n) + csv_le32_get(ag->mchunk[i].start), b = 1;

			if (!csv_le16_get(ag->mchunk[i].free))
				continue;
			wound_get(dev, chunk, page);
			while (csv_le64_get(m->used) >> b & 1)
				b++;
			wound_get(dev, chunk + b, page);
			return chunk + b;
		}
	}
	fail_msg("no free metadata block");
	return 0;
}

static void tombstone(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t block = free_block(s, dev);

	memset(page, 0, BLOCK);
	assert_int_equal(csv_bdev_write(dev, block << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
}

static void tombstone_owner(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t block = free_block(s, dev);
	struct csv_block_hdr *h = (void *)page;

	assert_true(s->sb.ag_count > 1);
	h->owner = csv_le64_of((csv_le64_get(h->owner) + 1) % s->sb.ag_count);
	wound_put(dev, block, page);
}

static void time_of_inode(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->other)->mtime.nsec = csv_le32_of(1000000000u);
	wound_put(dev, s->other.ino, page);
}

static struct csv_disk_lease *lease(struct wound_stage *s, struct csv_bdev *dev)
{
	wound_get(dev, s->lease, page);
	return (void *)page;
}

static void time_of_lease(struct wound_stage *s, struct csv_bdev *dev)
{
	lease(s, dev)->ctime.nsec = csv_le32_of(UINT32_MAX);
	wound_put(dev, s->lease, page);
}

static void lease_run(struct wound_stage *s, struct csv_bdev *dev)
{
	lease(s, dev)->run = csv_le32_of(2);
	wound_put(dev, s->lease, page);
}

static void parent_of_file(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->other)->parent = csv_le64_of(s->sb.root_inode);
	wound_put(dev, s->other.ino, page);
}

static void device_of_file(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->other)->rdev_minor = csv_le32_of(3);
	wound_put(dev, s->other.ino, page);
}

static void shared_alone(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->other)->flags = csv_le32_of(CSV_INODE_SHARED);
	wound_put(dev, s->other.ino, page);
}

static void writer_slot(struct wound_stage *s, struct csv_bdev *dev)
{
	inode(dev, s->other)->hdr.slot = csv_le16_of((uint16_t)s->sb.slots);
	wound_put(dev, s->other.ino, page);
}

static void writer_life(struct wound_stage *s, struct csv_bdev *dev)
{
	uint64_t block = mixed_bitmap(s, dev);

	((struct csv_block_hdr *)(void *)page)->incarnation = csv_le32_of(s->v.incarnation + 1);
	wound_put(dev, block, page);
}

static void orphan_twice(struct wound_stage *s, struct csv_bdev *dev)
{
	struct csv_disk_orphans *o = (void *)page;

	wound_get(dev, CSV_ORPHAN_BLOCK(1), page);
	o->count = csv_le32_of(1);
	o->entry[0].inode = csv_le64_of(s->orphan.ino);
	o->entry[0].gen = csv_le32_of(s->orphan.gen);
	wound_put(dev, CSV_ORPHAN_BLOCK(1), page);
}

static const struct wound wounds[] = {
	{ CSV_CHECK_BLOCK_WRITER, writer_slot, true, "writer_slot", "" },
	{ CSV_CHECK_BLOCK_WRITER, writer_life, true, "writer_life", "" },
	{ CSV_CHECK_BLOCK_CHECKSUM, inode_checksum, false, "inode_checksum", "/other" },
	{ CSV_CHECK_BLOCK_DAMAGED, inode_mode, false, "inode_mode", "/other" },
	{ CSV_CHECK_BLOCK_IDENTITY, inode_place, false, "inode_place", "/other" },
	{ CSV_CHECK_BLOCK_IDENTITY, group_header, false, "group_header", "" },
	{ CSV_CHECK_INODE_BLOCKS, inode_blocks, true, "inode_blocks", "" },
	{ CSV_CHECK_INODE_NLINK, inode_nlink, true, "inode_nlink", "" },
	{ CSV_CHECK_INODE_NLINK, dir_nlink, true, "dir_nlink", "" },
	{ CSV_CHECK_INODE_SIZE, dir_size, true, "dir_size", "" },
	{ CSV_CHECK_INODE_PARENT, dir_parent, true, "dir_parent", "" },
	{ CSV_CHECK_INODE_FLAGS, flags, true, "flags", "" },
	{ CSV_CHECK_INODE_FLAGS, shared_alone, true, "shared_alone", "" },
	{ CSV_CHECK_INODE_FIELD, parent_of_file, true, "parent_of_file", "" },
	{ CSV_CHECK_INODE_FIELD, device_of_file, true, "device_of_file", "" },
	{ CSV_CHECK_INODE_TIME, time_of_inode, true, "time_of_inode", "/other" },
	{ CSV_CHECK_INODE_TIME, time_of_lease, true, "time_of_lease", "" },
	{ CSV_CHECK_SYMLINK, symlink_short, true, "symlink_short", "" },
	{ CSV_CHECK_EXTENT_BAD, extent_far, true, "extent_far", "/other" },
	{ CSV_CHECK_EXTENT_OVERLAP, extent_overlap, true, "extent_overlap", "/other" },
	{ CSV_CHECK_EXTENT_BEYOND, extent_beyond, true, "extent_beyond", "/other" },
	{ CSV_CHECK_SHARED_COUNT, uncounted, false, "uncounted", "/other" },
	{ CSV_CHECK_CROSSLINK, crosslink, false, "crosslink", "/other" },
	{ CSV_CHECK_BLOCK_DAMAGED, tree_order, false, "tree_order", "/file" },
	{ CSV_CHECK_TREE_LEVEL, tree_level, false, "tree_level", "/file" },
	{ CSV_CHECK_TREE_BOUNDS, tree_bounds, false, "tree_bounds", "/file" },
	{ CSV_CHECK_BLOCK_OWNER, tree_owner, true, "tree_owner", "" },
	{ CSV_CHECK_LOST, lost, true, "lost", "" },
	{ CSV_CHECK_WRONGLY_FREE, wrongly_free, true, "wrongly_free", "" },
	{ CSV_CHECK_AG_FREE, free_count, true, "free_count", "" },
	{ CSV_CHECK_BITMAP_TAIL, bitmap_tail, true, "bitmap_tail", "" },
	{ CSV_CHECK_META_FREE, meta_free, false, "meta_free", "" },
	{ CSV_CHECK_AG_CHUNK_FREE, chunk_count, true, "chunk_count", "" },
	{ CSV_CHECK_META_LOST, meta_lost, true, "meta_lost", "/disk.vhdx" },
	{ CSV_CHECK_META_NOT_FREE, tombstone, true, "tombstone", "" },
	{ CSV_CHECK_BLOCK_OWNER, tombstone_owner, true, "tombstone_owner", "" },
	{ CSV_CHECK_LEASE_MISSING, lease_missing, false, "lease_missing", "" },
	{ CSV_CHECK_LEASE_UNEXPECTED, lease_unexpected, true, "lease_unexpected", "" },
	{ CSV_CHECK_LEASE_GEN, lease_gen, true, "lease_gen", "" },
	{ CSV_CHECK_LEASE_HOLDER, lease_holder, true, "lease_holder", "" },
	{ CSV_CHECK_LEASE_FIELD, lease_run, true, "lease_run", "" },
	{ CSV_CHECK_ORPHAN_LINKED, orphan_linked, true, "orphan_linked", "" },
	{ CSV_CHECK_ORPHAN_TWICE, orphan_twice, true, "orphan_twice", "" },
	{ CSV_CHECK_INODE_UNREACHABLE, orphan_lost, true, "orphan_lost", "" },
	{ CSV_CHECK_DIRENT_NO_INODE, dirent_inode, false, "dirent_inode", "/other" },
	{ CSV_CHECK_DIRENT_GEN, dirent_gen, false, "dirent_gen", "" },
	{ CSV_CHECK_DIRENT_TYPE, dirent_type, true, "dirent_type", "" },
	{ CSV_CHECK_DIRENT_HASH, dirent_hash, true, "dirent_hash", "/other /Other" },
	{ CSV_CHECK_DIRENT_BAD, dirent_bad, true, "dirent_bad", "/other" },
	{ CSV_CHECK_DIRENT_TWICE, dirent_twice, false, "dirent_twice", "" },
	{ CSV_CHECK_DIR_TWICE, dir_twice, false, "dir_twice", "/other" },
};
size_t wound_count(void)
{
	return wounds_of_blocks_n + sizeof(wounds) / sizeof(wounds[0]);
}

const struct wound *wound_at(size_t i)
{
	return i < wounds_of_blocks_n ? &wounds_of_blocks[i] : &wounds[i - wounds_of_blocks_n];
}
