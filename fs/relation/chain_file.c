/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The engine's files on the volume.  Each call is a request of our own, which takes its locks like a program's request
 * and for which the calling thread waits.  It passes no gate of a handoff: the request that it serves has done that.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/param.h>

#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lock/cache.h"
#include "fs/relation/chain_file.h"
#include "fs/request/view_ops.h"
#include "lib/lock/lock_use.h"

#define PIECE (1u << 20)

static enum csv_err file_request(struct csv_vhd_file *base, bool writes, freq_body body, void *arg, struct csv_freq **r)
{
	struct chain_file *f = chain_file_of(base);

	CSV_ASSERT(!writes || f->writable);
	*r = job_request(f->m, f->ref, body, arg);
	if (!*r)
		return CSV_NOMEM;
	(*r)->data.file = f->file;
	return CSV_OK;
}

/* ---- data ---- */

static void end_request(struct csv_data_req *req, enum csv_err err)
{
	freq_end(csv_list_entry(req, struct csv_freq, data), err);
}

static void note_result(struct csv_freq *r)
{
	*(size_t *)r->job.arg = r->data.result;
}

static enum csv_err transfer(struct csv_vhd_file *f, bool write, void *buf, size_t len, uint64_t off, size_t *done)
{
	struct csv_freq *r;

	TRY(file_request(f, write, write ? write_body : read_body, done, &r));
	csv_data_set_buffer(&r->data, buf, MIN(len, PIECE));
	r->data.off = off;
	r->data.done = end_request;
	r->u.io.kill_suid = true;
	r->u.io.full = !chain_file_of(f)->announced; /* makes the readers of other nodes drop their tables */
	r->reply = note_result;
	return freq_run(r);
}

static enum csv_err file_read(struct csv_vhd_file *f, void *buf, size_t len, uint64_t off)
{
	size_t at = 0;

	for (size_t done = PIECE; at < len && done == PIECE; at += done)
		TRY(transfer(f, false, (char *)buf + at, len - at, off + at, &done));
	memset((char *)buf + at, 0, len - at);
	return CSV_OK;
}

static enum csv_err file_write(struct csv_vhd_file *f, const void *buf, size_t len, uint64_t off)
{
	for (size_t at = 0, done; at < len; at += done)
		TRY(transfer(f, true, (char *)(uintptr_t)buf + at, len - at, off + at, &done));
	chain_file_of(f)->announced = true;
	return CSV_OK;
}

static enum csv_err sync_body(struct csv_freq *r)
{
	r->data.done = end_request;
	csv_data_sync(r->m->data, &r->data, true);
	return FREQ_LATER;
}

static enum csv_err file_sync(struct csv_vhd_file *f)
{
	struct csv_freq *r;

	TRY(file_request(f, false, sync_body, NULL, &r));
	return freq_run(r);
}

/* ---- size and space ---- */

static enum csv_err size_body(struct csv_freq *r)
{
	TRY(freq_hold_attr(r, CSV_PR));
	*(uint64_t *)r->job.arg = r->attr.size;
	return CSV_OK;
}

static enum csv_err file_size(struct csv_vhd_file *f, uint64_t *size)
{
	return job_run(chain_file_of(f)->m, chain_file_of(f)->ref, size_body, size);
}

static enum csv_err set_size_body(struct csv_freq *r)
{
	r->groups.impatient = true;
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	return truncate_start(r);
}

static enum csv_err file_set_size(struct csv_vhd_file *f, uint64_t size)
{
	struct csv_freq *r;

	TRY(file_request(f, true, set_size_body, NULL, &r));
	r->u.set.size = size;
	return freq_run(r);
}

static enum csv_err change_space(struct csv_vhd_file *f, int mode, uint64_t off, uint64_t len)
{
	struct csv_freq *r;

