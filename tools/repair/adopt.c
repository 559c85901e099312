/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Chunks that no group names, found by pointers.  From metadata that is believed, pointers lead to further metadata; if
 * that lies in no chunk, but a chunk's header before it says that the block is one of its own, and no extent of a file
 * lies there, then it is a chunk.  A guest can write such a header into its disk, but it cannot make an inode or a
 * directory point there.
 *
 * If a group's header is lost, the directories that point into it may be lost too.  So the rest of such a group is
 * searched, in ascending order, wherever no file has its data.  A block counts only if it has the volume's UUID, which
 * no guest is shown, and its own address.  No name leads to what is found in this way, so it ends in lost+found.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/disk/geometry.h"
#include "tools/repair/tree.h"

#define SEARCH_BLOCKS 256u /* of one read */

struct adopt {
	struct rep *r;
	uint64_t *start; /* chunks that the check does not know */
	size_t n, room;
	size_t followed; /* the pointers in so many of them have been followed */
	bool claims;	 /* the extents of their files are noted as used */
	uint8_t *page;	 /* of a pointer's target */
	struct csv_disk_mchunk *m;
	struct csv_disk_ag *ag;
};

static bool over(const struct adopt *a, uint64_t start, uint64_t block, uint64_t len)
{
	return start < block + len && block < start + a->r->sb.mchunk_blocks;
}

/* Whether [block, block + len) touches a chunk that is known. */
static bool known(const struct adopt *a, uint64_t block, uint64_t len)
{
	unsigned bit;

	for (uint64_t b = block; b < block + len; b++)
		if (chk_chunks_find(&a->r->c->chunks, b, &bit))
			return true;
	for (size_t i = 0; i < a->n; i++)
		if (over(a, a->start[i], block, len))
			return true;
	return false;
}

static void push(struct adopt *a, uint64_t start)
{
	if (rep_grow(a->r, a->start, a->n, a->room))
		a->start[a->n++] = start;
}

/* Neither a file nor another chunk is known to lie where a chunk at `start` would. */
static bool has_room(struct adopt *a, uint64_t start)
{
	struct rep *r = a->r;

	if (!csv_geo_in_group(&r->sb, start, r->sb.mchunk_blocks) || !csv_geo_fits(&r->sb, start, CSV_MAGIC_MCHUNK))
		return false;
	for (unsigned i = 0; i < r->sb.mchunk_blocks; i++)
		if (chk_bits_test(&r->c->used, start + i))
			return false;
	return !known(a, start, r->sb.mchunk_blocks);
}

static void add_chunk(struct adopt *a, uint64_t start, uint64_t used)
{
	struct rep *r = a->r;
	uint64_t first = rep_ag_first_of(r, start);

	if (!rep_good(r, first, CSV_MAGIC_AG, a->ag) || csv_le32_get(a->ag->mchunks) == CSV_AG_MCHUNKS_MAX)
		return;
	rep_group_add_chunk(r, a->ag, start, used);
	rep_put(r, first, a->ag);
	push(a, start);
}

/* Something that is believed points to this block. */
static void offer(struct adopt *a, uint64_t block)
{
	struct rep *r = a->r;

	if (r->err != CSV_OK || !csv_geo_in_group(&r->sb, block, 1) || known(a, block, 1) ||
	    !rep_good(r, block, 0, a->page))
		return;
	for (unsigned bit = 1; bit < r->sb.mchunk_blocks && block - bit > rep_ag_first_of(r, block); bit++) {
		if (rep_good(r, block - bit, CSV_MAGIC_MCHUNK, a->m) &&
		    csv_le64_get(a->m->hdr.owner) == chk_ag_of(&r->sb, block) && csv_le64_get(a->m->used) >> bit & 1 &&
		    has_room(a, block - bit)) {
			add_chunk(a, block - bit, csv_le64_get(a->m->used));
			return;
		}
	}
}

/* Every block of a chunk has a header, so the last valid one shows where the chunk began.  A later round mends it. */
static void add_headless(struct adopt *a, uint64_t block)
{
	struct rep *r = a->r;
	uint64_t size = r->sb.mchunk_blocks, last = block;

	for (uint64_t b = block + 1; b < block + size - 1 && csv_geo_in_group(&r->sb, block, b - block + 1); b++) {
		if (!rep_good(r, b, 0, a->page))
			continue;
		if (csv_le32_get(chk_hdr(a->page)->magic) == CSV_MAGIC_MCHUNK)
			break;
		last = b;
	}
	for (uint64_t start = last + 1 - size; start < block; start++) {
		if (has_room(a, start)) {
			add_chunk(a, start, rep_chunk_full(r));
			return;
		}
	}
}

/* ---- pointers in a block ------------------------------------------------------------- */

static void claim_extent(struct adopt *a, const uint8_t *value, unsigned len)
{
	struct csv_disk_extent e;
	uint64_t dup;

	if (!a->claims || len != sizeof(e))
		return;
	memcpy(&e, value, sizeof(e));
	if (chk_is_data(&a->r->sb, csv_le64_get(e.phys), csv_le32_get(e.len)))
		rep_ok(a->r, chk_bits_set(&a->r->c->used, csv_le64_get(e.phys), csv_le32_get(e.len), &dup));
}

