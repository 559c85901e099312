/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Goes through every block of every metadata chunk: inodes in use, tombstones where nothing is. */
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "tools/check/check_int.h"

/* Chunks that are read at once. */
#define SCAN_CHUNKS 8u

static void remember(struct chk *c, const struct csv_disk_inode *d, struct chk_ient *e)
{
	e->flags = CHK_I_INODE;
	if (!d) { /* in use, damaged: may have been anything */
		e->flags |= CHK_I_BAD;
		c->hidden_blocks = true;
		c->hidden_names = true;
		return;
	}
	e->gen = csv_le32_get(d->gen);
	e->mode = (uint16_t)csv_le32_get(d->mode);
	e->nlink = csv_le32_get(d->nlink);
	if (S_ISDIR(e->mode)) {
		e->flags |= CHK_I_DIR;
		e->parent = chk_iref_of(&c->chunks, csv_le64_get(d->parent));
	}
}

static void used_block(struct chk *c, uint64_t block, const void *page, struct chk_chunk *k, unsigned bit)
{
	struct chk_ient *e = chk_ient_at(&c->chunks, chk_iref_of(&c->chunks, block));

	if (!chk_verify(c, page, block, 0, 0)) {
		/* Nobody is to be blamed for naming it or for not naming it. */
		k->owned |= 1ull << bit;
		remember(c, NULL, e);
		return;
	}
	chk_writer(c, block, page);
	if (csv_le32_get(chk_hdr(page)->magic) != CSV_MAGIC_INODE)
		return; /* whoever it belongs to will come across it */
	k->owned |= 1ull << bit;
	remember(c, page, e);
	chk_inode(c, page);
}

/* A free block keeps a valid header, so that replay can compare versions (J1). */
static void free_block(struct chk *c, uint64_t block, const void *page)
{
	struct csv_why why;

	csv_why_init(&why);
	if (csv_block_verify(page, c->sb.uuid, block, CSV_MAGIC_FREE, &why) != CSV_OK) {
		chk_report(c, CSV_CHECK_META_NOT_FREE, block, 0, "free block of a metadata chunk: %s", why.text);
		return;
	}
	if (csv_le64_get(chk_hdr(page)->owner) != chk_ag_of(&c->sb, block))
		chk_report(c, CSV_CHECK_BLOCK_OWNER, block, 0, "free block belongs to group %" PRIu64 ", not to %u",
			   csv_le64_get(chk_hdr(page)->owner), chk_ag_of(&c->sb, block));
	chk_writer(c, block, page);
}

static void scan_chunk(struct chk *c, uint64_t start, struct chk_chunk *k, const uint8_t *pages)
{
	for (unsigned i = 1; i < c->sb.mchunk_blocks && c->err == CSV_OK; i++) {
		const void *page = pages + (size_t)i * CSV_BLOCK_SIZE;

		if ((k->used >> i) & 1)
			used_block(c, start + i, page, k, i);
		else
			free_block(c, start + i, page);
	}
}

/* The next chunks; while they are looked at, what belongs to their inodes is mostly at hand. False: no more. */
static bool scan_some(struct chk *c, struct chk_walk *w)
{
	struct chk_chunk *chunk[SCAN_CHUNKS], *k;
	struct chk_near *near = &c->near;
	unsigned n = 0;

	near->n = 0;
	while (n < SCAN_CHUNKS && (k = chk_chunks_next(&c->chunks, w))) {
		chunk[n] = k;
		near->block[n++] = w->block;
	}
	chk_read_many(c, near->block, n, near->each, near->pages, near->good);
	near->n = n;
	for (unsigned i = 0; i < n && c->err == CSV_OK; i++) {
		if (near->good[i]) {
			scan_chunk(c, near->block[i], chunk[i], near->pages + (size_t)i * near->each * CSV_BLOCK_SIZE);
		} else {
			c->hidden_blocks = true;
			c->hidden_names = true;
		}
	}
	return n == SCAN_CHUNKS;
}

void chk_scan(struct chk *c)
{
	struct chk_near *near = &c->near;
	struct chk_walk w = { 0 };

	near->each = c->sb.mchunk_blocks;
	near->pages = aligned_alloc(CSV_BLOCK_SIZE, (size_t)SCAN_CHUNKS * near->each * CSV_BLOCK_SIZE);
	if (chk_ok(c, near->pages ? CSV_OK : CSV_NOMEM))
		while (scan_some(c, &w) && c->err == CSV_OK)
			chk_progress(c, CHK_PASS_SCAN, w.next, c->chunks.n);
	near->n = 0;
	free(near->pages);
	near->pages = NULL;
}
