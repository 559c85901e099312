/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * fsync commits the file's transactions and flushes the device.  A commit that has not begun yet does both.  Otherwise
 * a flush of our own runs beside it, because the flush of a commit that is under way may have missed the last
 * overwrite.
 */
#include "fs/data/data_int.h"
#include "lib/base/log.h"
#include "lib/bdev/bdev_keep.h"

static void sync_part_done(struct csv_data_req *req, enum csv_err err)
{
	int none = CSV_OK;

	if (err != CSV_OK)
		atomic_compare_exchange_strong(&req->err, &none, (int)err);
	if (atomic_fetch_sub(&req->parts, 1) > 1)
		return;
	req->done(req, (enum csv_err)atomic_load(&req->err));
}

static void commit_done(struct csv_commit_wait *w, enum csv_err err)
{
	sync_part_done(csv_list_entry(w, struct csv_data_req, commit), err);
}

static void commit_and_flush_done(struct csv_commit_wait *w, enum csv_err err)
{
	struct csv_data_req *req = csv_list_entry(w, struct csv_data_req, commit);

	if (err == CSV_OK)
		file_flushed(req->d, req->flush_seq);
	sync_part_done(req, err);
}

static void flush_done(struct csv_io *io, enum csv_err err)
{
	struct csv_data_req *req = io->arg;
	struct csv_data *d = req->d;

	/* A flush that failed covers nothing, so the next fsync flushes again. */
	if (err == CSV_OK)
		file_flushed(d, req->flush_seq);
	sync_part_done(req, err);
}

static void start_flush(struct csv_data_req *req)
{
	req->io = (struct csv_io){ .op = CSV_IO_FLUSH, .done = flush_done, .arg = req };
	csv_bdev_submit(req->d->fs->dev, &req->io);
}

static uint64_t tid_of(struct csv_file *f)
{
	uint64_t tid;

	pthread_mutex_lock(&f->lock);
	tid = f->tid;
	pthread_mutex_unlock(&f->lock);
	return tid;
}

void sync_start(struct csv_data_req *req)
{
	struct csv_data *d = req->d;
	struct csv_fs *fs = d->fs;
	enum csv_err err = csv_fs_state(fs);
	bool flush;

	if (err != CSV_OK || fs->readonly) {
		req->done(req, err);
		return;
	}
	req->commit.tid = req->file ? tid_of(req->file) : csv_journal_last_tid(fs);
	req->commit.fn = commit_done;
	atomic_store(&req->err, CSV_OK);
	atomic_store(&req->parts, 1);
	req->flush_seq = atomic_load(&d->write_seq);
	flush = req->flush_seq > atomic_load(&d->flush_seq);
	atomic_fetch_add_explicit(&d->flushes, flush, memory_order_relaxed);
	if (req->commit.tid && !csv_journal_is_durable(fs, req->commit.tid)) {
		if (flush && csv_journal_will_flush(fs, req->commit.tid)) {
			req->commit.fn = commit_and_flush_done;
			flush = false;
		}
		atomic_fetch_add(&req->parts, 1);
		csv_journal_commit_direct(fs, &req->commit);
	}
	if (flush) {
		atomic_fetch_add(&req->parts, 1);
		start_flush(req);
	}
	sync_part_done(req, CSV_OK);
}

void csv_data_sync(struct csv_data *d, struct csv_data_req *req, bool datasync)
{
	req->d = d;
	req->result = 0;
	req->datasync = datasync;
	req->sync = false;
	sync_start(req);
}

/* ---- the mount ------------------------------------------------------------------- */

static enum csv_err flush_with(struct csv_data *d, enum csv_err (*flush)(struct csv_bdev *dev))
{
	uint64_t seq = atomic_load(&d->write_seq);
	enum csv_err err = flush(d->fs->dev);

	if (err == CSV_OK)
		file_flushed(d, seq);
	return err;
}

enum csv_err csv_data_flush(struct csv_data *d)
{
	return flush_with(d, csv_bdev_flush);
}

/* After a failed flush the writes are still kept, and the next fsync flushes again. */
void csv_data_write_back(struct csv_data *d)
{
	if (d->fs->readonly || csv_fs_state(d->fs) != CSV_OK)
		return;
	csv_journal_start_commit(d->fs);
	if (atomic_load(&d->write_seq) > atomic_load(&d->flush_seq))
		csv_data_flush(d);
}

/*
 * Whoever writes metadata or zeros flushes them itself, which leaves file data.  That is written under the inode's
 * lock, in PR too.  But an operation that gave up after an error of the device may have left writes under any lock.
 */
enum csv_err csv_data_before_release(void *arg, struct csv_fs *fs, struct csv_res res)
{
	struct csv_keep_status st = csv_bdev_keep_status(fs->dev);
	bool of_file = res.type == CSV_RES_INODE || res.type == CSV_RES_LEASE;
	/* S1: the copy of a shared block that has failed lies in free blocks, which another node may now take. */
	bool of_copies = res.type == CSV_RES_AG && csv_super_has_clones(&fs->sb);

	if (st.kept && (st.had_error || of_copies || (of_file && file_is_dirty(arg, res.id))))
		return flush_with(arg, csv_bdev_flush_patient);
	return CSV_OK;
}

static void report_cache(struct csv_data *d)
{
	struct csv_keep_status st = csv_bdev_keep_status(d->fs->dev);

	if (st.resent != d->resent_logged)
		csv_info("the LUN may have lost its write cache; %llu bytes of unflushed writes were sent again",
			 (unsigned long long)(st.resent - d->resent_logged));
	d->resent_logged = st.resent;
	if (st.nonvolatile && !d->write_through_logged)
		csv_info("the LUN's write cache is declared non-volatile; writes are not kept in memory");
	else if (st.write_through != d->write_through_logged)
		csv_info("the LUN's write cache is %s", st.write_through ? "off; writes are not kept in memory"
									 : "on; unflushed writes are kept in memory");
	d->write_through_logged = st.write_through;
	if (st.lost)
		csv_fs_withdraw(d->fs, CSV_IO,
				"the LUN no longer reports write-through after an outage; recent writes may be lost");
}

void csv_data_tick(struct csv_data *d)
{
	bool lingering;

	report_cache(d);
	pthread_mutex_lock(&d->lock);
	file_shadows_forget(d);
	lingering = d->lingering > 0;
	pthread_mutex_unlock(&d->lock);
	if (!lingering || d->fs->readonly || csv_fs_state(d->fs) != CSV_OK)
		return;
	csv_data_flush(d);
}
