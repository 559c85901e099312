/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The right at the LUN that a claim stands for comes with the lease.
 *
 * A LUN whose path is lost answers after minutes, so commands are sent by a thread of their own: neither FUSE's threads
 * nor the workers wait for it (U2), only the operation does.
 */
#include <stdlib.h>

#include "fs/lease/lease_int.h"
#include "lib/base/thread.h"

struct lease_lun {
	struct lease_image *im;
	const struct csv_lun_ops *ops;
	pthread_t thread;
	bool started;
	bool take;
	struct csv_claim claim;
	uint64_t key;
	enum csv_err err;
	struct csv_why why;
};

/* Not touched by others before it wakes the operation, which joins it. */
static void *at_lun(void *arg)
{
	struct lease_lun *u = arg;
	struct lease_image *im = u->im;

	csv_lun_unwatch(im->ls, im->image);
	u->err = u->take ? u->ops->unused(u->claim.lun, &u->why) : CSV_OK;
	if (u->err == CSV_OK)
		u->err = (u->take ? u->ops->take : u->ops->release)(u->claim.lun, u->key, &u->why);
	if (u->err == CSV_OK && u->take)
		csv_lun_watch(im->ls, im->image, &u->claim);
	csv_op_wake(im->owner);
	return NULL;
}

static enum csv_err no_key(struct csv_why *why)
{
	return csv_fail(why, CSV_RANGE, "csvadm disk unregister, and register it anew",
			"the disk has been taken so often that there is no key left");
}

static enum csv_err start(struct lease_image *im, bool take, struct csv_why *why)
{
	struct csv_leases *ls = im->ls;
	struct lease_lun *u = calloc(1, sizeof(*u));
	enum csv_err err = u ? csv_claim_read(ls->cfg.fs, im->image, &u->claim) : CSV_NOMEM;

	if (!err) {
		u->im = im;
		u->ops = ls->cfg.luns;
		u->take = take;
		u->key = csv_claim_key(ls->cfg.fs, im->image, &u->claim, im->l.epoch);
		csv_why_init(&u->why);
		err = u->key ? CSV_OK : no_key(why);
	}
	if (err) {
		free(u);
		return err == CSV_NODATA ? CSV_OK : err;
	}
	im->lun = u;
	csv_op_await(im->owner);
	u->started = !csv_thread_start(&u->thread, at_lun, u);
	if (!u->started) {
		u->err = CSV_NOMEM;
		csv_op_wake(im->owner);
	}
	return CSV_WAIT;
}

void csv_lease_lun_free(struct lease_image *im)
{
	if (!im->lun)
		return;
	if (im->lun->started)
		pthread_join(im->lun->thread, NULL);
	free(im->lun);
	im->lun = NULL;
}

/* OK: done, or there is no LUN. WAIT: comes again, the same way. */
static enum csv_err follow(struct lease_image *im, bool take, struct csv_why *why)
{
	enum csv_err err;

	if (!im->ls->cfg.luns)
		return CSV_OK;
	if (!im->lun)
		return start(im, take, why);
	/* It has woken us: it is over. */
	err = im->lun->err;
	if (err)
		csv_fail(why, err, im->lun->why.hint, "%s", im->lun->why.text);
	csv_lease_lun_free(im);
	return err;
}

enum csv_err csv_lease_take_lun(struct lease_image *im)
{
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = follow(im, true, &why);
	if (err && err != CSV_WAIT)
		csv_error("image %llu, VM %s: its LUN cannot be had: %s%s%s", (unsigned long long)im->image.ino,
			  im->l.vm, *why.text ? why.text : csv_err_text(err), *why.hint ? "; " : "", why.hint);
	return err;
}

enum csv_err csv_lease_release_lun(struct lease_image *im)
{
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = follow(im, false, &why);
	if (err && err != CSV_WAIT)
		csv_warn("image %llu, which was removed: its LUN: %s; sg_persist --out --clear removes it",
			 (unsigned long long)im->image.ino, *why.text ? why.text : csv_err_text(err));
	return err == CSV_WAIT ? err : CSV_OK;
}
