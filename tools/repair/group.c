/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Which blocks are metadata: group headers and chunk headers.
 *
 * A group header that is lost comes back from the newest image of it that a journal still has, or empty.  Chunks that
 * are missing from it are looked for by adopt.c.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/disk/geometry.h"
#include "tools/repair/repair_int.h"

#define READ_BLOCKS 256u /* of journals, at once */

/* ---- group headers ------------------------------------------------------------------- */

/* Takes the page for the best image of `home` so far if it is one, and newer. */
static bool take_image(struct rep *r, uint64_t home, const void *page, bool found, void *best)
{
	if (csv_le32_get(chk_hdr(page)->magic) != CSV_MAGIC_AG || csv_le64_get(chk_hdr(page)->block) != home ||
	    !rep_verify(r, home, CSV_MAGIC_AG, page))
		return found;
	if (!found || csv_le64_get(chk_hdr(page)->version) > csv_le64_get(chk_hdr(best)->version))
		memcpy(best, page, CSV_BLOCK_SIZE);
	return true;
}

/* The same with all blocks of [b, end). */
static bool take_images(struct rep *r, uint64_t home, uint64_t b, uint64_t end, uint8_t *pages, bool found, void *best)
{
	for (; r->err == CSV_OK && b < end; b += READ_BLOCKS) {
		uint64_t n = end - b < READ_BLOCKS ? end - b : READ_BLOCKS;

		if (!rep_ok(r, csv_bdev_read(r->over, b << CSV_BLOCK_SHIFT, pages, n << CSV_BLOCK_SHIFT)))
			break;
		for (uint64_t i = 0; i < n; i++)
			found = take_image(r, home, pages + i * CSV_BLOCK_SIZE, found, best);
	}
	return found;
}

/* The newest image of a group's header that any journal's ring holds, valid or overtaken. False: none. */
static bool image_in_rings(struct rep *r, uint64_t home, void *best)
{
	uint8_t *pages = aligned_alloc(CSV_BLOCK_SIZE, (size_t)READ_BLOCKS * CSV_BLOCK_SIZE);
	bool found = false;

	rep_ok(r, pages ? CSV_OK : CSV_NOMEM);
	found = take_images(r, home, CSV_JOURNAL_START, r->sb.ag_start, pages, found, best);
	for (uint32_t n = 0; n < r->sb.slots; n++) {
		uint64_t start = chk_added_journal(r->c, n);

		if (start)
			found = take_images(r, home, start, start + r->sb.journal_blocks, pages, found, best);
	}
	free(pages);
	return found;
}

/* A group of which nothing is known: all taken, no chunk. */
static void empty_group(struct rep *r, struct csv_disk_ag *d, uint32_t ag)
{
	uint64_t first = csv_ag_first(&r->sb, ag), len = csv_ag_len(&r->sb, ag);

	rep_init(r, d, CSV_MAGIC_AG, first, ag);
	d->start = csv_le64_of(first);
	d->blocks = csv_le64_of(len);
	d->bitmaps = csv_le32_of(csv_ag_bitmaps(len));
}

void rep_group_add_chunk(struct rep *r, struct csv_disk_ag *d, uint64_t start, uint64_t used)
{
	uint32_t n = csv_le32_get(d->mchunks);
	unsigned nfree = r->sb.mchunk_blocks - (unsigned)__builtin_popcountll(used);

	d->mchunk[n].start = csv_le32_of((uint32_t)(start - csv_le64_get(d->start)));
	d->mchunk[n].free = csv_le16_of((uint16_t)nfree);
	d->mchunks = csv_le32_of(n + 1);
}

/* The chunk that format lays out behind the own blocks of group 0. */
static void first_chunk(struct rep *r, struct csv_disk_ag *d)
{
	uint64_t start = r->sb.ag_start + csv_ag_own(csv_ag_len(&r->sb, 0));
	struct csv_disk_mchunk *m = rep_page(r);

	if (m)
		rep_group_add_chunk(
		    r, d, start, rep_good(r, start, CSV_MAGIC_MCHUNK, m) ? csv_le64_get(m->used) : rep_chunk_full(r));
	free(m);
}

