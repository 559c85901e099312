/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A small commit without the commit thread.  On a fast LUN, waking that thread for each step takes longer than the I/O.
 * The caller freezes and builds the transaction, and the completion of each write or flush submits the next one.  The
 * steps are those of commit.c, and that thread takes over after any error.
 */
#include "fs/journal/journal_priv.h"

#define DIRECT_BLOCKS_MAX 16u

/* Hooks may block, and a record that wraps around the ring needs two writes.  Mutex held. */
static bool may_commit(const struct csv_journal *j, uint64_t tid)
{
	const struct csv_jtxn *t = j->running;

	return j->committer == COMMITTER_NONE && !j->stop && t->tid == tid && t->changed && t->n <= DIRECT_BLOCKS_MAX &&
	       csv_list_empty(&t->hooks) && csv_jrec_blocks(t->n) <= j->ring - j->commit_pos + 1;
}

static bool try_freeze(struct csv_journal *j, uint64_t tid)
{
	bool frozen;

	if (!csv_fs_try_lock_excl(j->fs))
		return false;
	pthread_mutex_lock(&j->mutex);
	frozen = csv_fs_state(j->fs) == CSV_OK && may_commit(j, tid) && csv_commit_freeze(j) == CSV_OK;
	if (frozen)
		j->committer = COMMITTER_DIRECT;
	pthread_mutex_unlock(&j->mutex);
	csv_fs_unlock(j->fs);
	return frozen;
}

static void hand_over(struct csv_journal *j, enum csv_err err)
{
	pthread_mutex_lock(&j->mutex);
	j->direct.err = err;
	j->committer = COMMITTER_HANDED_OVER;
	csv_list_push_back(&j->waiters, &j->direct.waiter->link);
	pthread_cond_broadcast(&j->wake);
	pthread_mutex_unlock(&j->mutex);
}

/* The commit thread tells the other waiters, because their callbacks may block. */
static void finish(struct csv_journal *j)
{
	struct csv_commit_wait *waiter = j->direct.waiter;

	csv_commit_durable(j, j->committing);
	pthread_mutex_lock(&j->mutex);
	j->committer = COMMITTER_NONE;
	if (j->direct.awaited)
		pthread_cond_broadcast(&j->wake);
	j->direct.awaited = false;
	pthread_mutex_unlock(&j->mutex);
	waiter->fn(waiter, CSV_OK);
}

static void next_step(struct csv_io *io, enum csv_err err)
{
	struct csv_journal *j = io->arg;
	struct csv_jtxn *t = j->committing;
	enum csv_record_step step = *j->direct.step++;

	if (err == CSV_OK && step != RECORD_END)
		err = csv_fs_state(j->fs);
	if (err != CSV_OK) {
		hand_over(j, err);
		return;
	}
	if (step == RECORD_END) {
		finish(j);
		return;
	}
	*io = (struct csv_io){ .op = CSV_IO_FLUSH, .done = next_step, .arg = j };
	if (step != RECORD_FLUSH) {
		j->direct.iov = (struct iovec){ t->rec, (size_t)t->rec_blocks * CSV_BLOCK_SIZE };
		io->op = CSV_IO_WRITE;
		io->flags = step == RECORD_WRITE_FUA ? CSV_IO_FUA : 0;
		io->off = (j->start + t->pos) << CSV_BLOCK_SHIFT;
		io->len = j->direct.iov.iov_len;
		io->iov = &j->direct.iov;
		io->niov = 1;
	}
	csv_bdev_submit(j->fs->dev, io);
}

void csv_journal_commit_direct(struct csv_fs *fs, struct csv_commit_wait *w)
{
	struct csv_journal *j = fs->journal;

	if (!try_freeze(j, w->tid)) {
		csv_journal_commit_async(fs, w);
		return;
	}
	j->direct.waiter = w;
	j->direct.step = csv_record_steps(j, j->committing);
	j->direct.io.arg = j;
	next_step(&j->direct.io, csv_record_build(j, j->committing));
}
