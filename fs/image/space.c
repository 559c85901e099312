/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Where a file has blocks: fallocate, SEEK_DATA, SEEK_HOLE. */
#include <errno.h>
#include <fcntl.h>
#include <linux/falloc.h>
#include <unistd.h>

#include "fs/fuse/disk.h"
#include "fs/fuse/inuse.h"
#include "fs/fuse/once.h"
#include "fs/fuse/ops.h"
#include "fs/fuse/shared.h"
#include "fs/view/view.h"

/* In a worker; no other I/O touches the file. */
static void falloc_go(struct csv_data_gate *g)
{
	struct csv_freq *r = csv_list_entry(g, struct csv_freq, gate);
	enum csv_err err =
	    ONCE(r, csv_fallocate(&r->ctx, r->ref, r->u.falloc.mode, r->u.falloc.off, r->u.falloc.len, &r->tid));

	if (err == CSV_OK) {
		csv_file_times_forget(r->gate.file);
		csv_file_note_tid(r->gate.file, r->tid);
	}
	csv_data_gate_close(g);
	freq_end(r, err);
}

enum csv_err falloc_body(struct csv_freq *r)
{
	struct csv_gates *g;

	if (view_comes_first(r))
		return view_fallocate(r);
	if (shared_request(r))
		return shared_fallocate(r);
	TRY(freq_wait(r, true));
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	TRY(disk_lease_late(r));
	/* A VM's discard does not wait for another node's path. */
	r->groups.impatient = !r->handle || r->handle->lease;
	if (r->handle && r->u.falloc.mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE))
		TRY(inuse_check_handle(r));
	TRY(privs_drop(r, r->ctx.uid != 0));
	TRY(freq_enter(r, true, &g));
	r->gate.file = r->data.file;
	r->gate.go = falloc_go;
	csv_data_gate_open(r->m->data, &r->gate, 0, UINT64_MAX);
	freq_leave(g);
	return FREQ_LATER;
}

void op_fallocate(fuse_req_t req, fuse_ino_t node, int mode, off_t off, off_t len, struct fuse_file_info *fi)
{
	struct csv_handle *h = csv_handle_find(freq_mount(req)->handles, fi->fh);
	struct csv_freq *r;

	if (!h || off < 0 || len <= 0) {
		fuse_reply_err(req, h ? EINVAL : EBADF);
		return;
	}
	r = freq_new(req, falloc_body);
	if (!r)
		return;
	freq_set_handle(r, h);
	r->slow = true;
	r->io = true;
	r->u.falloc.mode = mode;
	r->u.falloc.off = (uint64_t)off;
	r->u.falloc.len = (uint64_t)len;
	once_start(r, NULL);
}

static enum csv_err seek_body(struct csv_freq *r)
{
	if (view_comes_first(r))
		return view_seek(r);
	if (shared_request(r))
		return shared_seek(r);
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_PR));
	TRY(freq_missing(r));
	return csv_map_seek(&r->m->fs, r->ref, r->u.seek.off, r->u.seek.whence == SEEK_DATA, &r->u.seek.found);
}

static void reply_seek(struct csv_freq *r)
{
	fuse_reply_lseek(r->req, (off_t)r->u.seek.found);
}

void op_lseek(fuse_req_t req, fuse_ino_t node, off_t off, int whence, struct fuse_file_info *fi)
{
	struct csv_handle *h = csv_handle_find(freq_mount(req)->handles, fi->fh);
	struct csv_freq *r;

	if (!h) {
		fuse_reply_err(req, EIO); /* a crash has taken it (K4) */
		return;
	}
	if ((whence != SEEK_DATA && whence != SEEK_HOLE) || off < 0) {
		fuse_reply_err(req, off < 0 ? ENXIO : EINVAL);
		return;
	}
	r = freq_new(req, seek_body);
	if (!r)
		return;
	r->ref = freq_ref(r->m, node);
	r->handle = h;
	r->reply = reply_seek;
	r->noent = ENXIO;
	r->u.seek.off = (uint64_t)off;
	r->u.seek.whence = whence;
	freq_start(r);
}
