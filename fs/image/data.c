/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Read, write, fsync. */
#include <errno.h>
#include <fcntl.h>

#include "fs/fuse/disk.h"
#include "fs/fuse/once.h"
#include "fs/fuse/ops.h"
#include "fs/fuse/shared.h"
#include "fs/fuse/slot.h"
#include "fs/fuse/wire.h"
#include "fs/handoff/handles.h"
#include "fs/lock/cache.h"
#include "fs/view/view.h"
#include "lib/bug.h"
#include "lib/log.h"

/* A request on a handle; NULL: answered. */
static struct csv_freq *new_on_handle(fuse_req_t req, freq_body body, uint64_t fh)
{
	struct csv_handle *h = csv_handle_find(freq_mount(req)->handles, fh);
	struct csv_freq *r;

	if (!h) {
		fuse_reply_err(req, EIO); /* a crash has taken it (K4) */
		return NULL;
	}
	r = freq_new_in_slot(req, body);
	r->io = true;
	freq_set_handle(r, h);
	return r;
}

/*
 * O_DIRECT wants multiples of a sector, as on other filesystems.  Programs find the alignment out by trying: one that
 * is told that single bytes will do takes that for a lie and goes by the page, and QEMU then refuses a fixed VHD, whose
 * footer makes its size a multiple of 512 only.
 */
#define DIRECT_ALIGN 512u

static bool misaligned(const struct fuse_file_info *fi, off_t off, size_t size)
{
	return fi->flags & O_DIRECT && ((uint64_t)off | size) % DIRECT_ALIGN;
}

static struct csv_freq *of_data(struct csv_data_req *req)
{
	return csv_list_entry(req, struct csv_freq, data);
}

void freq_note_io(struct csv_freq *r)
{
	if (r->handle && csv_handle_note_io(r->handle))
		csv_mount_first_io(r->m, r->handle);
}

/* ---- read -------------------------------------------------------------------------------- */

static void read_done(struct csv_data_req *req, enum csv_err err)
{
	freq_end(of_data(req), err);
}

static void reply_read(struct csv_freq *r)
{
	fuse_reply_buf(r->req, slot_data(r->slot), r->data.result);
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

	if (view_comes_first(r))
		return view_read(r);
	if (shared_request(r))
		shared_prepare_read(r);
	TRY(hold_for_read(r));
	TRY(freq_enter(r, false, &g));
	csv_data_read(r->m->data, &r->data); /* r may be gone */
	freq_leave(g);
	return FREQ_LATER;
}

/* A misaligned read has fetched one byte, to learn whether it starts inside the file. */
static void misaligned_read_done(struct csv_data_req *req, enum csv_err err)
{
	freq_end(of_data(req), err == CSV_OK && req->result ? CSV_INVAL : err);
}

/*
 * A misaligned read at or beyond the end of the file returns 0 bytes, as on ext4: that is where a loop of aligned reads
 * ends up.  At offset 0 it fails even in an empty file, because QEMU probes the alignment there.
 */
void op_read(fuse_req_t req, fuse_ino_t node, size_t size, off_t off, struct fuse_file_info *fi)
{
	bool only_at_end = misaligned(fi, off, size);
	struct csv_freq *r;

	if (only_at_end && off == 0) {
		fuse_reply_err(req, EINVAL);
		return;
	}
	r = new_on_handle(req, read_body, fi->fh);
	if (!r)
		return;
	freq_count(r, CSV_STATS_READ);
	r->reply = reply_read;
	CSV_ASSERT(size <= SLOT_DATA_MAX);
	r->data.off = (uint64_t)off;
	csv_data_set_buffer(&r->data, slot_data(r->slot), only_at_end ? 1 : size);
	r->data.done = only_at_end ? misaligned_read_done : read_done;
	freq_start(r);
}

/* ---- write ------------------------------------------------------------------------------- */

void reply_write(struct csv_freq *r)
{
	fuse_reply_write(r->req, r->u.io.result);
	CSV_STOP("WRITE", "answered");
}

static void write_done(struct csv_data_req *req, enum csv_err err)
{
	struct csv_freq *r = of_data(req);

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

/* A write never moves or frees a written block, so PW lets other nodes go on reading those (L10). */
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
		return view_write(r);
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

void op_write(fuse_req_t req, fuse_ino_t node, const char *buf, size_t size, off_t off, struct fuse_file_info *fi)
{
	struct csv_freq *r;

	if (misaligned(fi, off, size)) {
		fuse_reply_err(req, EINVAL);
		return;
	}
	r = new_on_handle(req, write_body, fi->fh);
	if (!r)
		return;
	freq_count(r, CSV_STATS_WRITE);
	r->reply = reply_write;
	CSV_ASSERT(slot_data(r->slot) == buf);
	r->data.off = (uint64_t)off;
	csv_data_set_buffer(&r->data, slot_data(r->slot), size);
	/* The flags of the moment: fcntl(2) changes O_APPEND. The kernel does not sync after direct writes. */
	r->data.append = fi->flags & O_APPEND;
	r->u.io.full = r->data.append;
	r->u.io.kill_suid = wire_write_kills_suid();
	r->data.sync = fi->flags & O_DSYNC; /* O_SYNC has that bit too */
	r->data.receipt = r->receipt;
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
	if (view_comes_first(r))
		TRY(view_flush(r));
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

void op_fsync(fuse_req_t req, fuse_ino_t node, int datasync, struct fuse_file_info *fi)
{
	struct csv_freq *r = new_on_handle(req, fsync_body, fi->fh);

	if (!r)
		return;
	freq_count(r, CSV_STATS_FLUSH);
	r->u.io.datasync = datasync;
	r->slow = !datasync; /* may journal times */
	freq_start(r);
}
