/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Metadata blocks and data blocks, taken and given back by what the check of this round has seen: free is what nobody
 * owns.  Counts and bitmaps follow in a later round (space.c).
 */
#include <stdlib.h>
#include <string.h>

#include "fs/disk/geometry.h"
#include "tools/repair/repair_int.h"

/* ---- data -------------------------------------------------------------------------- */

struct run {
	uint64_t start, len;
};

/* The first run of free blocks in a stretch that is long enough, else the longest, if it is longer than *best. */
static void search_stretch(struct rep *r, uint32_t ag, uint32_t i, uint64_t want, struct run *best)
{
	const uint8_t *bits = chk_bits_leaf(&r->c->used, ag, i);
	uint64_t first = csv_ag_first(&r->sb, ag) + (uint64_t)i * CSV_BITS_PER_BLOCK;
	uint64_t rest = csv_ag_len(&r->sb, ag) - (uint64_t)i * CSV_BITS_PER_BLOCK, from = 0;
	uint64_t len = rest < CSV_BITS_PER_BLOCK ? rest : CSV_BITS_PER_BLOCK;

	if (chk_leaf_all(bits))
		return;
	for (uint64_t b = 0; b <= len && best->len < want; b++) {
		if (b < len && !chk_bit(bits, b))
			continue;
		if (b - from > best->len)
			*best = (struct run){ first + from, b - from < want ? b - from : want };
		from = b + 1;
	}
}

uint64_t rep_take_data(struct rep *r, uint64_t want, uint64_t *len)
{
	struct run best = { 0 };
	uint64_t dup;

	*len = 0;
	/* What damage hides may be anywhere. */
	if (r->c->hidden_blocks)
		return 0;
	for (uint32_t ag = 0; ag < r->sb.ag_count && best.len < want; ag++)
		for (uint32_t i = 0; i < csv_ag_bitmaps(csv_ag_len(&r->sb, ag)) && best.len < want; i++)
			search_stretch(r, ag, i, want, &best);
	if (best.len == 0 || !rep_ok(r, chk_bits_set(&r->c->used, best.start, best.len, &dup)))
		return 0;
	*len = best.len;
	return best.start;
}

/* ---- metadata ------------------------------------------------------------------------ */

bool rep_set_used(struct rep *r, uint64_t start, uint64_t set, uint64_t clear)
{
	struct csv_disk_mchunk *m = rep_page(r);
	bool good = m && rep_good(r, start, CSV_MAGIC_MCHUNK, m);

	if (good) {
		m->used = csv_le64_of((csv_le64_get(m->used) | set) & ~clear);
		rep_put(r, start, m);
	}
	free(m);
	return good;
}

/* A free block of the chunk that `start` begins; 0: none. */
static uint64_t take_of(struct rep *r, uint64_t start, uint64_t taken)
{
	void *page = rep_page(r);
	uint64_t block = 0;

	for (unsigned i = 1; page && i < r->sb.mchunk_blocks && !block; i++)
		if (!((taken >> i) & 1) && rep_good(r, start + i, CSV_MAGIC_FREE, page) &&
		    rep_set_used(r, start, 1ull << i, 0))
			block = start + i;
	free(page);
	return block;
}

/* Tombstones over a run of data blocks, a header, an entry in the group's table. */
static bool lay_out(struct rep *r, uint64_t start)
{
	uint64_t first = rep_ag_first_of(r, start), ag = (first - r->sb.ag_start) / r->sb.ag_blocks;
	struct csv_disk_ag *d = rep_page(r);
	struct csv_disk_mchunk *m = rep_page(r);
	uint32_t n = 0;
	bool good = d && m && rep_good(r, first, CSV_MAGIC_AG, d);

	if (good)
		n = csv_le32_get(d->mchunks);
	if (good && n < CSV_AG_MCHUNKS_MAX) {
		for (unsigned i = 1; i < r->sb.mchunk_blocks; i++) {
			rep_init(r, m, CSV_MAGIC_FREE, start + i, ag);
			rep_put(r, start + i, m);
		}
		rep_init(r, m, CSV_MAGIC_MCHUNK, start, ag);
		m->used = csv_le64_of(1);
		rep_put(r, start, m);
		d->mchunk[n].start = csv_le32_of((uint32_t)(start - first));
		d->mchunk[n].free = csv_le16_of((uint16_t)(r->sb.mchunk_blocks - 1));
		d->mchunks = csv_le32_of(n + 1);
		rep_put(r, first, d);
	} else {
		good = false;
	}
	free(d);
	free(m);
	return good && r->err == CSV_OK;
}

