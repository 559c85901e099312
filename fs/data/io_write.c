/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Writing.  Range shared, look-up; if all is written, within the size and made of whole
 * device blocks, it goes straight to the LUN.  Else the range is taken again, alone (J7),
 * and io_slow.c goes on, in a worker if it has to wait for something.
 */
#include <stdlib.h>

#include "fs/data/data_int.h"

void write_end(struct csv_data_req *req, enum csv_err err)
{
	struct csv_data *d = req->d;
	struct csv_file *f = req->file;

	if (err != CSV_OK && req->began)
		file_wrote_part(d, f);
	copy_end(req->xfer);
	xfer_free(req->xfer);
	req->xfer = NULL;
	req->result = err == CSV_OK ? req->len : 0;
	atomic_fetch_add_explicit(&d->writes, 1, memory_order_relaxed);
	atomic_fetch_add_explicit(&d->bytes_written, req->result, memory_order_relaxed);
	csv_span_unlock(&f->spans, &req->span);
	file_end(f);
	if (req->escort)
		file_end(req->escort);
	if (err == CSV_OK && req->sync)
		sync_start(req);
	else
		req->done(req, err);
}

enum csv_err write_admit(struct csv_data_req *req)
{
	req->held_back = !csv_snapshot_admits(req->file, req->off, req->len);
	return req->held_back ? CSV_WAIT : CSV_OK;
}

static void write_landed(struct csv_xfer *x, enum csv_err err)
{
	struct csv_data_req *req = x->req;
	struct csv_env *env = req->d->fs->env;
	struct timespec now;
	int64_t sec;
	uint32_t nsec;

	if (err == CSV_OK) {
		env->wall(env, &sec, &nsec);
		now = (struct timespec){ sec, nsec };
		if (req->shared)
			file_wrote_through(req->d, req->file, &now);
		else
			file_wrote(req->d, req->file, 0, &now);
	}
	write_end(req, err);
}

/* *plain: pieces are looked up and the write needs no transaction. fs->meta held shared. */
static enum csv_err write_look(struct csv_xfer *x, bool *plain)
{
	struct csv_data_req *req = x->req;
	struct csv_fs *fs = req->d->fs;
	struct csv_buf *inode;
	enum csv_err err = csv_inode_get(fs, req->file->ref, &inode);

	if (err != CSV_OK)
		return err;
	x->size = csv_le64_get(csv_inode_of(inode)->size);
	*plain = false;
	if (req->off + req->len <= x->size) {
		err = xfer_map(x, inode, req->off, req->off + req->len);
		*plain = err == CSV_OK && !x->caps && xfer_all(x, KIND_BIT(CSV_MAP_WRITTEN));
	}
	csv_buf_put(fs, inode);
	return err;
}

static void slow_work(struct csv_work *work)
{
	write_slow(csv_list_entry(work, struct csv_data_req, work));
}

static void slow_granted(struct csv_span *r)
{
	struct csv_data_req *req = csv_list_entry(r, struct csv_data_req, span);

	csv_workq_add(req->d->workq, &req->work);
}

/* False: write_slow() will run in a worker when the blocks are free. */
static bool lock_alone(struct csv_data_req *req, uint64_t first, uint64_t last)
{
	req->work.fn = slow_work;
	req->span = (struct csv_span){ .first = first, .last = last, .excl = true, .granted = slow_granted };
	return csv_span_lock(&req->file->spans, &req->span);
}

void write_take_alone(struct csv_data_req *req, uint64_t first, uint64_t last)
{
	if (lock_alone(req, first, last))
		csv_workq_add(req->d->workq, &req->work);
}

/* Whole blocks that are allocated already need no transaction and no read before their data goes out. */
static bool needs_worker(const struct csv_xfer *x)
{
	const struct csv_data_req *req = x->req;

	return req->off + req->len > x->size || (req->off | req->len) % CSV_BLOCK_SIZE || !xfer_all(x, KINDS_MAPPED);
}

