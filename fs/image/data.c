/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Read, write, fsync. */
#include "fs/handoff/handles.h"
#include "fs/image/disk.h"
#include "fs/image/shared.h"
#include "fs/image/steps.h"
#include "fs/lock/cache.h"
#include "fs/request/once.h"
#include "lib/base/bug.h"
#include "lib/bdev/iov.h"

static struct csv_freq *of_data(struct csv_data_req *req)
{
	return csv_list_entry(req, struct csv_freq, data);
}

static void set_io(struct csv_freq *r, freq_body body, struct csv_handle *h, enum csv_stats_op op)
{
	r->body = body;
	r->io = true;
	freq_set_handle(r, h);
	freq_count(r, op);
}

static void set_vector(struct csv_freq *r, const struct iovec *iov, int niov, uint64_t off)
{
	CSV_ASSERT(niov >= 0);
	r->data.iov = iov;
	r->data.niov = niov;
	r->data.off = off;
	r->data.len = csv_iov_len(iov, niov);
}

void freq_note_io(struct csv_freq *r)
{
	if (r->handle && csv_handle_note_io(r->handle))
		csv_mount_first_io(r->m, r->handle);
}

/* ---- read -------------------------------------------------------------------------------- */

static void read_done(struct csv_data_req *req, enum csv_err err)
{
	of_data(req)->u.io.result = req->result;
	freq_end(of_data(req), err);
}

/*
 * L10: CR is enough for a read of remembered extents.  They may be gone by the time that the hold is given.  A view's
 * own reads always take PR, because only its loss tells the view that its tables may have changed.
 */
static enum csv_err hold_for_read(struct csv_freq *r)
{
	struct csv_res inode = csv_res(CSV_RES_INODE, r->ref.ino);

	r->data.remembered = !r->view.admitted && csv_data_is_remembered(&r->data);
	if (r->data.remembered) {
		TRY(freq_hold(r, inode.type, inode.id, CSV_CR));
		TRY(freq_missing(r));
		r->data.remembered = csv_data_is_remembered(&r->data);
		if (r->data.remembered)
			return CSV_OK;
	}
	TRY(freq_hold(r, inode.type, inode.id, CSV_PR));
	TRY(freq_missing(r));
	r->data.may_remember = csv_file_wants_extents(r->data.file) && csv_locks_mode(r->m->locks, inode) == CSV_PR;
	return CSV_OK;
}

enum csv_err read_body(struct csv_freq *r)
{
	struct csv_gates *g;

	TRY(freq_await_lease(r));
	if (view_comes_first(r))
		return r->m->view_ops->read(r);
	if (shared_request(r))
		shared_prepare_read(r);
	TRY(hold_for_read(r));
	TRY(freq_enter(r, false, &g));
	csv_data_read(r->m->data, &r->data); /* r may be gone */
	freq_leave(g);
	return FREQ_LATER;
}

/* The read has fetched one byte, to learn whether it starts inside the file. */
static void at_end_read_done(struct csv_data_req *req, enum csv_err err)
{
	freq_end(of_data(req), err == CSV_OK && req->result ? CSV_INVAL : err);
}

void image_read(struct csv_freq *r, struct csv_handle *h, const struct iovec *iov, int niov, uint64_t off,
		unsigned flags)
{
	set_io(r, read_body, h, CSV_STATS_READ);
	set_vector(r, iov, niov, off);
	CSV_ASSERT(!(flags & IMAGE_IO_AT_END) || r->data.len == 1);
	r->data.done = flags & IMAGE_IO_AT_END ? at_end_read_done : read_done;
	freq_start(r);
}

/* ---- write ------------------------------------------------------------------------------- */

static void write_done(struct csv_data_req *req, enum csv_err err)
{
	struct csv_freq *r = of_data(req);

	/* A write that has found no space may not need any, if it is the last owner of its blocks. */
	r->ctx.retired |= req->ctx.retired || (err == CSV_NOSPC && csv_super_has_clones(&r->m->fs.sb));
	if (err == CSV_WAIT && req->held_back) {
		freq_hold_back(r, req->file, req->off, req->len);
		return;
	}
	if (err == CSV_WAIT && req->map_only) {
		r->u.io.full = true;
		freq_again(r);
		return;
	}
	if (err == CSV_OK && req->append)
		CSV_STOP("ONCE", "signed");
	r->ctx.need = req->ctx.need;
	r->ctx.need_ino = 0;
	r->u.io.result = req->result;
	if (err == CSV_OK)
		freq_note_io(r);
	freq_end(r, err);
}

