/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Spare metadata blocks: the free ones that a group will hand out next.  A transaction holds fs->meta, so any I/O in it
 * stops all guests of the mount.  These calls do that I/O beforehand, without fs->meta.
 *
 * A chunk is added in three steps:
 *
 *   1. with fs->meta: a free run is put on the pending list, so that nobody allocates it as data
 *   2. without:       its headers are written home and flushed (J1)
 *   3. a transaction takes the run off the list and makes it a chunk
 *
 * After a crash before the commit of step 3, the run is free and nothing refers to it.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/disk/buf_priv.h"
#include "fs/disk/super.h"
#include "fs/meta/alloc_priv.h"

/* A group with fewer free chunks than this gets a chunk only when it has no spare block left. */
#define PLENTY_CHUNKS 16u

static bool lacks_spares(const struct csv_group *g, unsigned want)
{
	uint32_t n = csv_le32_get(g->d->mchunks);
	unsigned spares = 0;

	while (n-- > 0 && spares < want)
		spares += csv_le16_get(g->d->mchunk[n].free);
	if (spares == 0)
		return true;
	return spares < want && csv_le64_get(g->d->free_total) >= (uint64_t)PLENTY_CHUNKS * g->fs->sb.mchunk_blocks;
}

static bool needs_chunk(struct csv_fs *fs, uint32_t ag, unsigned want)
{
	struct csv_group g;
	bool needs;

	csv_fs_lock_shared(fs);
	needs = csv_group_get_sound(fs, ag, CSV_AG_CHUNKS, &g) == CSV_OK && lacks_spares(&g, want);
	csv_group_put(&g);
	csv_fs_unlock(fs);
	return needs;
}

/* Step 1. */
static enum csv_err reserve(struct csv_fs *fs, uint32_t ag, uint64_t id, struct csv_run *run, uint64_t *start)
{
	struct csv_group g;
	enum csv_err err;

	csv_fs_lock_excl(fs);
	err = csv_group_get(fs, ag, &g);
	if (err == CSV_OK)
		err = csv_chunk_find(&g, run);
	if (err == CSV_OK) {
		err = csv_freed_hold(fs, ag, id, run);
		*start = g.first + run->off;
	}
	csv_group_put(&g);
	csv_fs_unlock(fs);
	return err;
}

/* The buffer of a block that is not cached yet, for the caller to load; else NULL. fs->meta is held. */
static struct csv_cbuf *claim(struct csv_fs *fs, uint32_t ag, uint64_t block)
{
	struct csv_cbuf *b;
	bool mine;

	if (csv_cache_get(fs, block, csv_ag_res(ag), &b, &mine) != CSV_OK)
		return NULL;
	if (!mine)
		csv_buf_put(fs, &b->pub);
	return mine ? b : NULL;
}

/* Ends the loading of a claimed buffer with `page`, or with the error of reading it. */
static void fill(struct csv_fs *fs, uint32_t ag, struct csv_cbuf *b, const void *page, enum csv_err err)
{
	if (err == CSV_OK)
		err = csv_block_verify(page, fs->sb.uuid, b->pub.block, CSV_MAGIC_FREE, NULL);
	if (err == CSV_OK && csv_le64_get(((const struct csv_block_hdr *)page)->owner) != ag)
		err = CSV_IDENTITY;
	if (err == CSV_OK)
		err = csv_verifier_of(CSV_MAGIC_FREE)(&fs->sb, page, NULL);
	if (err == CSV_OK)
		memcpy(b->pub.data, page, CSV_BLOCK_SIZE);
	csv_cache_loaded(fs, b, err);
	if (err == CSV_OK)
		csv_buf_put(fs, &b->pub);
}

/* The pages of step 2 go into the cache, so that nobody reads them back.  Guests get a turn after each page. */
static void cache_pages(struct csv_fs *fs, uint32_t ag, uint64_t start, const uint8_t *pages)
{
	csv_fs_lock_excl(fs);
	csv_cache_forget(fs, start, fs->sb.mchunk_blocks);
	csv_fs_unlock(fs);
	for (uint32_t i = 0; i < fs->sb.mchunk_blocks; i++) {
		struct csv_cbuf *b;

		csv_fs_lock_shared(fs);
		b = claim(fs, ag, start + i);
		csv_fs_unlock(fs);
		if (b)
			fill(fs, ag, b, pages + (size_t)i * CSV_BLOCK_SIZE, CSV_OK);
	}
}

/* Step 3. */
static enum csv_err adopt(struct csv_txn *txn, uint32_t ag, const struct csv_run *run)
{
	struct csv_group g;
	enum csv_err err = csv_group_get(csv_txn_fs(txn), ag, &g);

	if (err == CSV_OK)
		err = csv_chunk_add(txn, &g, run);
	csv_group_put(&g);
	return err;
}