	TRY(file_request(f, true, falloc_body, NULL, &r));
	r->ctx.exact_punch = !chain_file_of(f)->frees_runs;
	r->u.falloc.mode = mode | FALLOC_FL_KEEP_SIZE;
	r->u.falloc.off = off;
	r->u.falloc.len = len;
	return freq_run(r);
}

static enum csv_err file_allocate(struct csv_vhd_file *f, uint64_t off, uint64_t len)
{
	return change_space(f, 0, off, len);
}

static enum csv_err file_zero(struct csv_vhd_file *f, uint64_t off, uint64_t len, bool punch)
{
	return change_space(f, punch ? FALLOC_FL_PUNCH_HOLE : FALLOC_FL_ZERO_RANGE, off, len);
}

struct data_range {
	uint64_t from, start, end;
};

/* The range ends with its first extent.  The next hole of a full file may be far away, and the engine asks often. */
static enum csv_err seek_body(struct csv_freq *r)
{
	struct data_range *range = r->job.arg;
	struct csv_fs *fs = &r->m->fs;
	struct csv_buf *inode;
	struct csv_map map;
	enum csv_err err;

	TRY(freq_hold_attr(r, CSV_PR));
	TRY(csv_map_seek(fs, r->ref, range->from, true, &range->start));
	csv_fs_lock_shared(fs);
	err = csv_inode_get(fs, r->ref, &inode);
	if (err == CSV_OK) {
		uint64_t first = range->start >> CSV_BLOCK_SHIFT;

		err = csv_map_lookup(fs, inode, first, CSV_MAP_BLOCKS_MAX - first, &map);
		csv_buf_put(fs, inode);
	}
	csv_fs_unlock(fs);
	if (err == CSV_OK)
		range->end = (map.lblk + map.len) << CSV_BLOCK_SHIFT;
	return err;
}

static enum csv_err file_seek_data(struct csv_vhd_file *f, uint64_t off, uint64_t *start, uint64_t *end)
{
	struct data_range range = { .from = off, .end = UINT64_MAX };
	enum csv_err err = job_run(chain_file_of(f)->m, chain_file_of(f)->ref, seek_body, &range);

	*start = err == CSV_NOENT ? UINT64_MAX : range.start;
	*end = range.end;
	return err == CSV_NOENT ? CSV_OK : err;
}

/* ---- opening and closing ---- */

struct csv_res chain_pinned_lock(const struct chain_file *f, enum chain_pin pin)
{
	if (pin == CHAIN_PIN_USE)
		return csv_res_use(f->ref.ino);
	return csv_res(pin == CHAIN_PIN_OPEN ? CSV_RES_OPEN : CSV_RES_LEASE, f->ref.ino);
}

void chain_file_unpin(struct chain_file *f, unsigned pins)
{
	for (unsigned pin = CHAIN_PIN_LEASE; pin; pin >>= 1)
		if (pin & pins & f->pins)
			csv_hold_unpin(f->m->locks, chain_pinned_lock(f, pin));
	f->pins &= ~pins;
}

static void file_close(struct csv_vhd_file *base)
{
	struct chain_file *f = chain_file_of(base);
	struct csv_freq *last_close = freq_new_own(f->m, closed_body);

	csv_file_put(f->m->data, f->file);
	chain_file_unpin(f, CHAIN_PIN_PARENT);
	if (last_close) {
		last_close->ref = f->ref;
		last_close->slow = true;
		freq_start(last_close);
	}
	free(f->folders);
	free(f);
}

/* Only a view changes tables, and it keeps the changes for a successor. */
static enum csv_err file_shadow_make(struct csv_vhd_file *f, const void *page, struct csv_vhd_shadow *shadow)
{
	return chain_file_of(f)->m->view_ops->shadow_make(f, page, shadow);
}

static void file_shadow_drop(struct csv_vhd_file *f, void *id)
{
	chain_file_of(f)->m->view_ops->shadow_drop(f, id);
}