static void group_anew(struct rep *r, uint32_t ag)
{
	struct csv_disk_ag *d = rep_page(r);
	uint64_t first = csv_ag_first(&r->sb, ag);

	if (d && !image_in_rings(r, first, d)) {
		empty_group(r, d, ag);
		if (ag == 0)
			first_chunk(r, d);
	}
	if (d)
		rep_put(r, first, d);
	free(d);
}

/* Journals as the slots have them. One that no slot has yet is given up. */
static void name_journals(struct rep *r, uint64_t first)
{
	struct csv_disk_ag *d = rep_page(r);
	uint32_t k = 0;

	if (d && rep_good(r, first, CSV_MAGIC_AG, d)) {
		memset(d->journal, 0, sizeof(d->journal));
		for (uint32_t n = 0; n < r->sb.slots && k < CSV_AG_JOURNALS_MAX; n++) {
			uint64_t start = chk_added_journal(r->c, n);

			if (!start || rep_ag_first_of(r, start) != first)
				continue;
			d->journal[k].slot = csv_le32_of(n);
			d->journal[k++].start = csv_le32_of((uint32_t)(start - first));
		}
		rep_put(r, first, d);
	}
	free(d);
}

/* Entries of the table that lie over one another: the one that has a good header stays. */
static void unfold_chunks(struct rep *r, uint64_t first)
{
	struct csv_disk_ag *d = rep_page(r);
	void *page = rep_page(r);
	uint32_t n = 0, kept = 0;

	if (d && page && rep_good(r, first, CSV_MAGIC_AG, d))
		n = csv_le32_get(d->mchunks);
	for (uint32_t i = 0; i < n; i++) {
		uint32_t start = csv_le32_get(d->mchunk[i].start), k;
		bool good = rep_good(r, first + start, CSV_MAGIC_MCHUNK, page);

		for (k = 0; k < kept; k++) {
			uint32_t other = csv_le32_get(d->mchunk[k].start);

			if (start < other + r->sb.mchunk_blocks && other < start + r->sb.mchunk_blocks)
				break;
		}
		if (k == kept)
			d->mchunk[kept++] = d->mchunk[i];
		else if (good && !rep_good(r, first + csv_le32_get(d->mchunk[k].start), CSV_MAGIC_MCHUNK, page))
			d->mchunk[k] = d->mchunk[i];
	}
	if (kept < n) {
		memset(&d->mchunk[kept], 0, (n - kept) * sizeof(d->mchunk[0]));
		d->mchunks = csv_le32_of(kept);
		rep_put(r, first, d);
	}
	free(d);
	free(page);
}

/* ---- chunks ----------------------------------------------------------------------------- */

bool rep_is_object(const void *page)
{
	uint32_t magic = csv_le32_get(chk_hdr(page)->magic);

	return magic == CSV_MAGIC_INODE || magic == CSV_MAGIC_TREE || magic == CSV_MAGIC_LEASE ||
	       magic == CSV_MAGIC_ORPHAN;
}

/*
 * The start of the chunk in whose middle block `start` lies, where the group's table says that a chunk starts; 0: there
 * is none.  A block that is a good one of a chunk, and in use or not as the header before it has it, is no chunk's
 * first.
 */
static uint64_t chunk_around(struct rep *r, uint64_t start)
{
	struct csv_disk_mchunk *m = rep_page(r);
	uint64_t own = rep_ag_first_of(r, start) + csv_ag_own(csv_ag_len(&r->sb, chk_ag_of(&r->sb, start))), at = 0;
	bool used, some = m && rep_good(r, start, 0, m);

	used = some && rep_is_object(m);
	some = used || (some && csv_le32_get(m->hdr.magic) == CSV_MAGIC_FREE);
	for (unsigned i = 1; some && !at && i < r->sb.mchunk_blocks && start >= own + i; i++)
		if (rep_good(r, start - i, CSV_MAGIC_MCHUNK, m) && (csv_le64_get(m->used) >> i & 1) == used &&
		    csv_le64_get(m->hdr.owner) == chk_ag_of(&r->sb, start))
			at = start - i;
	free(m);
	return at;
}

