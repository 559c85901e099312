/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Leases that a handoff moves (fs/lease/lease_move.h): memory only, the blocks are the handoff's. */
#include "fs/lease/lease_move.h"

#include <stdlib.h>
#include <string.h>

#include "fs/lease/lease_int.h"

void csv_lease_gone(struct csv_leases *ls, struct csv_iref image, const uint8_t id[16])
{
	struct lease_image *im;
	bool pinned = false;

	pthread_mutex_lock(&ls->mutex);
	im = csv_lease_find(ls, image.ino);
	if (im && im->state == LEASE_HELD) {
		im->state = LEASE_GONE;
		memcpy(im->taken_by, id, sizeof(im->taken_by));
		csv_lun_forget(im);
		im->times = false;
		pinned = !im->late;
		csv_lease_changed(im);
	}
	pthread_mutex_unlock(&ls->mutex);
	if (pinned)
		csv_hold_unpin(ls->cfg.locks, csv_res(CSV_RES_LEASE, image.ino));
}

/* An open that has begun to take the lease meanwhile waits for our caller's hold of lease.I, and then finds it pinned.
 */
static struct lease_image *enter(struct csv_leases *ls, const struct csv_lease *l, enum csv_err *err)
{
	struct lease_image *im = csv_lease_find(ls, l->image.ino);

	*err = im ? CSV_BUSY : CSV_OK;
	if (im)
		return NULL;
	im = csv_lease_image_new(ls, l->image);
	if (!im)
		*err = CSV_NOMEM;
	return im;
}

enum csv_err csv_lease_let_go(struct csv_leases *ls, const struct csv_lease *l)
{
	struct csv_lease none = *l;
	struct csv_txn *txn;
	enum csv_err err = csv_txn_begin(ls->cfg.fs, 0, &txn);

	if (err)
		return err;
	none.mode = CSV_LEASE_NONE;
	none.run = false;
	err = csv_lease_write(txn, &none);
	if (err)
		csv_txn_abort(txn);
	else
		csv_txn_end(txn);
	return err;
}

/* Processes of several VMs may still have the image open that has left them, each by another handoff. */
static struct lease_image *find_gone(struct csv_leases *ls, uint64_t ino, const uint8_t id[16])
{
	csv_list_each(struct lease_image, im, &ls->images, link) {
		if (im->image.ino == ino && im->state == LEASE_GONE && !memcmp(im->taken_by, id, sizeof(im->taken_by)))
			return im;
	}
	return NULL;
}

enum csv_err csv_lease_again(struct csv_leases *ls, struct csv_op *op, const struct csv_lease *l, const uint8_t id[16])
{
	struct lease_image *im;
	bool shares;

	if (csv_lease_held(ls, l->image, NULL))
		return CSV_OK; /* before a crash */
	pthread_mutex_lock(&ls->mutex);
	im = find_gone(ls, l->image.ino, id);
	shares = im != NULL;
	if (im) {
		im->state = LEASE_HELD;
		im->l = *l;
		im->times = l->mtime.tv_sec != 0;
		csv_lease_changed(im);
	}
	pthread_mutex_unlock(&ls->mutex);
	if (!shares) /* nobody here has the image open any more: the block must not go on naming us */
		return csv_lease_let_go(ls, l);
	csv_hold_pin(op, csv_res(CSV_RES_LEASE, l->image.ino));
	return CSV_OK;
}

enum csv_err csv_lease_adopt(struct csv_leases *ls, struct csv_op *op, const struct csv_lease *l,
			     struct csv_lease_ref **ref)
{
	struct lease_image *im;
	enum csv_err err;

	*ref = calloc(1, sizeof(**ref));
	if (!*ref)
		return CSV_NOMEM;
	pthread_mutex_lock(&ls->mutex);
	im = enter(ls, l, &err);
	if (im) {
		im->state = LEASE_HELD;
		im->l = *l;
		im->times = l->mtime.tv_sec != 0;
		im->shares = 1;
		im->late = !op;
		(*ref)->im = im;
		csv_lease_changed(im);
	}
	pthread_mutex_unlock(&ls->mutex);
	if (err) {
		free(*ref);
		*ref = NULL;
	} else if (op) {
		csv_hold_pin(op, csv_res(CSV_RES_LEASE, l->image.ino));
	}
	return err;
}