static const struct csv_vhd_file_ops file_ops = {
	.read = file_read,
	.write = file_write,
	.sync = file_sync,
	.size = file_size,
	.set_size = file_set_size,
	.allocate = file_allocate,
	.zero = file_zero,
	.seek_data = file_seek_data,
	.close = file_close,
	.shadow_make = file_shadow_make,
	.shadow_drop = file_shadow_drop,
};

enum csv_err chain_hold_unwritten(struct csv_freq *r)
{
	struct csv_res lease = csv_res(CSV_RES_LEASE, r->ref.ino);
	enum csv_err err = csv_hold_noqueue(&r->op, lease, CSV_PR);

	if (err != CSV_OK)
		return err == CSV_BUSY ? CSV_LEASED : err;
	/* This node's own holds do not exclude each other.  And a pin on a lock in EX would keep other readers out. */
	if (csv_lease_in_use(r->m->leases, r->ref) || (r->m->handoffs && csv_locks_mode(r->m->locks, lease) == CSV_EX))
		return CSV_LEASED;
	return CSV_OK;
}

/* The pin on lease.I stops every writer, also one of the last release.  The pin on use.I protects the file's names. */
static enum csv_err hold_parent(struct csv_freq *r)
{
	enum csv_err err;

	if (!r->attr.lease && !r->m->fs.readonly)
		return CSV_INVAL;
	if (r->attr.flags & CSV_INODE_SHARED)
		return CSV_PERM; /* its writers hold lease.I in PR too */
	TRY(csv_hold(&r->op, csv_res_use(r->ref.ino), CSV_PR));
	err = chain_hold_unwritten(r);
	return err == CSV_LEASED && r->pauses < FREQ_PAUSES_RELEASE ? freq_pause(r) : err;
}

struct pinning {
	struct chain_file *f;
	unsigned pins;
};

static enum csv_err pin_body(struct csv_freq *r)
{
	const struct pinning *p = r->job.arg;
	struct chain_file *f = p->f;

	TRY(freq_hold(r, CSV_RES_OPEN, r->ref.ino, CSV_PR));
	TRY(freq_hold_attr(r, CSV_PR));
	if (p->pins & CHAIN_PIN_LEASE)
		TRY(hold_parent(r));
	else if (p->pins & CHAIN_PIN_USE)
		TRY(csv_hold(&r->op, csv_res_use(r->ref.ino), CSV_PR));
	if (!f->file) {
		f->ref = r->attr.ref;
		TRY(csv_file_get(r->m->data, f->ref, &f->file));
	}
	for (unsigned pin = CHAIN_PIN_LEASE; pin; pin >>= 1)
		if (pin & p->pins & ~f->pins)
			csv_hold_pin(&r->op, chain_pinned_lock(f, pin));
	f->pins |= p->pins;
	return CSV_OK;
}

enum csv_err chain_file_pin(struct chain_file *f, unsigned pins)
{
	return job_run(f->m, f->ref, pin_body, &(struct pinning){ f, pins });
}

static struct chain_file *file_new(struct csv_mount *m, struct csv_iref ref)
{
	struct chain_file *f = malloc(sizeof(*f));

	if (f)
		*f = (struct chain_file){ .base = { .ops = &file_ops, .inode = ref.ino }, .m = m, .ref = ref };
	return f;
}

enum csv_err chain_file_adopt(struct csv_mount *m, struct csv_iref ref, struct chain_file **f)
{
	*f = file_new(m, ref);
	if (!*f)
		return CSV_NOMEM;
	return csv_file_get(m->data, ref, &(*f)->file);
}

enum csv_err chain_file_open(struct csv_mount *m, struct csv_iref ref, bool parent, struct chain_file **out)
{
	struct chain_file *f = file_new(m, ref);
	enum csv_err err;

	if (!f)
		return CSV_NOMEM;
	err = chain_file_pin(f, parent ? CHAIN_PIN_PARENT : CHAIN_PIN_OPEN);
	if (err == CSV_OK)
		*out = f;
	else
		free(f);
	return err;
}
