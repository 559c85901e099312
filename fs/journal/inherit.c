/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The successor of a crashed csvfs writes its predecessor's shadow to the LUN (C1).  The predecessor's I/O has ended
 * (C4), and the mount still has the lock of every block in the shadow.  So this needs no replay, and asks nobody.
 *
 *   1. Drop the pages of the operation that the crash has interrupted.
 *   2. Checkpoint: write the newest durable image of each block home, flush, and empty the journal.
 *   3. Commit the newest copy of each remaining block as one transaction.  It follows a flush, because it may convert
 *      extents (J3).  It replaces the record that the predecessor may have been writing, and contains it.
 *   4. Checkpoint again.
 *
 * These are the journal's usual write orders, so a peer can replay it if the node dies meanwhile.  A block's older
 * pages are dropped before its newest one, so the next successor can start again from any point.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "fs/journal/shadow.h"
#include "lib/base/bug.h"

#define HOME_BATCH 256u

struct pages {
	struct csv_shm_page **page;
	size_t n;
};

/* By home; of one block the newest first. */
static int by_home(const void *a, const void *b)
{
	const struct csv_shm_page *x = *(struct csv_shm_page *const *)a, *y = *(struct csv_shm_page *const *)b;

	if (x->key[SHADOW_HOME] != y->key[SHADOW_HOME])
		return x->key[SHADOW_HOME] < y->key[SHADOW_HOME] ? -1 : 1;
	return (x->stamp < y->stamp) - (x->stamp > y->stamp);
}

/* Lists each block's newest page from the transactions up to `tid`, and drops its older ones. */
static void collect(struct csv_journal *j, uint64_t tid, struct pages *found)
{
	struct csv_shm_page *p = NULL;
	size_t all = 0;

	while ((p = csv_shm_page_next(j->shadow->pool, p)))
		if (p->key[SHADOW_TID] <= tid)
			found->page[all++] = p;
	qsort(found->page, all, sizeof(struct csv_shm_page *), by_home);
	found->n = 0;
	for (size_t i = 0; i < all; i++) {
		if (found->n && found->page[i]->key[SHADOW_HOME] == found->page[found->n - 1]->key[SHADOW_HOME])
			csv_shadow_drop(j, &found->page[i]);
		else
			found->page[found->n++] = found->page[i];
	}
}

/* Makes the block as its commit would. */
static void make_image(struct csv_journal *j, const struct csv_shm_page *p, uint64_t seq, void *image)
{
	memcpy(image, csv_shm_page_data(j->shadow->pool, p), CSV_BLOCK_SIZE);
	csv_commit_stamp(j, image, seq);
	csv_block_seal(image, p->key[SHADOW_HOME]);
}

static enum csv_err check_page(struct csv_journal *j, const struct csv_shm_page *p, struct csv_why *why)
{
	const struct csv_block_hdr *h = csv_shm_page_data(j->shadow->pool, p);
	const struct csv_super *sb = &j->fs->sb;
	uint64_t home = p->key[SHADOW_HOME];
	uint32_t magic = csv_le32_get(h->magic);
	csv_verifier verify = csv_verifier_of(magic);

	if (!verify || !csv_geo_fits(sb, home, magic) || csv_le64_get(h->block) != home ||
	    memcmp(h->uuid, sb->uuid, sizeof(h->uuid)) != 0)
		return csv_fail_block(why, CSV_DAMAGED, home, "the copy that the crashed csvfs has left is damaged");
	return verify(sb, h, why);
}

/* Step 1.  Nothing is written unless all other pages are sound. */
static enum csv_err check_pages(struct csv_journal *j, struct csv_why *why)
{
	struct csv_shm_page *p = NULL;

	while ((p = csv_shm_page_next(j->shadow->pool, p))) {
		if (p->stamp > j->shadow->state->last_op && !CSV_BUG(C1_HALF_OPERATION))
			csv_shadow_drop(j, &(struct csv_shm_page *){ p });
		else
			TRY(check_page(j, p, why));
	}
	return CSV_OK;
}

static enum csv_err write_some(struct csv_journal *j, struct csv_shm_page **page, size_t n, uint8_t *images)
{
	struct csv_bdev_batch *batch;

