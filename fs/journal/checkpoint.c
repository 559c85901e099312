/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checkpoint: durable images go home, then the tail moves.
 *
 *   1. images that are committed and not superseded are collected (J5: never the
 *      content of the buffer, which the running transaction may have changed)
 *   2. they are written home and flushed
 *   3. they are done; a buffer with nothing newer is clean again
 *   4. the head moves over transactions that have nothing left, durably, before
 *      their place in the journal is used again
 *
 * home_lock makes sure that two images of one block are never on their way at once.
 */
#include <stdlib.h>
#include <time.h>

#include "fs/disk/super.h"
#include "fs/disk/witness.h"
#include "fs/journal/shadow.h"
#include "lib/base/bug.h"
#include "lib/base/clock.h"

/* Blocks of one batch of home writes. */
#define HOME_BATCH 512u

void csv_jbuf_release(struct csv_journal *j, struct csv_cbuf *b)
{
	if (!b->held || !csv_list_empty(&b->run) || b->frozen || b->committed)
		return;
	b->held = false;
	csv_jtags_clear(b);
	csv_buf_put(j->fs, &b->pub);
}

static int by_home(const void *a, const void *b)
{
	const struct csv_block_hdr *x = (*(struct csv_jimage *const *)a)->data;
	const struct csv_block_hdr *y = (*(struct csv_jimage *const *)b)->data;
	uint64_t p = csv_le64_get(x->block), q = csv_le64_get(y->block);

	return (p > q) - (p < q);
}

/* Neighbours go out in one request. */
static enum csv_err write_batch(struct csv_journal *j, struct csv_jimage **img, size_t n)
{
	struct iovec iov[HOME_BATCH];
	struct csv_bdev_batch *batch;
	enum csv_err err;

	err = csv_fs_state(j->fs);
	if (err != CSV_OK)
		return err;
	err = csv_bdev_batch_begin_paced(j->fs->dev, &batch);
	if (err != CSV_OK)
		return err;
	for (size_t i = 0, first = 0; i < n; i++) {
		size_t run = i + 1 - first;

		iov[i] = (struct iovec){ img[i]->data, CSV_BLOCK_SIZE };
		if (CSV_BUG(HOME_LIVE_BUFFER) && img[i]->buf) {
			iov[i].iov_base = img[i]->buf->pub.data;
			csv_block_seal(iov[i].iov_base, img[i]->home);
		}
		if (i + 1 < n && img[i + 1]->home == img[i]->home + 1 && run < CSV_PACE_PIECE / CSV_BLOCK_SIZE)
			continue;
		csv_bdev_batch_writev(batch, img[first]->home << CSV_BLOCK_SHIFT, iov + first, (int)run,
				      CSV_IO_PATIENT);
		first = i + 1;
	}
	return csv_bdev_batch_wait(batch);
}

/* Step 2. Images stay in memory while home_lock is held, superseded or not. */
static enum csv_err write_images(struct csv_journal *j, struct csv_jimage **img, size_t n)
{
	enum csv_err err = CSV_OK;

	for (size_t i = 0; i < n && err == CSV_OK; i += HOME_BATCH)
		err = write_batch(j, img + i, n - i < HOME_BATCH ? n - i : HOME_BATCH);
	if (err == CSV_OK && !CSV_BUG(TAIL_BEFORE_HOME_FLUSH))
		err = csv_bdev_flush_patient(j->fs->dev);
	return err;
}

struct found {
	struct csv_jimage **images; /* NULL: they are only counted */
	size_t n;
};

static void take_committed(void *arg, struct csv_cbuf *b)
{
	struct found *f = arg;

	if (b->committed && f->images)
		f->images[f->n] = b->committed;
	f->n += b->committed != NULL;
}

struct home_waiter {
	struct csv_list link;
	const struct csv_res *res;
	unsigned nres;
};

static void lock_home(struct csv_journal *j, const struct csv_res *res, unsigned nres)
{
	struct home_waiter w = { .res = res, .nres = nres };

	pthread_mutex_lock(&j->mutex);
	csv_list_push_back(&j->home_waiters, &w.link);
	pthread_mutex_unlock(&j->mutex);
	pthread_mutex_lock(&j->home_lock);
	pthread_mutex_lock(&j->mutex);
	csv_list_del(&w.link);
	pthread_mutex_unlock(&j->mutex);
}

/* Locks that are given up at the same time share one flush: the first writer takes the others' blocks along. */
static void find_awaited(struct csv_journal *j, struct found *f)
{
	csv_list_each(const struct home_waiter, w, &j->home_waiters, link)
		csv_jtags_each(&j->tags, w->res, w->nres, take_committed, f);
}

