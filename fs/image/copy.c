/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * copy_file_range: a read and a write in one request, each under its own locks, as if a program did both; only that the
 * data do not go through the kernel and back.  One piece is copied at a time: who wants more asks again.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "fs/fuse/ops.h"
#include "fs/view/view.h"

#define PIECE (1u << 20)

static void copy_read(struct csv_data_req *req, enum csv_err err)
{
	struct csv_freq *r = csv_list_entry(req, struct csv_freq, data);
	struct csv_handle *to = r->u.io.copy_to;
	size_t len = req->result;

	if (err != CSV_OK || len == 0) {
		freq_end(r, err);
		return;
	}
	view_leave(r);
	r->timer.bytes = len;
	csv_io_end(&r->timer, false);
	r->handle = to;
	freq_count(r, CSV_STATS_WRITE);
	r->ref = to->ref;
	r->data = (struct csv_data_req){
		.file = to->file,
		.off = r->u.io.copy_off,
		.sync = to->flags & O_DSYNC,
	};
	csv_data_set_buffer(&r->data, r->mem, len);
	freq_next(r, write_body);
}

void op_copy_file_range(fuse_req_t req, fuse_ino_t node_in, off_t off_in, struct fuse_file_info *fi_in,
			fuse_ino_t node_out, off_t off_out, struct fuse_file_info *fi_out, size_t len, int flags)
{
	struct csv_mount *m = freq_mount(req);
	struct csv_handle *from = csv_handle_find(m->handles, fi_in->fh), *to = csv_handle_find(m->handles, fi_out->fh);
	struct csv_freq *r;

	if (!from || !to || flags) {
		fuse_reply_err(req, flags ? EINVAL : EBADF);
		return;
	}
	r = freq_new(req, read_body);
	if (!r)
		return;
	len = len < PIECE ? len : PIECE;
	r->handle = from;
	freq_count(r, CSV_STATS_READ);
	r->ref = from->ref;
	r->reply = reply_write;
	r->u.io.copy_to = to;
	r->u.io.copy_off = (uint64_t)off_out;
	r->u.io.kill_suid = r->ctx.uid != 0;
	if (posix_memalign(&r->mem, CSV_BLOCK_SIZE, len ? len : 1)) {
		r->mem = NULL;
		freq_end(r, CSV_NOMEM);
		return;
	}
	r->data = (struct csv_data_req){ .file = from->file, .off = (uint64_t)off_in, .done = copy_read };
	csv_data_set_buffer(&r->data, r->mem, len);
	freq_start(r);
}
