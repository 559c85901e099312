/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * copy_file_range: a read and a write in one request, each under its own locks, as if a program did both; only that the
 * data do not go through the kernel and back.  One piece is copied at a time: who wants more asks again.
 * Whole blocks are shared instead where that is possible (copy_share.c).
 */
#include <fcntl.h>
#include <stdlib.h>

#include "fs/image/steps.h"

static void copy_read(struct csv_data_req *req, enum csv_err err)
{
	struct csv_freq *r = csv_list_entry(req, struct csv_freq, data);
	struct csv_handle *to = r->u.io.copy_to;
	size_t len = req->result;

	if (err != CSV_OK || len == 0) {
		freq_end(r, err);
		return;
	}
	r->m->view_ops->leave(r);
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

void copy_data(struct csv_freq *r, struct csv_handle *from, uint64_t from_off, struct csv_handle *to, uint64_t to_off,
	       size_t len)
{
	r->body = read_body;
	len = len < COPY_PIECE ? len : COPY_PIECE;
	r->handle = from;
	freq_count(r, CSV_STATS_READ);
	r->ref = from->ref;
	r->u.io.copy_to = to;
	r->u.io.copy_off = to_off;
	r->u.io.kill_suid = r->ctx.uid != 0;
	if (posix_memalign(&r->mem, CSV_BLOCK_SIZE, len ? len : 1)) {
		r->mem = NULL;
		freq_end(r, CSV_NOMEM);
		return;
	}
	r->data = (struct csv_data_req){ .file = from->file, .off = from_off, .done = copy_read };
	csv_data_set_buffer(&r->data, r->mem, len);
	freq_start(r);
}