/* nres 0: everything is meant. Mutex held. */
static void find_committed(struct csv_journal *j, const struct csv_res *res, unsigned nres, struct found *f)
{
	f->n = 0;
	if (nres) {
		csv_jtags_each(&j->tags, res, nres, take_committed, f);
		find_awaited(j, f);
		return;
	}
	csv_list_each(struct csv_jtxn, t, &j->log, link) {
		for (uint32_t i = 0; t->left && i < t->n; i++)
			if (t->images[i].buf)
				take_committed(f, t->images[i].buf);
	}
}

/* Step 1: *list is sorted by home, has each image once, and is to be freed. */
static enum csv_err collect(struct csv_journal *j, const struct csv_res *res, unsigned nres, struct csv_jimage ***list,
			    size_t *n)
{
	struct found f = { 0 };

	*n = 0;
	pthread_mutex_lock(&j->mutex);
	find_committed(j, res, nres, &f);
	*list = f.images = malloc((f.n + 1) * sizeof(struct csv_jimage *));
	if (f.images)
		find_committed(j, res, nres, &f);
	pthread_mutex_unlock(&j->mutex);
	if (!f.images)
		return CSV_NOMEM;
	qsort(f.images, f.n, sizeof(struct csv_jimage *), by_home);
	for (size_t i = 0; i < f.n; i++)
		if (*n == 0 || f.images[i] != f.images[*n - 1])
			f.images[(*n)++] = f.images[i];
	return CSV_OK;
}

/* Step 3. */
static void mark_home(struct csv_journal *j, struct csv_jimage **img, size_t n)
{
	for (size_t i = n; i-- > 0;)
		if (csv_witness_note_block(j->fs->witnesses, CSV_WITNESS_HOME, img[i]->data))
			break;
	pthread_mutex_lock(&j->mutex);
	for (size_t i = 0; i < n; i++) {
		const struct csv_block_hdr *hdr = img[i]->data;
		struct csv_cbuf *b = img[i]->buf;

		if (csv_le32_get(hdr->magic) == CSV_MAGIC_AG)
			csv_changes_note(&j->changes, (uint32_t)csv_le64_get(hdr->owner), j->head_version + 1);
		if (!b) /* superseded while it was on its way */
			continue;
		CSV_ASSERT(b->committed == img[i]);
		b->committed = NULL;
		img[i]->buf = NULL;
		img[i]->txn->left--;
		csv_shadow_drop(j, &img[i]->shadow);
		csv_jbuf_release(j, b);
	}
	j->stats.blocks_home += n;
	pthread_mutex_unlock(&j->mutex);
}

enum csv_err csv_home_write(struct csv_journal *j, const struct csv_res *res, unsigned nres)
{
	struct csv_jimage **img;
	enum csv_err err;
	size_t n;

	err = collect(j, res, nres, &img, &n);
	if (err == CSV_OK && n) {
		err = write_images(j, img, n);
		if (err == CSV_OK)
			mark_home(j, img, n);
	}
	free(img);
	return err;
}

/* Frees the transactions at the log's beginning that the head on disk has passed; mutex held. */
static void drop_passed(struct csv_journal *j, uint64_t tail_seq)
{
	csv_list_drain(struct csv_jtxn, t, &j->log, link) {
		if (t->seq >= tail_seq)
			break;
		csv_list_del(&t->link);
		j->used -= t->rec_blocks;
		csv_jtxn_free(t);
	}
}

enum csv_err csv_home_trim(struct csv_journal *j)
{
	struct csv_jhead h = {
		.slot = j->fs->slot, .incarnation = j->fs->incarnation, .version = j->head_version, .start = j->start
	};
	enum csv_err err;
	bool moved;

	pthread_mutex_lock(&j->mutex);
	h.tail_pos = j->commit_pos;
	h.tail_seq = j->commit_seq;
	csv_list_each(struct csv_jtxn, t, &j->log, link) {
		if (t->left) {
			h.tail_pos = t->pos;
			h.tail_seq = t->seq;
			break;
		}
	}
	moved = h.tail_seq != j->tail_seq;
	pthread_mutex_unlock(&j->mutex);
	if (!moved)
		return CSV_OK;
	err = csv_stamp_write_head(j, &h, CSV_IO_PATIENT);
	if (err != CSV_OK)
		return err;
	pthread_mutex_lock(&j->mutex);
	j->tail_pos = h.tail_pos;
	j->tail_seq = h.tail_seq;
	drop_passed(j, h.tail_seq);
	j->stats.checkpoints++;
	pthread_mutex_unlock(&j->mutex);
	return CSV_OK;
}