static void go_alone(struct csv_data_req *req)
{
	const struct csv_xfer *x = req->xfer;
	uint64_t first = req->span.first, last = req->span.last;

	if (x->n && x->piece[0].kind == CSV_MAP_SHARED)
		first = round_down(first, COPY_UNIT);
	if (x->n && x->piece[x->n - 1].kind == CSV_MAP_SHARED)
		last |= COPY_UNIT - 1;
	csv_span_unlock(&req->file->spans, &req->span);
	if (needs_worker(req->xfer))
		write_take_alone(req, first, last);
	else if (lock_alone(req, first, last))
		write_slow(req);
}

/* Range held shared, whole device blocks. */
static void write_start(struct csv_data_req *req)
{
	struct csv_fs *fs = req->d->fs;
	struct csv_xfer *x = req->xfer;
	enum csv_err err = csv_fs_state(fs);
	bool plain;

	if (err == CSV_OK)
		err = write_admit(req);
	if (err == CSV_OK) {
		csv_fs_lock_shared(fs);
		err = write_look(x, &plain);
		csv_fs_unlock(fs);
	}
	if (err == CSV_OK && !plain && req->map_only)
		err = CSV_WAIT;
	if (err != CSV_OK) {
		write_end(req, err);
		return;
	}
	if (!plain) {
		go_alone(req);
		return;
	}
	xfer_direct(x, req->off, req->off + req->len);
	x->landed = write_landed;
	req->began = true;
	xfer_submit(x, CSV_IO_WRITE, KIND_BIT(CSV_MAP_WRITTEN));
}

static void write_work(struct csv_work *work)
{
	write_start(csv_list_entry(work, struct csv_data_req, work));
}

static void write_granted(struct csv_span *r)
{
	struct csv_data_req *req = csv_list_entry(r, struct csv_data_req, span);

	csv_workq_add(req->d->workq, &req->work);
}

static enum csv_err write_check(struct csv_data_req *req)
{
	if (req->d->fs->readonly)
		return CSV_ROFS;
	if (!req->append && (req->off > CSV_FILE_SIZE_MAX || req->len > CSV_FILE_SIZE_MAX - req->off))
		return CSV_FBIG;
	return xfer_new(req, &req->xfer);
}

bool csv_data_write_fills(struct csv_data *d, const struct csv_data_req *req)
{
	struct csv_map map = { .kind = CSV_MAP_WRITTEN };
	struct csv_buf *inode;

	if (!atomic_load_explicit(&req->file->filling, memory_order_relaxed) || req->off >= CSV_FILE_SIZE_MAX)
		return false;
	csv_fs_lock_shared(d->fs);
	if (csv_inode_get(d->fs, req->file->ref, &inode) == CSV_OK) {
		if (csv_map_lookup(d->fs, inode, req->off / CSV_BLOCK_SIZE, 1, &map) != CSV_OK)
			map.kind = CSV_MAP_WRITTEN; /* the write itself reports the error */
		csv_buf_put(d->fs, inode);
	}
	csv_fs_unlock(d->fs);
	return map.kind != CSV_MAP_WRITTEN;
}

void csv_data_write(struct csv_data *d, struct csv_data_req *req)
{
	uint64_t unit = d->fs->dev->geo.block;
	uint64_t first = req->off / CSV_BLOCK_SIZE, last = (req->off + req->len - 1) / CSV_BLOCK_SIZE;
	enum csv_err err;

	req->d = d;
	req->xfer = NULL;
	req->result = 0;
	req->tid = 0;
	req->zero = false;
	req->began = false;
	req->held_back = false;
	err = req->len ? write_check(req) : CSV_OK;
	if (err != CSV_OK || req->len == 0) {
		req->done(req, err);
		return;
	}
	atomic_store_explicit(&req->file->shared, req->shared, memory_order_relaxed);
	file_begin(req->file);
	if (req->escort)
		file_begin(req->escort);
	if (req->append) {
		/* The end of file must stand still. */
		write_take_alone(req, 0, UINT64_MAX);
	} else if ((req->off | req->len) & (unit - 1)) {
		write_take_alone(req, first, last);
	} else {
		req->work.fn = write_work;
		req->span = (struct csv_span){ .first = first, .last = last, .granted = write_granted };
		if (csv_span_lock(&req->file->spans, &req->span))
			write_start(req);
	}
}
