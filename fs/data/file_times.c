/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Times of overwrites: in memory until somebody has a reason to journal them. */
#include "fs/data/data_int.h"
#include "fs/meta/op.h"

bool csv_file_times_pending(struct csv_file *f, struct timespec *mtime)
{
	bool pending;

	pthread_mutex_lock(&f->lock);
	pending = f->mtime_pending;
	*mtime = f->mtime;
	pthread_mutex_unlock(&f->lock);
	return pending;
}

void csv_file_times_settled(struct csv_file *f, struct timespec mtime)
{
	pthread_mutex_lock(&f->lock);
	if (f->mtime.tv_sec == mtime.tv_sec && f->mtime.tv_nsec == mtime.tv_nsec)
		file_clear_pending(f);
	pthread_mutex_unlock(&f->lock);
}

bool csv_file_is_shared(struct csv_file *f)
{
	return f->shared;
}

void csv_file_times_forget(struct csv_file *f)
{
	pthread_mutex_lock(&f->lock);
	file_clear_pending(f);
	pthread_mutex_unlock(&f->lock);
}

void csv_data_overlay(struct csv_data *d, struct csv_attr *attr)
{
	struct csv_file *f = file_find_held(d, attr->ref);
	struct timespec mtime;

	if (!f)
		return;
	if (csv_file_times_pending(f, &mtime)) {
		csv_time_advance(d->fs, &attr->mtime, mtime);
		csv_time_advance(d->fs, &attr->ctime, mtime);
	}
	csv_file_put(d, f);
}

/* Whether something is pending counts within the transaction: who sets the time himself forgets it, then begins his. */
static enum csv_err journal(struct csv_data *d, struct csv_file *f, uint64_t *tid)
{
	struct csv_ctx ctx = { .fs = d->fs };
	struct timespec mtime;
	struct csv_txn *txn;
	enum csv_err err;

	csv_fs_assert_lock(d->fs, csv_res(CSV_RES_INODE, f->ref.ino), CSV_EX);
	err = csv_op_begin(&ctx, &txn);
	if (err != CSV_OK)
		return err;
	if (!csv_file_times_pending(f, &mtime)) {
		csv_txn_abort(txn);
		return CSV_OK;
	}
	err = csv_op_end(&ctx, txn, csv_inode_wrote(txn, f->ref, mtime), 1, tid);
	if (err == CSV_OK)
		csv_file_times_settled(f, mtime);
	return err;
}

enum csv_err csv_data_journal_times(struct csv_data *d, struct csv_iref ref, uint64_t *tid)
{
	struct csv_file *f = file_find_held(d, ref);
	struct timespec mtime;
	enum csv_err err;

	if (!f)
		return CSV_OK;
	err = csv_file_times_pending(f, &mtime) ? journal(d, f, tid) : CSV_OK;
	csv_file_put(d, f);
	return err;
}

#define BATCH 64u /* files that are checked without releasing d->lock */

/* Begins at inode *next, and moves it on.  False: there are no more files. */
static bool each_pending_from(struct csv_data *d, uint64_t *next, void (*fn)(void *arg, struct csv_file *f), void *arg)
{
	struct csv_file *batch[BATCH], *f;
	unsigned n = 0;

	pthread_mutex_lock(&d->lock);
	f = file_at(csv_omap_ceil(&d->files, next));
	for (unsigned i = 0; f && i < BATCH; i++, f = file_at(csv_omap_next(&f->node))) {
		struct timespec mtime;

		if (f->count > 0 && !f->condemned && csv_file_times_pending(f, &mtime)) {
			f->count++;
			batch[n++] = f;
		}
	}
	*next = f ? f->ref.ino : 0;
	pthread_mutex_unlock(&d->lock);
	for (unsigned i = 0; i < n; i++)
		fn(arg, batch[i]);
	return *next != 0;
}

void csv_data_each_pending(struct csv_data *d, void (*fn)(void *arg, struct csv_file *f), void *arg)
{
	uint64_t next = 0;

	while (each_pending_from(d, &next, fn, arg))
		continue;
}