/* The group's table has `wrong` for the start of a chunk that starts at `right`. */
static void move_chunk(struct rep *r, uint64_t wrong, uint64_t right)
{
	uint64_t first = rep_ag_first_of(r, wrong);
	struct csv_disk_ag *d = rep_page(r);
	struct csv_disk_mchunk *m = rep_page(r);
	uint32_t n = 0, at = UINT32_MAX;

	if (d && m && rep_good(r, first, CSV_MAGIC_AG, d) && rep_good(r, right, CSV_MAGIC_MCHUNK, m))
		n = csv_le32_get(d->mchunks);
	for (uint32_t i = 0; i < n; i++)
		if (csv_le32_get(d->mchunk[i].start) == wrong - first)
			at = i;
	if (at != UINT32_MAX) {
		d->mchunk[at] = d->mchunk[n - 1];
		memset(&d->mchunk[n - 1], 0, sizeof(d->mchunk[0]));
		d->mchunks = csv_le32_of(--n);
		for (at = 0; at < n && csv_le32_get(d->mchunk[at].start) != right - first; at++)
			;
		if (at == n)
			rep_group_add_chunk(r, d, right, csv_le64_get(m->used));
		rep_put(r, first, d);
	}
	free(d);
	free(m);
}

/* A chunk's header from its blocks: in use is what is no good tombstone; what is nobody's is found out later. */
static void chunk_anew(struct rep *r, uint64_t start)
{
	struct csv_disk_mchunk *m = rep_page(r);
	uint64_t used = 1;

	for (unsigned i = 1; m && i < r->sb.mchunk_blocks; i++)
		if (!rep_good(r, start + i, CSV_MAGIC_FREE, m))
			used |= 1ull << i;
	if (m) {
		rep_init(r, m, CSV_MAGIC_MCHUNK, start, chk_ag_of(&r->sb, start));
		m->used = csv_le64_of(used);
		rep_put(r, start, m);
	}
	free(m);
}

/* Free in its chunk, but no tombstone: a block that says it is in use may be missed by somebody. */
static void not_free(struct rep *r, uint64_t block)
{
	void *page = rep_page(r);
	unsigned bit = 0;

	if (page && chk_chunks_find(&r->c->chunks, block, &bit)) {
		if (rep_good(r, block, 0, page) && rep_is_object(page)) {
			rep_set_used(r, block - bit, 1ull << bit, 0);
		} else {
			rep_init(r, page, CSV_MAGIC_FREE, block, chk_ag_of(&r->sb, block));
			rep_put(r, block, page);
		}
	}
	free(page);
}

/* ---- the layer ---------------------------------------------------------------------------- */

/* True: pointers may lead to chunks that no group names. */
static bool mend_one(struct rep *r, const struct rep_finding *f)
{
	uint64_t first = csv_geo_in_group(&r->sb, f->block, 1) ? rep_ag_first_of(r, f->block) : 0;

	if (f->id == CSV_CHECK_META_OUTSIDE)
		return true;
	if (f->id == CSV_CHECK_AG_JOURNAL) {
		name_journals(r, first);
	} else if (f->id == CSV_CHECK_META_NOT_FREE) {
		not_free(r, f->block);
	} else if (f->id == CSV_CHECK_CROSSLINK) {
		unfold_chunks(r, first);
	} else if (first == f->block) {
		group_anew(r, chk_ag_of(&r->sb, first));
		return true;
	} else if (chunk_around(r, f->block)) {
		move_chunk(r, f->block, chunk_around(r, f->block));
	} else {
		chunk_anew(r, f->block);
	}
	return false;
}

void rep_chunks(struct rep *r)
{
	bool adopt = false, groups = false;

	/* The log lies in the rings, where headers of groups are looked for. */
	for (size_t i = 0; i < r->nf; i++)
		groups |=
		    csv_geo_in_group(&r->sb, r->f[i].block, 1) && rep_ag_first_of(r, r->f[i].block) == r->f[i].block;
	for (size_t i = 0; i < r->nf && r->err == CSV_OK; i++) {
		adopt |= mend_one(r, &r->f[i]);
		if (!groups)
			rep_relieve(r);
	}
	if (adopt)
		rep_adopt(r);
	if (r->changed)
		return;
	/* Nothing there to adopt: whoever refers to it does so wrongly. */
	for (size_t i = 0; i < r->nf && r->err == CSV_OK; i++)
		if (r->f[i].inode)
			rep_inode(r, r->f[i].inode);
		else
			rep_orphans(r);
}