void csv_lease_secure(struct csv_leases *ls, struct csv_op *op, const struct csv_lease *l)
{
	char vm[sizeof(l->vm)];
	struct lease_image *im;

	csv_hold_pin(op, csv_res(CSV_RES_LEASE, l->image.ino));
	pthread_mutex_lock(&ls->mutex);
	im = csv_lease_find(ls, l->image.ino);
	CSV_ASSERT(im && im->late);
	memcpy(vm, im->l.vm, sizeof(vm));
	im->l = *l;
	memcpy(im->l.vm, vm, sizeof(vm));
	im->times = l->mtime.tv_sec != 0;
	im->late = false;
	csv_lease_changed(im);
	pthread_mutex_unlock(&ls->mutex);
}

bool csv_lease_has_left(const struct csv_lease_ref *ref, uint8_t id[16])
{
	const struct lease_image *im = ref->im;
	bool gone;

	pthread_mutex_lock(&im->ls->mutex);
	gone = im->state == LEASE_GONE;
	if (gone)
		memcpy(id, im->taken_by, sizeof(im->taken_by));
	pthread_mutex_unlock(&im->ls->mutex);
	return gone;
}

enum csv_err csv_lease_share(struct csv_leases *ls, struct csv_iref image, const char *vm, struct csv_lease_ref **ref)
{
	struct lease_image *im;

	*ref = calloc(1, sizeof(**ref));
	if (!*ref)
		return CSV_NOMEM;
	pthread_mutex_lock(&ls->mutex);
	im = csv_lease_find(ls, image.ino);
	if (im && im->state == LEASE_HELD && !im->barred && im->image.gen == image.gen &&
	    (!vm || !strcmp(vm, im->l.vm))) {
		im->shares++;
		(*ref)->im = im;
		csv_lease_changed(im);
	}
	pthread_mutex_unlock(&ls->mutex);
	if ((*ref)->im)
		return CSV_OK;
	free(*ref);
	*ref = NULL;
	return CSV_STALE;
}

enum csv_err csv_lease_share_again(struct csv_leases *ls, struct csv_iref image, const uint8_t id[16],
				   struct csv_lease_ref **ref)
{
	struct lease_image *im;

	pthread_mutex_lock(&ls->mutex);
	im = find_gone(ls, image.ino, id);
	if (!im)
		im = csv_lease_find(ls, image.ino);
	*ref = im ? malloc(sizeof(**ref)) : NULL;
	if (*ref) {
		im->shares++;
		(*ref)->im = im;
	}
	pthread_mutex_unlock(&ls->mutex);
	return *ref ? CSV_OK : im ? CSV_NOMEM : CSV_STALE;
}

void csv_lease_bar(struct csv_lease_ref *ref, bool on)
{
	pthread_mutex_lock(&ref->im->ls->mutex);
	ref->im->barred = on;
	pthread_mutex_unlock(&ref->im->ls->mutex);
}

bool csv_lease_is_barred(struct csv_leases *ls, struct csv_iref image)
{
	const struct lease_image *im;
	bool barred;

	pthread_mutex_lock(&ls->mutex);
	im = csv_lease_find(ls, image.ino);
	barred = im && im->barred;
	pthread_mutex_unlock(&ls->mutex);
	return barred;
}

void csv_lease_move_share(struct csv_lease_ref *ref, const struct csv_lease_ref *from, const struct csv_lease_ref *to)
{
	pthread_mutex_lock(&to->im->ls->mutex);
	if (ref->im == from->im) {
		from->im->shares--;
		to->im->shares++;
		ref->im = to->im;
		CSV_ASSERT_NO(csv_lease_violation(from->im));
	}
	pthread_mutex_unlock(&to->im->ls->mutex);
}
