/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The first steps of most bodies: naming locks, and getting the inode's attributes and file. */
#include "fs/data/counts.h"
#include "fs/lease/lease.h"
#include "fs/lock/volume.h"
#include "fs/request/idle.h"
#include "fs/request/request.h"

/* ---- locks ---- */

void freq_note_change(struct csv_freq *r)
{
	if (r->changes || !r->front)
		return;
	r->changes = true;
	idle_change_begins(r->m, r->io);
}

enum csv_err freq_hold_volume(struct csv_freq *r)
{
	enum csv_err err = csv_volume_hold(&r->op);

	freq_note_change(r);
	return err == CSV_WAIT ? CSV_OK : err;
}

enum csv_err freq_hold(struct csv_freq *r, enum csv_res_type type, uint64_t id, enum csv_mode mode)
{
	enum csv_err err = mode == CSV_EX ? freq_hold_volume(r) : CSV_OK;

	if (err == CSV_OK)
		err = csv_hold(&r->op, csv_res(type, id), mode);
	return err == CSV_WAIT ? CSV_OK : err;
}

enum csv_err freq_hold_ags(struct csv_freq *r)
{
	TRY(freq_hold_volume(r));
	if (r->wants_counts) {
		enum csv_err err = r->groups.impatient ? csv_hold_impatient(&r->op, CSV_COUNTS_RES)
						       : csv_hold(&r->op, CSV_COUNTS_RES, CSV_EX);

		if (err != CSV_OK && err != CSV_WAIT && err != CSV_BUSY)
			return err;
		r->ctx.counts = err == CSV_OK;
		r->ctx.keep_blocks |= err == CSV_BUSY;
	}
	return csv_groups_hold(&r->groups, &r->op, &r->ctx, atomic_load(&r->m->ag_hint));
}

/* ---- the inode ---- */

enum csv_err freq_hold_inode(struct csv_freq *r, enum csv_mode mode)
{
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, mode));
	return freq_missing(r);
}

enum csv_err freq_hold_attr(struct csv_freq *r, enum csv_mode mode)
{
	TRY(freq_hold_inode(r, mode));
	return csv_getattr(&r->ctx, r->ref, &r->attr);
}

void freq_set_handle(struct csv_freq *r, struct csv_handle *h)
{
	r->handle = h;
	r->ref = csv_handle_ref(r->m->handles, h);
	r->data.file = h->view ? NULL : h->file;
}

static void at_least(struct timespec *t, struct timespec least)
{
	if (least.tv_sec > t->tv_sec || (least.tv_sec == t->tv_sec && least.tv_nsec > t->tv_nsec))
		*t = least;
}

/* While an image is leased its times are its holder's. */
static void lease_times(struct csv_freq *r)
{
	struct timespec mtime, ctime;

	if (!csv_lease_times(r->m->leases, r->attr.ref, &mtime, &ctime))
		return;
	at_least(&r->attr.mtime, mtime);
	at_least(&r->attr.ctime, ctime);
}

enum csv_err freq_getattr(struct csv_freq *r, struct csv_iref ref)
{
	enum csv_err err = csv_getattr(&r->ctx, ref, &r->attr);

	if (err != CSV_OK || !S_ISREG(r->attr.mode))
		return err;
	if (r->attr.lease)
		lease_times(r);
	csv_data_overlay(r->m->data, &r->attr);
	return CSV_OK;
}

enum csv_err freq_file(struct csv_freq *r, struct csv_iref ref)
{
	return r->file ? CSV_OK : csv_file_get(r->m->data, ref, &r->file);
}

/*
 * What the lease block says.  Ours is in memory.  Nobody's lock: the block, wherever it is at the moment.  Another's
 * lock: it was written home before the open that took it was answered.
 */
enum csv_err image_lease_now(struct csv_freq *r, struct csv_lease *l)
{
	struct csv_fs *fs = &r->m->fs;
	enum csv_err err;

	if (csv_lease_held(r->m->leases, r->attr.ref, l))
		return CSV_OK;
	err = csv_hold_noqueue(&r->op, csv_res(CSV_RES_LEASE, r->attr.ref.ino), CSV_PR);
	if (err == CSV_BUSY)
		return csv_lease_peek(fs, r->attr.ref, r->attr.lease, l);
	if (err != CSV_OK)
		return err;
	csv_fs_lock_shared(fs);
	err = csv_lease_read(fs, r->attr.ref, r->attr.lease, l);
	csv_fs_unlock(fs);
	return err;
}

enum csv_err freq_other_writer(struct csv_freq *r, struct csv_lease *l)
{
	if (!r->attr.lease)
		return CSV_OK;
	TRY(image_lease_now(r, l));
	if (l->mode == CSV_LEASE_NONE || csv_lease_is_own(r->m->leases, l) || !csv_lease_alive(r->m->leases, l))
		return CSV_OK;
	return CSV_LEASED;
}
