/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Where a file has blocks: fallocate, truncation, SEEK_DATA, SEEK_HOLE. */
#include <fcntl.h>
#include <linux/falloc.h>
#include <unistd.h>

#include "fs/image/disk.h"
#include "fs/image/inuse.h"
#include "fs/image/shared.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/request/once.h"

bool gate_holds_back(struct csv_freq *r, uint64_t off, uint64_t len)
{
	if (csv_snapshot_admits(r->gate.file, off, len))
		return false;
	csv_data_gate_close(&r->gate);
	freq_hold_back(r, r->gate.file, off, len);
	return true;
}

/* In a worker; no other I/O touches the file. */
static void falloc_go(struct csv_data_gate *g)
{
	struct csv_freq *r = csv_list_entry(g, struct csv_freq, gate);
	enum csv_err err;

	if (gate_holds_back(r, r->u.falloc.off, r->u.falloc.len))
		return;
	err = ONCE(r, csv_fallocate(&r->ctx, r->ref, r->u.falloc.mode, r->u.falloc.off, r->u.falloc.len, &r->tid));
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
		return r->m->view_ops->fallocate(r);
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

void image_fallocate(struct csv_freq *r, struct csv_handle *h, int mode, uint64_t off, uint64_t len)
{
	CSV_ASSERT(len > 0);
	r->body = falloc_body;
	freq_set_handle(r, h);
	r->slow = true;
	r->io = true;
	r->ctx.reserves = true;
	r->u.falloc.mode = mode;
	r->u.falloc.off = off;
	r->u.falloc.len = len;
	once_start(r, NULL);
}

/* A truncation without a write handle had a share in the lease of its own. */
static enum csv_err unlease_body(struct csv_freq *r)
{
	return freq_unlease(r) == CSV_WAIT ? CSV_WAIT : r->u.set.err;
}

/* In a worker; no other I/O touches the file. */
static void truncate_go(struct csv_data_gate *g)
{
	struct csv_freq *r = csv_list_entry(g, struct csv_freq, gate);
	enum csv_err err;

	if (gate_holds_back(r, r->u.set.size, UINT64_MAX))
		return;
	err = ONCE(r, csv_truncate(&r->ctx, r->ref, r->u.set.size, &r->attr, &r->tid));
	if (err == CSV_OK) {
		csv_file_times_forget(r->file);
		csv_file_note_tid(r->file, r->tid);
	}
	csv_data_gate_close(g);
	if (r->lease && err != CSV_WAIT && err != CSV_NOSPC) {
		r->u.set.err = err;
		freq_next(r, unlease_body);
		return;
	}
	freq_end(r, err);
}

enum csv_err truncate_start(struct csv_freq *r)
{
	struct csv_gates *g;

	TRY(freq_file(r, r->ref));
	TRY(freq_enter(r, true, &g));
	r->gate.file = r->file;
	r->gate.go = truncate_go;
	csv_data_gate_open(r->m->data, &r->gate, 0, UINT64_MAX);
	freq_leave(g);
	return FREQ_LATER;
}

static enum csv_err seek_body(struct csv_freq *r)
{
	if (view_comes_first(r))
		return r->m->view_ops->seek(r);
	if (shared_request(r))
		return shared_seek(r);
	TRY(freq_hold_inode(r, CSV_PR));
	return csv_map_seek(&r->m->fs, r->ref, r->u.seek.off, r->u.seek.whence == SEEK_DATA, &r->u.seek.found);
}

void image_seek(struct csv_freq *r, struct csv_handle *h, uint64_t off, int whence)
{
	CSV_ASSERT(whence == SEEK_DATA || whence == SEEK_HOLE);
	r->body = seek_body;
	freq_set_handle(r, h);
	r->u.seek.off = off;
	r->u.seek.whence = whence;
	freq_start(r);
}