/* Everything that is durable goes home; what is res[] alone if given, and then the tail moves only if that is worth a
 * write. */
static enum csv_err home(struct csv_journal *j, const struct csv_res *res, unsigned nres)
{
	enum csv_err err;
	bool trim;

	lock_home(j, res, nres);
	err = csv_fs_state(j->fs);
	if (err == CSV_OK)
		err = csv_home_write(j, res, nres);
	pthread_mutex_lock(&j->mutex);
	trim = !nres || j->used > j->ring / 4;
	pthread_mutex_unlock(&j->mutex);
	if (err == CSV_OK && trim)
		err = csv_home_trim(j);
	pthread_mutex_unlock(&j->home_lock);
	if (err != CSV_OK && err != CSV_NOMEM)
		csv_fs_withdraw(j->fs, err == CSV_FENCED ? CSV_FENCED : CSV_IO, "metadata cannot be written home: %s",
				csv_err_text(err));
	return err;
}

enum csv_err csv_journal_checkpoint(struct csv_fs *fs)
{
	enum csv_err err;

	if (!fs->journal)
		return CSV_OK;
	err = csv_journal_commit(fs, 0);
	return err == CSV_OK ? home(fs->journal, NULL, 0) : err;
}

/* What the journal has of some locks. */
struct touched {
	struct csv_journal *j;
	bool any;
	uint64_t tid; /* of the newest transaction that is not durable yet; 0: none */
};

static void note_touched(void *arg, struct csv_cbuf *b)
{
	struct touched *t = arg;

	t->any = true;
	if (!csv_list_empty(&b->run))
		t->tid = t->j->running->tid;
	else if (b->frozen && !t->tid)
		t->tid = b->frozen->txn->tid;
}

/*
 * A block that changed its lock (csv_buf_become) since it was last clean counts as touched by all of its locks, so
 * whichever of them is given up first takes the block home.
 */
enum csv_err csv_journal_sync_many(struct csv_fs *fs, const struct csv_res *res, unsigned n)
{
	struct csv_journal *j = fs->journal;
	struct touched t = { .j = j };
	enum csv_err err = CSV_OK;

	if (!j || !n)
		return CSV_OK;
	pthread_mutex_lock(&j->mutex);
	csv_jtags_each(&j->tags, res, n, note_touched, &t);
	pthread_mutex_unlock(&j->mutex);
	if (!t.any) /* a tag stays until its block is home and flushed, so there is no checkpoint to wait for */
		return csv_fs_state(fs);
	if (t.tid)
		err = csv_journal_commit(fs, t.tid);
	return err == CSV_OK ? home(j, res, n) : err;
}

enum csv_err csv_journal_sync_res(struct csv_fs *fs, struct csv_res res)
{
	return csv_journal_sync_many(fs, &res, 1);
}

/*
 * Whether the home thread has work: asked for; nothing was committed for an interval; or something has waited for two,
 * however busy we are: other nodes read how much is free where it lies (csv_alloc_free_blocks).  Mutex held.
 */
static bool home_due(struct csv_journal *j)
{
	uint64_t now = j->fs->env->mono_ns(j->fs->env), interval = j->interval_ms * 1000000ull;
	bool idle = j->running->n == 0 && now - j->last_commit_ns > interval;
	bool late = j->unhomed_ns && now - j->unhomed_ns > 2 * interval;

	if (csv_fs_state(j->fs) != CSV_OK)
		return false;
	return j->want_home || (interval && !csv_list_empty(&j->log) && (idle || late));
}

/* Takes committed blocks home in the background: when the journal is half full, and when it is time. */
void *csv_home_main(void *arg)
{
	struct csv_journal *j = arg;
	struct timespec ts;
	bool due, stop;

	do {
		pthread_mutex_lock(&j->mutex);
		due = home_due(j);
		if (!due && !j->stop) {
			ts = csv_mono_after(CSV_NS_PER_S);
			pthread_cond_timedwait(&j->home_wake, &j->mutex, &ts);
			due = home_due(j);
		}
		j->want_home = false;
		if (due)
			j->unhomed_ns = 0;
		stop = j->stop;
		pthread_mutex_unlock(&j->mutex);
		if (due && !stop)
			home(j, NULL, 0);
		if (!stop)
			csv_stamp_tick(j);
	} while (!stop);
	return NULL;
}
