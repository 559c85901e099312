/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * I/O on a view.  If the cached tables map a whole read or write to one place, the request gets that offset and goes on
 * as I/O on the container, with no further thread.  All else is the engine's work in a thread that may block.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/param.h>
#include <unistd.h>

#include "fs/image/disk.h"
#include "fs/handoff/handoff.h"
#include "fs/meta/xattr.h"
#include "fs/view/view_int.h"
#include "lib/bdev/iov.h"

/*
 * A request passes the handoff's gate once, and counts as one I/O from then on.  A handoff therefore never finds a view
 * idle between a block's data and its table entry.
 */
static enum csv_err admit(struct csv_freq *r, bool write)
{
	struct csv_view *v = r->handle->view;
	enum csv_err err;

	if (v->unreadable)
		return CSV_IO;
	if (write && (r->handle->idle || r->leasing)) {
		TRY(freq_hold_inode(r, CSV_PR));
		TRY(disk_lease_late(r));
	}
	TRY(view_enter(r, v));
	err = freq_wait(r, write);
	if (err != CSV_OK) {
		view_leave(r);
		return err;
	}
	r->view.admitted = true;
	if (write)
		freq_note_change(r);
	return CSV_OK;
}

/* In a job.  A read through a handle with the lease makes this node the owner too, so that later reads are fast. */
static enum csv_err prepare(struct csv_freq *r, bool write, struct csv_why *why)
{
	const struct csv_handle *h = r->handle;
	struct csv_view *v = r->view.entered;

	csv_why_init(why);
	if (h->writable && h->lease && !h->revoked && (write || !v->lost))
		return view_own(v, why);
	return write ? CSV_BUSY : view_refresh(v, why);
}

static size_t inside(const struct csv_view *v, uint64_t off, uint64_t len)
{
	uint64_t size = v->size;

	return off < size ? MIN(len, size - off) : 0;
}

/* The engine takes one buffer that does not change, so anything else goes through r->mem.  NULL: no memory. */
static void *flat_buffer(struct csv_freq *r)
{
	if (r->data.niov == 1 && !r->data.unstable)
		return r->data.iov->iov_base;
	CSV_ASSERT(!r->mem);
	return r->mem = aligned_alloc(CSV_BLOCK_SIZE, roundup(r->data.len + 1, CSV_BLOCK_SIZE));
}

/* ---- read ---- */

static enum csv_err read_job(struct csv_freq *r)
{
	struct csv_view *v = r->view.entered;
	struct csv_why why;
	enum csv_err err;
	unsigned tries = 0;
	void *buf = flat_buffer(r);

	if (!buf)
		return CSV_NOMEM;
	do {
		err = prepare(r, false, &why);
		r->data.result = inside(v, r->data.off, r->data.len);
		if (err == CSV_OK && r->data.result)
			err = csv_vhd_read(v->disk, buf, r->data.result, r->data.off, &why);
	} while (chain_may_be_torn(err) && !v->owned && ++tries < VIEW_READ_TRIES);
	if (err == CSV_OK && buf == r->mem)
		csv_iov_scatter(r->data.iov, r->data.niov, 0, buf, r->data.result);
	r->data.done(&r->data, view_report(v->ref, "read", err, &why));
	return FREQ_LATER;
}

/* A container may end inside its last block. */
static void mapped_read_done(struct csv_data_req *req, enum csv_err err)
{
	struct csv_freq *r = csv_list_entry(req, struct csv_freq, data);

	if (err == CSV_OK) {
		csv_iov_zero(req->iov, req->niov, req->result, req->len - req->result);
		req->result = req->len;
	}
	r->view.done(req, err);
}

enum csv_err view_read(struct csv_freq *r)
{
	struct csv_view *v = r->handle->view;
	struct csv_vhd_extent e;

	TRY(admit(r, false));
	if (!view_is_valid(v) || !csv_vhd_try_map(v->disk, r->data.off, r->data.len, false, &e) || e.len < r->data.len)
		return job_offload(r, read_job);
	r->view.done = r->data.done;
	r->data.done = mapped_read_done;
	if (!e.data) {
		r->data.result = 0;
		mapped_read_done(&r->data, CSV_OK);
		return FREQ_LATER;
	}
	r->ref = chain_file_of(e.file)->ref;
	r->data.file = chain_file_of(e.file)->file;
	r->data.off = e.file_off;
	return read_body(r);
}

/* ---- write ---- */

static bool is_synchronous(const struct csv_freq *r)
{
	return r->data.sync || r->m->flags & MS_SYNCHRONOUS;
}

/* As on a block device, a write stops at the end of the disk, and one beyond it finds no space. */
static enum csv_err write_job(struct csv_freq *r)
{
	struct csv_view *v = r->view.entered;
	struct csv_why why;
	enum csv_err err = prepare(r, true, &why);
	size_t len = inside(v, r->data.off, r->data.len);
	void *buf = flat_buffer(r);

	if (!buf)
		return CSV_NOMEM;
	if (buf == r->mem)
		csv_iov_gather(r->data.iov, r->data.niov, 0, buf, len);
	if (err == CSV_OK)
		err = len ? csv_vhd_write(v->disk, buf, len, r->data.off, &why) : CSV_NOSPC;
	if (err == CSV_OK && is_synchronous(r))
		err = csv_vhd_flush(v->disk, &why);
	TRY(view_report(v->ref, "write", err, &why));
	r->u.io.result = r->data.result = len;
	freq_note_io(r);
	return CSV_OK;
}

enum csv_err view_write(struct csv_freq *r)
{
	struct csv_view *v = r->handle->view;
	struct csv_vhd_extent e;