/* Before any data. FREQ_LATER: the body comes again.  Capabilities are looked for with the map as long as that is all.
 */
static enum csv_err strip_privs(struct csv_freq *r)
{
	bool lost;

	if (r->u.io.strip)
		return privs_drop(r, r->u.io.kill_suid);
	if (!r->u.io.full && !r->u.io.kill_suid)
		return CSV_OK;
	TRY(privs_lost(r, r->u.io.kill_suid, &lost));
	if (!lost)
		return CSV_OK;
	r->u.io.strip = true;
	freq_again(r);
	return FREQ_LATER;
}

/* A write never moves or frees a block that the file owns, so PW lets other nodes go on reading those (L10). */
static enum csv_mode write_mode(const struct csv_freq *r)
{
	bool leased = r->view.admitted || r->handle->lease || r->handle->shared;

	if (!leased || r->u.io.strip)
		return CSV_EX;
	return r->u.io.full ? CSV_PW : CSV_PR;
}

/*
 * First as an overwrite, which changes no map and needs no group, and of a leased image not even EX; if it turns out to
 * be more, once again with all that a change needs.
 */
enum csv_err write_body(struct csv_freq *r)
{
	struct csv_gates *g;

	if (view_comes_first(r))
		return r->m->view_ops->write(r);
	if (shared_request(r))
		TRY(shared_prepare_write(r));
	TRY(freq_wait(r, true));
	TRY(freq_hold_volume(r));
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, write_mode(r)));
	if (r->u.io.full || r->u.io.strip)
		TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	if (!r->u.io.full && csv_data_write_fills(r->m->data, &r->data)) {
		r->u.io.full = true;
		freq_unlock(r);
		return write_body(r);
	}
	TRY(disk_lease_late(r));
	TRY(strip_privs(r));
	TRY(freq_enter(r, true, &g));
	r->data.ctx = r->ctx;
	r->data.map_only = !r->u.io.full;
	r->data.done = write_done;
	csv_data_write(r->m->data, &r->data); /* r may be gone */
	freq_leave(g);
	return FREQ_LATER;
}

static enum csv_err append_rest(struct csv_freq *r)
{
	r->u.io.result = r->receipt->bytes;
	return CSV_OK;
}

void image_write(struct csv_freq *r, struct csv_handle *h, const struct iovec *iov, int niov, uint64_t off,
		 unsigned flags)
{
	set_io(r, write_body, h, CSV_STATS_WRITE);
	set_vector(r, iov, niov, off);
	r->data.append = flags & IMAGE_IO_APPEND;
	r->data.sync = flags & IMAGE_IO_SYNC;
	r->data.unstable = flags & IMAGE_IO_UNSTABLE;
	r->data.whole = flags & IMAGE_IO_WHOLE;
	r->data.receipt = r->receipt;
	r->u.io.full = r->data.append;
	r->u.io.kill_suid = flags & IMAGE_IO_KILL_SUID;
	once_start(r, append_rest);
}

/* ---- fsync ------------------------------------------------------------------------------- */

static void sync_done(struct csv_data_req *req, enum csv_err err)
{
	if (err == CSV_OK)
		freq_note_io(of_data(req));
	freq_end(of_data(req), err);
}

static enum csv_err fsync_body(struct csv_freq *r)
{
	if (r->handle->revoked)
		return CSV_OK; /* H5: what was written was flushed before the image went */
	TRY(freq_await_lease(r));
	if (view_comes_first(r))
		TRY(r->m->view_ops->flush(r));
	if (!r->u.io.datasync) {
		if (!r->handle->shared)
			TRY(times_flush(r, r->data.file));
		/* Changes to its mode, attributes and link count are not tracked by file. */
		csv_file_note_tid(r->data.file, csv_journal_last_tid(&r->m->fs));
	}
	r->data.done = sync_done;
	csv_data_sync(r->m->data, &r->data, r->u.io.datasync);
	return FREQ_LATER;
}

void image_flush(struct csv_freq *r, struct csv_handle *h, bool datasync)
{
	set_io(r, fsync_body, h, CSV_STATS_FLUSH);
	r->u.io.datasync = datasync;
	r->slow = !datasync; /* may journal times */
	freq_start(r);
}