static enum csv_err add_chunk(struct csv_fs *fs, uint32_t ag)
{
	uint64_t id = csv_freed_id(fs->alloc), start = 0;
	struct csv_txn *txn = NULL;
	uint8_t *pages = NULL;
	struct csv_run run;
	enum csv_err err = reserve(fs, ag, id, &run, &start);

	if (err == CSV_OK)
		err = csv_chunk_lay_out(fs, ag, start, &pages);
	if (err == CSV_OK) {
		cache_pages(fs, ag, start, pages);
		err = csv_txn_begin(fs, 0, &txn);
	}
	csv_freed_forget(fs->alloc, id, &ag, 1);
	if (err == CSV_OK)
		err = adopt(txn, ag, &run);
	if (err == CSV_OK)
		csv_txn_end(txn);
	else if (txn)
		csv_txn_abort(txn);
	free(pages);
	return err;
}

void csv_spares_grow(struct csv_fs *fs, uint32_t ag, unsigned want)
{
	csv_fs_assert_lock(fs, csv_ag_res(ag), CSV_EX);
	if (!fs->journal || !needs_chunk(fs, ag, want))
		return;
	pthread_mutex_lock(&fs->alloc->growing);
	while (csv_fs_state(fs) == CSV_OK && needs_chunk(fs, ag, want) && add_chunk(fs, ag) == CSV_OK)
		;
	pthread_mutex_unlock(&fs->alloc->growing);
}

/* fs->meta is held. */
static unsigned list(struct csv_fs *fs, uint32_t ag, uint64_t *blocks, unsigned max)
{
	struct csv_group g;
	unsigned n = 0;

	if (csv_group_get_sound(fs, ag, CSV_AG_CHUNKS, &g) != CSV_OK)
		return 0;
	for (uint32_t i = 0; i < csv_le32_get(g.d->mchunks) && n < max; i++) {
		uint64_t start = g.first + csv_le32_get(g.d->mchunk[i].start), used;
		struct csv_buf *buf;

		if (!csv_le16_get(g.d->mchunk[i].free))
			continue;
		if (csv_buf_get(fs, start, CSV_MAGIC_MCHUNK, ag, csv_ag_res(ag), &buf) != CSV_OK)
			break;
		used = csv_le64_get(((const struct csv_disk_mchunk *)buf->data)->used);
		csv_buf_put(fs, buf);
		for (unsigned bit = 1; bit < fs->sb.mchunk_blocks && n < max; bit++)
			if (!(used >> bit & 1) && csv_geo_fits(&fs->sb, start + bit, CSV_MAGIC_FREE))
				blocks[n++] = start + bit;
	}
	csv_group_put(&g);
	return n;
}

unsigned csv_spares_list(struct csv_fs *fs, uint32_t ag, uint64_t *blocks, unsigned max)
{
	unsigned n;

	csv_fs_lock_shared(fs);
	n = list(fs, ag, blocks, max);
	csv_fs_unlock(fs);
	return n;
}

/* Reads b[0] and the claimed blocks that follow it closely with one command. Returns how many buffers that ended. */
static unsigned read_near(struct csv_fs *fs, uint32_t ag, struct csv_cbuf **b, unsigned n, uint8_t *pages)
{
	uint64_t first = b[0]->pub.block;
	unsigned near = 1;
	enum csv_err err;

	while (near < n && b[near]->pub.block > b[near - 1]->pub.block &&
	       b[near]->pub.block < first + CSV_MCHUNK_BLOCKS_MAX)
		near++;
	err = csv_bdev_read(fs->dev, first << CSV_BLOCK_SHIFT, pages,
			    (b[near - 1]->pub.block - first + 1) << CSV_BLOCK_SHIFT);
	for (unsigned i = 0; i < near; i++)
		fill(fs, ag, b[i], pages + ((b[i]->pub.block - first) << CSV_BLOCK_SHIFT), err);
	return near;
}

/* The buffers are claimed first: a transaction that wants one meanwhile waits for it, and so cannot outdate it. */
void csv_spares_read(struct csv_fs *fs, uint32_t ag, unsigned want)
{
	uint8_t *pages = aligned_alloc(CSV_BLOCK_SIZE, (size_t)CSV_MCHUNK_BLOCKS_MAX * CSV_BLOCK_SIZE);
	struct csv_cbuf *claimed[CSV_SPARES_MAX];
	uint64_t blocks[CSV_SPARES_MAX];
	unsigned listed, n = 0;

	CSV_ASSERT(want <= CSV_SPARES_MAX);
	if (!pages)
		return;
	csv_fs_lock_shared(fs);
	listed = list(fs, ag, blocks, want);
	for (unsigned i = 0; i < listed; i++)
		if ((claimed[n] = claim(fs, ag, blocks[i])) != NULL)
			n++;
	csv_fs_unlock(fs);
	for (unsigned done = 0; done < n;)
		done += read_near(fs, ag, claimed + done, n - done, pages);
	free(pages);
}