static void pointers_of_area(struct adopt *a, const uint8_t *area)
{
	const struct csv_disk_tree_head *h = (const void *)area;
	const struct csv_disk_tree_slot *slot = (const void *)(h + 1);

	for (unsigned i = 0; i < csv_le16_get(h->count); i++) {
		const uint8_t *value = area + csv_le16_get(slot[i].off);
		csv_le64 p;

		if (csv_le16_get(h->level) == 0 &&
		    !rep_like_dirent(csv_le64_get(slot[i].key), value, csv_le16_get(slot[i].len))) {
			claim_extent(a, value, csv_le16_get(slot[i].len));
			continue;
		}
		memcpy(&p, value, sizeof(p));
		offer(a, csv_le64_get(p));
	}
}

static void pointers_of(struct adopt *a, const uint8_t *page)
{
	const struct csv_disk_inode *d = (const void *)page;
	const struct csv_disk_orphans *o = (const void *)page;

	switch (csv_le32_get(chk_hdr(page)->magic)) {
	case CSV_MAGIC_INODE:
		offer(a, csv_le64_get(d->lease));
		offer(a, csv_le64_get(d->parent));
		pointers_of_area(a, d->tree);
		if (csv_le16_get(((const struct csv_disk_tree_head *)(const void *)d->xtree)->level))
			pointers_of_area(a, d->xtree);
		break;
	case CSV_MAGIC_TREE:
		if (csv_le16_get(chk_hdr(page)->level) != CSV_LEVEL_XATTR) /* values are the user's */
			pointers_of_area(a, page + sizeof(struct csv_block_hdr));
		break;
	case CSV_MAGIC_ORPHAN:
		offer(a, csv_le64_get(o->next));
		for (uint32_t i = 0; i < csv_le32_get(o->count); i++)
			offer(a, csv_le64_get(o->entry[i].inode));
		break;
	default:
		break;
	}
}

static void look_at(struct adopt *a, uint64_t block, uint8_t *page)
{
	if (rep_good(a->r, block, 0, page))
		pointers_of(a, page);
}

static void look_at_chunk(struct adopt *a, uint64_t start, uint8_t *page)
{
	for (unsigned i = 1; i < a->r->sb.mchunk_blocks && a->r->err == CSV_OK; i++)
		look_at(a, start + i, page);
}

static void follow(struct adopt *a, uint8_t *page)
{
	while (a->r->err == CSV_OK && a->followed < a->n) /* a->n grows on the way */
		look_at_chunk(a, a->start[a->followed++], page);
}

/* ---- groups whose headers were lost ------------------------------------------------- */

static void search_group(struct adopt *a, uint32_t ag, uint8_t *pages, uint8_t *page)
{
	struct rep *r = a->r;
	uint64_t end = csv_ag_first(&r->sb, ag) + csv_ag_len(&r->sb, ag), read = 0, read_end = 0;

	for (uint64_t b = csv_ag_first(&r->sb, ag); b < end && r->err == CSV_OK; b++) {
		const uint8_t *found;

		if (chk_bits_test(&r->c->used, b))
			continue;
		if (b >= read_end) {
			read = b;
			read_end = end - b < SEARCH_BLOCKS ? end : b + SEARCH_BLOCKS;
			if (!rep_ok(r, csv_bdev_read(r->over, b << CSV_BLOCK_SHIFT, pages,
						     (read_end - b) << CSV_BLOCK_SHIFT)))
				return;
		}
		found = pages + (b - read) * CSV_BLOCK_SIZE;
		if (!rep_is_object(found) || !rep_verify(r, b, 0, found))
			continue;
		offer(a, b);
		if (!known(a, b, 1))
			add_headless(a, b);
		follow(a, page);
	}
}

static void search_groups(struct adopt *a, uint8_t *page)
{
	struct rep *r = a->r;
	uint8_t *pages = aligned_alloc(CSV_BLOCK_SIZE, (size_t)SEARCH_BLOCKS * CSV_BLOCK_SIZE);

	rep_ok(r, pages ? CSV_OK : CSV_NOMEM);
	a->claims = true;
	a->followed = 0;
	follow(a, page);
	for (uint32_t ag = 0; r->err == CSV_OK && ag < r->sb.ag_count; ag++)
		if (r->c->ag_bad[ag])
			search_group(a, ag, pages, page);
	free(pages);
}

/* Chunks of groups whose headers were lost and have come back. */
static void push_group(struct adopt *a, uint32_t ag)
{
	uint64_t first = csv_ag_first(&a->r->sb, ag);

	if (!rep_good(a->r, first, CSV_MAGIC_AG, a->ag))
		return;
	for (uint32_t i = 0; i < csv_le32_get(a->ag->mchunks); i++)
		push(a, first + csv_le32_get(a->ag->mchunk[i].start));
}

void rep_adopt(struct rep *r)
{
	struct adopt a = { .r = r, .page = rep_page(r), .m = rep_page(r), .ag = rep_page(r) };
	uint8_t *page = rep_page(r);
	struct chk_walk w = { 0 };

	for (uint32_t ag = 0; r->err == CSV_OK && ag < r->sb.ag_count; ag++)
		if (r->c->ag_bad[ag])
			push_group(&a, ag);
	if (r->err == CSV_OK)
		offer(&a, r->sb.root_inode);
	for (uint32_t n = 0; r->err == CSV_OK && n < r->sb.slots; n++)
		look_at(&a, CSV_ORPHAN_BLOCK(n), page);
	while (r->err == CSV_OK && chk_chunks_next(&r->c->chunks, &w))
		look_at_chunk(&a, w.block, page);
	follow(&a, page);
	if (memchr(r->c->ag_bad, 1, r->sb.ag_count))
		search_groups(&a, page);
	free(a.start);
	free(a.page);
	free(a.m);
	free(a.ag);
	free(page);
}