/* A new chunk, of which the check knows nothing in this round. */
static bool grow(struct rep *r)
{
	uint64_t len, start = rep_take_data(r, r->sb.mchunk_blocks, &len);

	r->fresh = 0;
	if (!start || len < r->sb.mchunk_blocks || !lay_out(r, start))
		return false;
	r->fresh = start;
	r->fresh_used = 1;
	return true;
}

static uint64_t take_fresh(struct rep *r)
{
	uint64_t block = r->fresh ? take_of(r, r->fresh, r->fresh_used) : 0;

	if (block)
		r->fresh_used |= 1ull << (block - r->fresh);
	return block;
}

uint64_t rep_take_meta(struct rep *r, uint64_t near)
{
	uint32_t ag = chk_ag_of(&r->sb, near);
	uint64_t block = 0;

	/* First in the group of `near`, then anywhere. */
	for (unsigned pass = 0; pass < 2 && !block; pass++) {
		struct chk_walk w = { 0 };
		struct chk_chunk *k;

		while (!block && (k = chk_chunks_next(&r->c->chunks, &w))) {
			if ((pass == 0) != (chk_ag_of(&r->sb, w.block) == ag) || !~(k->used | k->owned))
				continue;
			block = take_of(r, w.block, k->used | k->owned);
			if (block)
				k->owned |= 1ull << (block - w.block);
		}
	}
	if (!block)
		block = take_fresh(r);
	if (!block && grow(r))
		block = take_fresh(r);
	return block;
}

void rep_free_meta(struct rep *r, uint64_t block)
{
	void *page = rep_page(r);
	unsigned bit = 0;
	struct chk_chunk *k = chk_chunks_find(&r->c->chunks, block, &bit);

	if (page && k && rep_set_used(r, block - bit, 0, 1ull << bit)) {
		rep_init(r, page, CSV_MAGIC_FREE, block, chk_ag_of(&r->sb, block));
		rep_put(r, block, page);
	}
	free(page);
}

/* ---- who says whose ------------------------------------------------------------------- */

static int by_owner(const void *a, const void *b)
{
	const struct rep_owned *x = a, *y = b;

	if (x->owner != y->owner)
		return x->owner < y->owner ? -1 : 1;
	return (x->block > y->block) - (x->block < y->block);
}

static bool note_owned(struct rep *r, const struct csv_block_hdr *h, size_t *room)
{
	if (!rep_grow(r, r->owned, r->nowned, *room))
		return false;
	r->owned[r->nowned++] = (struct rep_owned){ .owner = csv_le64_get(h->owner),
						    .block = csv_le64_get(h->block),
						    .version = csv_le64_get(h->version),
						    .magic = csv_le32_get(h->magic),
						    .level = csv_le16_get(h->level) };
	return true;
}

static void index_chunk(struct rep *r, uint64_t start, const struct chk_chunk *k, const uint8_t *pages, size_t *room)
{
	for (unsigned i = 1; i < r->sb.mchunk_blocks; i++) {
		const void *page = pages + (size_t)i * CSV_BLOCK_SIZE;
		uint32_t magic = csv_le32_get(chk_hdr(page)->magic);

		if ((k->used >> i) & 1 && (magic == CSV_MAGIC_TREE || magic == CSV_MAGIC_LEASE) &&
		    rep_header_good(r, start + i, magic, page) && !note_owned(r, page, room))
			return;
	}
}

static void make_index(struct rep *r)
{
	size_t size = (size_t)r->sb.mchunk_blocks * CSV_BLOCK_SIZE, room = 0;
	uint8_t *pages = aligned_alloc(CSV_BLOCK_SIZE, size);
	struct chk_walk w = { 0 };
	struct chk_chunk *k;

	rep_ok(r, pages ? CSV_OK : CSV_NOMEM);
	while (r->err == CSV_OK && (k = chk_chunks_next(&r->c->chunks, &w)))
		if (rep_ok(r, csv_bdev_read(r->over, w.block << CSV_BLOCK_SHIFT, pages, size)))
			index_chunk(r, w.block, k, pages, &room);
	if (r->nowned)
		qsort(r->owned, r->nowned, sizeof(*r->owned), by_owner);
	free(pages);
	r->owned_ready = true;
}

const struct rep_owned *rep_owned_by(struct rep *r, uint64_t owner, size_t *n)
{
	size_t lo = 0, hi, end;

	if (!r->owned_ready)
		make_index(r);
	hi = r->nowned;
	while (lo < hi) {
		size_t mid = lo + (hi - lo) / 2;

		if (r->owned[mid].owner < owner)
			lo = mid + 1;
		else
			hi = mid;
	}
	for (end = lo; end < r->nowned && r->owned[end].owner == owner; end++)
		;
	*n = end - lo;
	return r->owned + lo;
}