	TRY(csv_bdev_batch_begin(j->fs->dev, &batch));
	for (size_t i = 0; i < n; i++, images += CSV_BLOCK_SIZE) {
		make_image(j, page[i], j->commit_seq - 1, images);
		csv_bdev_batch_write(batch, page[i]->key[SHADOW_HOME] << CSV_BLOCK_SHIFT, images, CSV_BLOCK_SIZE, 0);
	}
	return csv_bdev_batch_wait(batch);
}

static enum csv_err write_home(struct csv_journal *j, const struct pages *found)
{
	uint8_t *images = aligned_alloc(CSV_BLOCK_SIZE, (size_t)HOME_BATCH * CSV_BLOCK_SIZE);
	enum csv_err err = images ? CSV_OK : CSV_NOMEM;

	for (size_t i = 0; i < found->n && err == CSV_OK; i += HOME_BATCH)
		err = write_some(j, found->page + i, found->n - i < HOME_BATCH ? found->n - i : HOME_BATCH, images);
	free(images);
	return err == CSV_OK ? csv_bdev_flush(j->fs->dev) : err;
}

/* Steps 2 and 4. */
static enum csv_err checkpoint(struct csv_journal *j, uint64_t tid, struct pages *found)
{
	collect(j, tid, found);
	if (found->n)
		TRY(write_home(j, found));
	for (size_t i = 0; i < found->n; i++)
		csv_shadow_drop(j, &found->page[i]);
	return csv_home_trim(j);
}

static enum csv_err write_record(struct csv_journal *j, struct csv_jtxn *t, const struct pages *found)
{
	t->n = (unsigned)found->n;
	t->ordered = !CSV_BUG(C1_NOT_ORDERED);
	t->seq = j->commit_seq;
	t->pos = j->commit_pos;
	t->rec_blocks = csv_jrec_blocks(t->n);
	if (t->rec_blocks > j->ring)
		return CSV_DAMAGED;
	if (!csv_jtxn_allocate(t, t->n))
		return CSV_NOMEM;
	for (unsigned i = 0; i < t->n; i++) {
		t->images[i].home = found->page[i]->key[SHADOW_HOME];
		t->images[i].data = t->rec + (size_t)csv_jrec_image(i) * CSV_BLOCK_SIZE;
		make_image(j, found->page[i], t->seq, t->images[i].data);
	}
	TRY(csv_record_build(j, t));
	TRY(csv_record_write(j, t));
	j->commit_pos = csv_jring_add(j->ring, j->commit_pos, t->rec_blocks);
	j->commit_seq++;
	csv_shadow_durable(j, UINT64_MAX, j->commit_seq, j->commit_pos);
	return CSV_OK;
}

/* Step 3. */
static enum csv_err commit(struct csv_journal *j, const struct pages *found)
{
	struct csv_jtxn *t = csv_jtxn_new(0);
	enum csv_err err = t ? write_record(j, t, found) : CSV_NOMEM;

	csv_jtxn_free(t);
	return err;
}

static enum csv_err write_all(struct csv_journal *j, uint64_t durable_tid, struct pages *found)
{
	TRY(checkpoint(j, CSV_BUG(C1_HOME_UNCOMMITTED) ? UINT64_MAX : durable_tid, found));
	collect(j, UINT64_MAX, found);
	if (!found->n)
		return CSV_OK;
	TRY(commit(j, found));
	return checkpoint(j, UINT64_MAX, found);
}

enum csv_err csv_shadow_inherit(struct csv_journal *j, struct csv_why *why)
{
	const struct csv_shadow_state *state = j->shadow->state;
	struct csv_shadow_end end = state->end[state->current != 0];
	struct pages found = { 0 };
	enum csv_err err;

	if (end.seq < j->tail_seq || end.pos < 1 || end.pos > j->ring)
		return csv_fail(why, CSV_DAMAGED, "", "the journal of slot %u is not as the crashed csvfs has left it",
				j->fs->slot);
	TRY(check_pages(j, why));
	j->commit_pos = end.pos;
	j->commit_seq = end.seq;
	found.page = calloc(2 * (size_t)j->ring, sizeof(struct csv_shm_page *));
	err = found.page ? write_all(j, end.tid, &found) : CSV_NOMEM;
	free(found.page);
	return err ? csv_fail(why, err, "", "the changes of the crashed csvfs cannot be written: %s", csv_err_text(err))
		   : CSV_OK;
}
