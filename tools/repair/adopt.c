/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Chunks that no group names, found by pointers.  From metadata that is believed, pointers lead to further metadata; if
 * that lies in no chunk, but a chunk's header before it says that the block is one of its own, and no extent of a file
 * lies there, then it is a chunk.  A guest can write such a header into its disk, but it cannot make an inode or a
 * directory point there.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/disk/geometry.h"
#include "tools/repair/tree.h"

struct adopt {
	struct rep *r;
	uint64_t *start; /* chunks that the check does not know */
	size_t n, room;
	uint8_t *page; /* of a pointer's target */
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

/* A chunk may begin at `start`, with block `bit` in use. */
static bool is_chunk(struct adopt *a, uint64_t start, unsigned bit)
{
	struct rep *r = a->r;
	uint32_t ag = chk_ag_of(&r->sb, start);

	if (!csv_geo_in_group(&r->sb, start, r->sb.mchunk_blocks) ||
	    start - csv_ag_first(&r->sb, ag) < csv_ag_own(csv_ag_len(&r->sb, ag)) ||
	    !rep_good(r, start, CSV_MAGIC_MCHUNK, a->m) || csv_le64_get(a->m->hdr.owner) != ag ||
	    !((csv_le64_get(a->m->used) >> bit) & 1))
		return false;
	for (unsigned i = 0; i < r->sb.mchunk_blocks; i++)
		if (chk_bits_test(&r->c->used, start + i))
			return false;
	return !known(a, start, r->sb.mchunk_blocks);
}

/* Something that is believed points to this block. */
static void offer(struct adopt *a, uint64_t block)
{
	struct rep *r = a->r;
	uint64_t first;

	if (r->err != CSV_OK || !csv_geo_in_group(&r->sb, block, 1) || known(a, block, 1) ||
	    !rep_good(r, block, 0, a->page))
		return;
	first = rep_ag_first_of(r, block);
	for (unsigned bit = 1; bit < r->sb.mchunk_blocks && block - bit > first; bit++) {
		if (!is_chunk(a, block - bit, bit))
			continue;
		if (!rep_good(r, first, CSV_MAGIC_AG, a->ag) || csv_le32_get(a->ag->mchunks) == CSV_AG_MCHUNKS_MAX)
			return;
		rep_group_add_chunk(r, a->ag, block - bit, csv_le64_get(a->m->used));
		rep_put(r, first, a->ag);
		push(a, block - bit);
		return;
	}
}

/* ---- pointers in a block ------------------------------------------------------------- */

static void pointers_of_area(struct adopt *a, const uint8_t *area)
{
	const struct csv_disk_tree_head *h = (const void *)area;
	const struct csv_disk_tree_slot *slot = (const void *)(h + 1);

	for (unsigned i = 0; i < csv_le16_get(h->count); i++) {
		const uint8_t *value = area + csv_le16_get(slot[i].off);
		csv_le64 p;

		if (csv_le16_get(h->level) == 0 &&
		    !rep_like_dirent(csv_le64_get(slot[i].key), value, csv_le16_get(slot[i].len)))
			continue;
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
	for (size_t i = 0; r->err == CSV_OK && i < a.n; i++) /* a.n grows on the way */
		look_at_chunk(&a, a.start[i], page);
	free(a.start);
	free(a.page);
	free(a.m);
	free(a.ag);
	free(page);
}
