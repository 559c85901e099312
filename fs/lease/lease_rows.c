/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A lease has its row before its block is written, and until it has been given back.  One that was being taken or given
 * back is restored as held.  Nobody then asks for a share, or its RELEASE comes again, so it is given back either way.
 * That changes the block only if it names this mount.
 */
#include "fs/lease/lease_rows.h"

#include <stdlib.h>
#include <string.h>

#include "fs/lease/lease_int.h"
#include "fs/lock/survive.h"

#define ROWS_MAX (1u << 22)

struct row {
	struct csv_iref image;
	enum lease_state state;
	bool late, times;
	uint8_t taken_by[16];
	struct csv_lease l;
	struct csv_claim claim; /* if its LUN is watched */
};

enum csv_err csv_lease_rows_open(struct csv_leases *ls)
{
	return csv_rows_open("leases", sizeof(struct row), ROWS_MAX, &ls->rows);
}

void csv_lease_changed(struct lease_image *im)
{
	struct row row = { .image = im->image, .state = im->state, .late = im->late, .times = im->times, .l = im->l };

	CSV_ASSERT_NO(csv_lease_violation(im));
	memcpy(row.taken_by, im->taken_by, sizeof(row.taken_by));
	if (im->watch)
		row.claim = im->watch->claim;
	csv_rows_put(im->ls->rows, &im->row, &row, sizeof(row));
}

/* ---- the successor ---- */

struct inheriting {
	struct csv_leases *ls;
	struct csv_lease_ref **shares;
	unsigned count;
};

static enum csv_err new_share(struct lease_image *im, struct csv_lease_ref **ref)
{
	*ref = malloc(sizeof(**ref));
	if (!*ref)
		return CSV_NOMEM;
	(*ref)->im = im;
	im->shares++;
	return CSV_OK;
}

/* The lock is missing if it had not been granted yet, or was given up already. */
static bool is_still_here(struct csv_leases *ls, const struct row *row)
{
	return row->state == LEASE_GONE || row->late ||
	       csv_locks_repin(ls->cfg.locks, csv_res(CSV_RES_LEASE, row->image.ino), CSV_EX);
}

static enum csv_err inherit(void *arg, const void *saved, uint32_t number)
{
	const struct row row = *(const struct row *)saved;
	struct inheriting *in = arg;
	struct csv_leases *ls = in->ls;
	struct lease_image *im;
	enum csv_err err;

	if (!is_still_here(ls, &row)) {
		csv_rows_del(ls->rows, &number);
		return CSV_OK;
	}
	in->shares = reallocarray(in->shares, in->count + 1, sizeof(struct csv_lease_ref *));
	pthread_mutex_lock(&ls->mutex);
	im = in->shares ? csv_lease_image_new(ls, row.image) : NULL;
	if (im) {
		im->row = number;
		im->state = row.state == LEASE_GONE ? LEASE_GONE : LEASE_HELD;
		im->late = row.late;
		im->times = row.times;
		im->l = row.l;
		memcpy(im->taken_by, row.taken_by, sizeof(im->taken_by));
	}
	err = im ? new_share(im, &in->shares[in->count++]) : CSV_NOMEM;
	pthread_mutex_unlock(&ls->mutex);
	if (err == CSV_OK && *row.claim.lun)
		csv_lun_watch(ls, row.image, &row.claim);
	return err;
}

enum csv_err csv_leases_inherit(struct csv_leases *ls, struct csv_lease_ref ***shares, unsigned *count)
{
	struct inheriting in = { .ls = ls };
	enum csv_err err = csv_rows_each(ls->rows, inherit, &in);

	*shares = in.shares;
	*count = in.count;
	return err;
}

/*
 * A handle that is not revoked has a share in a lease that has gone if the handoff had not come to the handle yet.
 * A read handle is never revoked, and the image may have come back for another VM.
 */
static struct lease_image *lease_of(struct csv_leases *ls, struct csv_iref image, const uint8_t *revoked_by,
				    const char *reader)
{
	struct lease_image *found = NULL;
	struct csv_list *pos;

	csv_list_for_each(pos, &ls->images) {
		struct lease_image *im = csv_list_entry(pos, struct lease_image, link);

		if (im->image.ino != image.ino || im->image.gen != image.gen)
			continue;
		if (reader && im->state == LEASE_HELD && strcmp(reader, im->l.vm) != 0)
			continue;
		if (revoked_by ? !memcmp(im->taken_by, revoked_by, sizeof(im->taken_by)) : im->state == LEASE_HELD)
			return im;
		if (!found || im->l.epoch > found->l.epoch)
			found = im;
	}
	return found;
}

enum csv_err csv_lease_share_of_handle(struct csv_leases *ls, struct csv_iref image, const uint8_t *revoked_by,
				       const char *reader, struct csv_lease_ref **ref)
{
	struct lease_image *im;
	enum csv_err err;

	pthread_mutex_lock(&ls->mutex);
	im = lease_of(ls, image, revoked_by, reader);
	err = im ? new_share(im, ref) : CSV_STALE;
	pthread_mutex_unlock(&ls->mutex);
	return err;
}
