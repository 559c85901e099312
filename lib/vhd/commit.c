/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The life of a writer: it begins, commits changed pages, and settles. */
#include "lib/vhd/vhdx.h"

#define DIRTY_PAGES_MAX 512u

enum csv_err vhd_check_writable(const struct csv_vhd *d, struct csv_why *why)
{
	enum csv_err failure = d->failure;

	if (!d->writable)
		return vhd_fail(d, why, CSV_ROFS, "", "the disk is open only for reading");
	if (failure)
		return vhd_fail(d, why, CSV_IO, "close the disk and open it again",
				"writes may have been lost after an earlier error (%s)", csv_err_text(failure));
	return CSV_OK;
}

/* Rule V4: in these two cases a guest could forge the signature that the name favours (see detect() in open.c). */
enum csv_err vhd_check_name(const struct csv_vhd *d, uint64_t end, struct csv_why *why)
{
	if (d->format == d->named)
		return CSV_OK;
	if (d->format == CSV_VHD_VHDX)
		return vhd_fail(d, why, CSV_INVAL, "rename it to end in .vhdx",
				"a VHDX named as a VHD cannot be written");
	if (!d->h.block_size && (end + VHD_SECTOR) % MIB == 0)
		return vhd_fail(d, why, CSV_INVAL, "rename it to end in .vhd",
				"a fixed VHD of this size cannot be written while it is named as a VHDX");
	return CSV_OK;
}

static enum csv_err begin(struct csv_vhd *d, const struct csv_vhd_id *id, struct csv_why *why)
{
	uint64_t used_end = d->h.end;

	TRY(vhd_check_name(d, d->h.end, why));
	if (!d->h.block_size)
		return CSV_OK;
	if (!d->verified)
		TRY(vhd_verify(d, &used_end, why));
	d->verified = true;
	/* A writer that was killed may have left changes that we have read but that are not durable yet. */
	TRY(vhd_sync(d, why));
	TRY(d->driver->begin(d, id, why));
	d->h.next = align_up(used_end, d->format == CSV_VHD_VHD ? VHD_SECTOR : MIB);
	if (d->h.next <= d->h.end)
		return vhd_trim(d, why);
	/* The last block of a VHDX is incomplete, so its last sector would be guest data at an odd length. */
	TRY(vhd_set_size(d, d->h.next, why));
	d->h.end = d->h.next;
	return vhd_sync(d, why);
}

enum csv_err vhd_begin(struct csv_vhd *d, const struct csv_vhd_id *id, struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_check_writable(d, why));
	err = begin(d, id, why);
	d->writing = !err;
	/* A reload would drop inherited pages, and with them acknowledged writes. */
	if (err && d->ndirty)
		d->failure = err;
	d->loaded = !err || d->ndirty;
	return err;
}

/* Only pages from csv_vhd_inherit() are dirty before a writer has begun.  Needs the state lock. */
static bool has_inherited(const struct csv_vhd *d)
{
	return !d->writing && d->ndirty;
}

/* Rule V1: the sync makes durable the data that the batch refers to, and the pages of the log entry before. */
static enum csv_err write_batch(struct csv_vhd *d, struct csv_why *why)
{
	while (d->batch->done < d->batch->count) {
		TRY(vhd_sync(d, why));
		TRY(d->driver->commit(d, d->batch, why));
	}
	vhd_batch_release(d);
	return CSV_OK;
}

static enum csv_err commit(struct csv_vhd *d, struct csv_why *why)
{
	TRY(vhd_check_writable(d, why));
	/* A batch that failed is finished first, because its log entry may be the only whole copy of its pages. */
	if (d->batch)
		TRY(write_batch(d, why));
	TRY(vhd_batch_take(d, why));
	return d->batch ? write_batch(d, why) : vhd_sync(d, why);
}

enum csv_err vhd_commit(struct csv_vhd *d, struct csv_why *why)
{
	enum csv_err err;

	pthread_mutex_lock(&d->committing);
	err = commit(d, why);
	pthread_mutex_unlock(&d->committing);
	return err;
}

enum csv_err vhd_throttle(struct csv_vhd *d, struct csv_why *why)
{
	return d->ndirty < DIRTY_PAGES_MAX ? CSV_OK : vhd_commit(d, why);
}

enum csv_err csv_vhd_flush(struct csv_vhd *d, struct csv_why *why)
{
	enum csv_err err;

	pthread_rwlock_rdlock(&d->state);
	if (has_inherited(d)) {
		vhd_leave(d);
		pthread_rwlock_wrlock(&d->state);
	}
	err = has_inherited(d) ? vhd_begin(d, NULL, why) : CSV_OK;
	if (!err && d->writable)
		err = vhd_commit(d, why);
	vhd_leave(d);
	return err;
}

bool csv_vhd_is_clean(struct csv_vhd *d)
{
	bool clean = false;

	if (pthread_rwlock_tryrdlock(&d->state))
		return false;
	if (!pthread_mutex_trylock(&d->committing)) {
		clean = !d->batch && !d->ndirty && !d->failure;
		pthread_mutex_unlock(&d->committing);
	}
	vhd_leave(d);
	return clean;
}

enum csv_err csv_vhd_may_write(struct csv_vhd *d, struct csv_why *why)
{
	uint64_t used_end;
	enum csv_err err;

	TRY(vhd_enter(d, true, why));
	err = vhd_check_name(d, d->h.end, why);
	if (!err && d->h.block_size && !d->verified)
		err = vhd_verify(d, &used_end, why);
	vhd_leave(d);
	return err;
}

enum csv_err vhd_settle(struct csv_vhd *d, struct csv_why *why)
{
	enum csv_err err = CSV_OK;

	if (has_inherited(d))
		TRY(vhd_begin(d, NULL, why));
	if (!d->writing)
		return d->failure ? vhd_check_writable(d, why) : CSV_OK;
	TRY(vhd_commit(d, why));
	d->writing = false;
	if (d->format == CSV_VHD_VHDX)
		err = vhdx_log_close(d, why);
	if (!err && d->h.block_size)
		err = vhd_trim(d, why);
	d->loaded = !err;
	return err;
}

enum csv_err csv_vhd_settle(struct csv_vhd *d, struct csv_why *why)
{
	enum csv_err err;

	pthread_rwlock_wrlock(&d->state);
	err = vhd_settle(d, why);
	if (!err && d->writable && d->loaded && d->h.vhdx.nredo) {
		err = vhd_sync(d, why);
		if (!err)
			err = vhdx_log_replay(d, why);
		d->loaded = !err;
	}
	vhd_leave(d);
	return err;
}