	TRY(admit(r, true));
	r->data.append = r->u.io.full = false; /* the kernel has put the end of the disk in r->data.off */
	if (!v->owned || !csv_vhd_try_map(v->disk, r->data.off, r->data.len, true, &e) || e.len < r->data.len ||
	    (is_synchronous(r) && !csv_vhd_is_clean(v->disk)))
		return view_offload_change(r, write_job);
	r->data.off = e.file_off;
	return write_body(r);
}

/* ---- flush ---- */

static enum csv_err flush_job(struct csv_freq *r)
{
	struct csv_view *v = r->view.entered;
	struct csv_why why;

	csv_why_init(&why);
	TRY(view_report(v->ref, "flush", csv_vhd_flush(v->disk, &why), &why));
	if (r->u.io.datasync) {
		freq_note_io(r);
		return CSV_OK;
	}
	freq_again(r); /* for the container's times */
	return FREQ_LATER;
}

enum csv_err view_flush(struct csv_freq *r)
{
	struct csv_view *v = r->handle->view;

	TRY(view_enter(r, v));
	if (v->lost)
		return CSV_IO;
	return !v->owned || csv_vhd_is_clean(v->disk) ? CSV_OK : job_offload(r, flush_job);
}

/* ---- space ---- */

static enum csv_err is_thin_body(struct csv_freq *r)
{
	size_t len;

	TRY(freq_hold_inode(r, CSV_PR));
	return csv_xattr_get(&r->ctx, r->ref, CSV_XATTR_THIN, NULL, 0, &len);
}

/* As under Hyper-V, a fixed disk keeps its space, so that a full volume never stops its guest. */
static bool frees_space(const struct csv_freq *r, struct csv_view *v)
{
	return r->u.falloc.mode & FALLOC_FL_PUNCH_HOLE &&
	       (!v->fixed || job_run(v->m, v->ref, is_thin_body, NULL) == CSV_OK);
}

static enum csv_err zero_job(struct csv_freq *r)
{
	struct csv_view *v = r->view.entered;
	uint64_t off = r->u.falloc.off, len;
	struct csv_why why;
	enum csv_err err = prepare(r, true, &why);

	len = inside(v, off, r->u.falloc.len);
	if (err == CSV_OK && len < r->u.falloc.len && !(r->u.falloc.mode & FALLOC_FL_KEEP_SIZE))
		return CSV_NOSPC;
	if (err == CSV_OK && len)
		err = (frees_space(r, v) ? csv_vhd_discard : csv_vhd_write_zeroes)(v->disk, off, len, &why);
	if (err == CSV_OK && is_synchronous(r))
		err = csv_vhd_flush(v->disk, &why);
	return view_report(v->ref, "write zeros to", err, &why);
}

enum csv_err view_fallocate(struct csv_freq *r)
{
	int mode = r->u.falloc.mode & ~FALLOC_FL_KEEP_SIZE;

	if (mode != FALLOC_FL_PUNCH_HOLE && mode != FALLOC_FL_ZERO_RANGE)
		return CSV_NOTSUP;
	TRY(admit(r, true));
	return view_offload_change(r, zero_job);
}

static enum csv_err seek(struct csv_freq *r, struct csv_why *why)
{
	struct csv_view *v = r->view.entered;
	bool wants_data = r->u.seek.whence == SEEK_DATA;
	struct csv_vhd_extent e;
	uint64_t size;

	TRY(prepare(r, false, why));
	size = v->size;
	for (r->u.seek.found = r->u.seek.off; r->u.seek.found < size; r->u.seek.found += e.len) {
		TRY(csv_vhd_map(v->disk, r->u.seek.found, size - r->u.seek.found, &e, why));
		if (e.data == wants_data)
			return CSV_OK;
	}
	return wants_data || r->u.seek.off >= size ? CSV_NOENT : CSV_OK;
}

static enum csv_err seek_job(struct csv_freq *r)
{
	struct csv_why why;
	enum csv_err err;
	unsigned tries = 0;

	do
		err = seek(r, &why);
	while (chain_may_be_torn(err) && !r->view.entered->owned && ++tries < VIEW_READ_TRIES);
	return err == CSV_NOENT && !why.err ? err : view_report(r->ref, "map", err == CSV_NOENT ? CSV_IO : err, &why);
}

enum csv_err view_seek(struct csv_freq *r)
{
	TRY(admit(r, false));
	return job_offload(r, seek_job);
}

/* ---- size ---- */

static enum csv_err resize_job(struct csv_freq *r)
{
	struct csv_view *v = r->view.entered;
	struct csv_why why;
	enum csv_err err = prepare(r, true, &why);

	if (err == CSV_OK && r->u.set.size != v->size && r->m->handoffs &&
	    !csv_handoffs_may_take(r->m->handoffs, v->ref.ino))
		err = csv_fail(&why, CSV_BUSY, "try again afterwards", "its VM is migrating");
	if (err == CSV_OK) {
		enum csv_err noted;

		pthread_mutex_lock(&v->loading);
		err = csv_vhd_grow(v->disk, r->u.set.size, &why);
		noted = view_note_size(v, &why);
		pthread_mutex_unlock(&v->loading);
		err = err ? err : noted;
	}
	TRY(view_report(v->ref, "resize", err, &why));
	view_leave(r);
	r->u.set.truncate = false;
	freq_again(r);
	return FREQ_LATER;
}

enum csv_err view_resize(struct csv_freq *r)
{
	/* O_TRUNC and truncate(2) come without a handle. */
	if (!r->handle || !r->handle->view)
		return CSV_INVAL;
	TRY(admit(r, true));
	return job_offload(r, resize_job);
}
