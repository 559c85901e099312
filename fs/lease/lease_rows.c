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
	/* Only in a saved state.  Release 0.2.0 needs them. */
	uint64_t number; /* csv_lease_number() */
	unsigned shares;
};

#define ROW struct row
#define IM(member) CSV_COLUMN_AS("im." #member, member)
CSV_TABLE(lease, IM(image.ino), IM(image.gen), IM(state), IM(late), IM(times), IM(taken_by), IM(l.block),
	  IM(l.image.ino), IM(l.image.gen), IM(l.mode), IM(l.epoch), IM(l.slot), IM(l.incarnation), IM(l.nodeid),
	  IM(l.run), IM(l.vm), IM(l.node), IM(l.since_sec), IM(l.mtime), IM(l.ctime), IM(l.handoff), IM(l.size),
	  CSV_COLUMN(claim.lun), CSV_COLUMN(claim.one_path), CSV_COLUMN(number), IM(shares));
#undef ROW

enum csv_err csv_lease_rows_open(struct csv_leases *ls)
{
	return csv_rows_open("leases", sizeof(struct row), ROWS_MAX, &ls->rows);
}

static struct row describe(const struct lease_image *im)
{
	struct row row = { .image = im->image, .state = im->state, .late = im->late, .times = im->times, .l = im->l };

	CSV_ASSERT_NO(csv_lease_violation(im));
	memcpy(row.taken_by, im->taken_by, sizeof(row.taken_by));
	if (im->watch)
		row.claim = im->watch->claim;
	return row;
}

void csv_lease_changed(struct lease_image *im)
{
	const struct row row = describe(im);

	csv_rows_put(im->ls->rows, &im->row, &row, sizeof(row));
}

/* ---- a reload ---- */

void csv_leases_save(struct csv_leases *ls, struct csv_state *saved)
{
	uint64_t number = 0;

	pthread_mutex_lock(&ls->mutex);
	csv_list_each(const struct lease_image, im, &ls->images, link) {
		struct row row = describe(im);

		CSV_ASSERT(im->state == LEASE_HELD || im->state == LEASE_GONE);
		row.number = ++number;
		row.shares = im->shares;
		csv_state_put(saved, &lease_table, &row);
	}
	pthread_mutex_unlock(&ls->mutex);
}

uint64_t csv_lease_number(const struct csv_lease_ref *ref)
{
	uint64_t number = 1;

	for (const struct csv_list *pos = ref->im->ls->images.next; pos != &ref->im->link; pos = pos->next)
		number++;
	return number;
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

	if (row.number && row.number != number)
		return CSV_DAMAGED;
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
	if (err == CSV_OK && csv_lease_violation(im))
		err = CSV_DAMAGED;
	pthread_mutex_unlock(&ls->mutex);
	if (err == CSV_OK && *row.claim.lun)
		csv_lun_watch(ls, row.image, &row.claim);
	return err;
}

enum csv_err csv_leases_inherit(struct csv_leases *ls, struct csv_state *saved, struct csv_lease_ref ***shares,
				unsigned *count)
{
	struct inheriting in = { .ls = ls };
	enum csv_err err = csv_rows_load(ls->rows, &lease_table, saved);

	if (err == CSV_OK)
		err = csv_rows_each(ls->rows, inherit, &in);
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

	csv_list_each(struct lease_image, im, &ls->images, link) {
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

static struct lease_image *lease_in_row(struct csv_leases *ls, uint64_t number)
{
	csv_list_each(struct lease_image, image, &ls->images, link)
		if (image->row == number)
			return image;
	return NULL;
}

enum csv_err csv_lease_share_of_handle(struct csv_leases *ls, uint64_t number, struct csv_iref image,
				       const uint8_t *revoked_by, const char *reader, struct csv_lease_ref **ref)
{
	struct lease_image *im;
	enum csv_err err;

	pthread_mutex_lock(&ls->mutex);
	im = number == CSV_LEASE_UNNUMBERED ? lease_of(ls, image, revoked_by, reader) : lease_in_row(ls, number);
	err = im ? new_share(im, ref) : CSV_STALE;
	pthread_mutex_unlock(&ls->mutex);
	return err;
}
