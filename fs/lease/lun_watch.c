/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Looks after the LUNs that stand behind leases of this mount (lun.h).  A target may forget who has one: it was started
 * anew, or the session of the VM's kernel was.  Then anybody may write there, or the VM may not, and nobody is told,
 * for its I/O does not come by here.  So the LUN is asked every few seconds, and taken again.  The same look makes
 * sure that the kernel still sends flushes.
 *
 * That needs no more than the lease in memory.  It may be another node's by the time at which a command arrives, after
 * a handoff, or a fence of which this node has not heard; what that node has is not touched (lib/scsi/lun.h,
 * csv_lun_renew).
 *
 * Nothing else here sends commands for a LUN while this does (csv_lun_unwatch): a key of an earlier epoch would replace
 * the one that this node has just registered.  LUNs are asked one after the other: one that does not answer holds up
 * the others, as long as the kernel waits for its path.
 */
#include <stdlib.h>

#include "fs/lease/lease_int.h"
#include "lib/base/thread.h"

#define LOOK_MS 5000u

/* One look: a copy, since the lease may go meanwhile. */
struct look {
	struct csv_iref image;
	struct csv_claim claim;
	char vm[CSV_VMNAME_MAX + 1];
	uint64_t epoch;
};

/* With the mutex. NULL: it is not ours any more, or ours anew. */
static struct lease_image *still(struct csv_leases *ls, const struct look *l)
{
	struct lease_image *im = csv_lease_find(ls, l->image.ino);

	return im && im->state == LEASE_HELD && im->watch && im->l.epoch == l->epoch ? im : NULL;
}

static void tell(const struct look *l, enum csv_err err, bool renewed, const struct csv_why *why)
{
	if (err)
		csv_error("image %llu, VM %s: its LUN may not be safe to write: %s%s%s",
			  (unsigned long long)l->image.ino, l->vm, *why->text ? why->text : csv_err_text(err),
			  *why->hint ? "; " : "", why->hint);
	else if (renewed)
		csv_warn(
		    "image %llu, VM %s: the target had forgotten that this node has its LUN, which was taken again",
		    (unsigned long long)l->image.ino, l->vm);
}

static void look_at(struct csv_leases *ls, const struct look *l)
{
	uint64_t key = csv_claim_key(ls->cfg.fs, l->image, &l->claim, l->epoch);
	struct lease_image *im;
	bool renewed, ours;
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = ls->cfg.luns->renew(l->claim.lun, key, &renewed, &why);
	pthread_mutex_lock(&ls->mutex);
	im = still(ls, l);
	ours = im != NULL;
	if (ours && (renewed || err != im->watch->told))
		tell(l, err, renewed, &why);
	if (ours)
		im->watch->told = err;
	pthread_mutex_unlock(&ls->mutex);
	if (!ours && renewed) /* the claim may have been removed meanwhile */
		ls->cfg.luns->release(l->claim.lun, key, &why);
}

/* With the mutex: the next one that has not been looked at in this round. */
static bool next(struct csv_leases *ls, struct look *l)
{
	csv_list_each(struct lease_image, im, &ls->images, link) {
		if (im->state != LEASE_HELD || !im->watch || im->watch->round == ls->watch_round)
			continue;
		im->watch->round = ls->watch_round;
		*l = (struct look){ .image = im->image, .claim = im->watch->claim, .epoch = im->l.epoch };
		snprintf(l->vm, sizeof(l->vm), "%s", im->l.vm);
		return true;
	}
	return false;
}

void csv_luns_look(struct csv_leases *ls)
{
	struct look l;

	pthread_mutex_lock(&ls->mutex);
	ls->watch_round++;
	while (!ls->stop && !csv_fs_state(ls->cfg.fs) && next(ls, &l)) {
		ls->watched = l.image.ino;
		pthread_mutex_unlock(&ls->mutex);
		look_at(ls, &l);
		pthread_mutex_lock(&ls->mutex);
		ls->watched = 0;
		pthread_cond_broadcast(&ls->watch_wake);
	}
	pthread_mutex_unlock(&ls->mutex);
}

static void *watch_thread(void *arg)
{
	struct csv_leases *ls = arg;
	struct csv_env *env = ls->cfg.fs->env;
	uint64_t until = 0;

	pthread_mutex_lock(&ls->mutex);
	while (!ls->stop) {
		uint64_t now = env->mono_ns(env);
		struct timespec ts = csv_mono_timespec(until);

		if (now < until) {
			pthread_cond_timedwait(&ls->watch_wake, &ls->mutex, &ts);
			continue;
		}
		pthread_mutex_unlock(&ls->mutex);
		if (until)
			csv_luns_look(ls);
		pthread_mutex_lock(&ls->mutex);
		until = env->mono_ns(env) + LOOK_MS * 1000000ull;
	}
	pthread_mutex_unlock(&ls->mutex);
	return NULL;
}

void csv_lun_watch(struct csv_leases *ls, struct csv_iref image, const struct csv_claim *claim)
{
	struct lun_watch *w = calloc(1, sizeof(*w));
	struct lease_image *im;

	pthread_mutex_lock(&ls->mutex);
	im = csv_lease_find(ls, image.ino);
	if (w && im && !im->watch) {
		w->claim = *claim;
		im->watch = w;
		w = NULL;
		csv_lease_changed(im);
	}
	if (!ls->watching)
		ls->watching = !csv_thread_start(&ls->watcher, watch_thread, ls);
	if (!ls->watching || (im && !im->watch))
		csv_warn("image %llu: nobody looks whether the target forgets its LUN: %s",
			 (unsigned long long)image.ino, csv_err_text(CSV_NOMEM));
	pthread_mutex_unlock(&ls->mutex);
	free(w);
}

void csv_lun_unwatch(struct csv_leases *ls, struct csv_iref image)
{
	struct lease_image *im;

	pthread_mutex_lock(&ls->mutex);
	im = csv_lease_find(ls, image.ino);
	if (im)
		csv_lun_forget(im);
	while (ls->watched == image.ino)
		pthread_cond_wait(&ls->watch_wake, &ls->mutex);
	pthread_mutex_unlock(&ls->mutex);
}

void csv_lun_forget(struct lease_image *im)
{
	free(im->watch);
	im->watch = NULL;
}

void csv_luns_stop(struct csv_leases *ls)
{
	pthread_mutex_lock(&ls->mutex);
	ls->stop = true;
	pthread_cond_broadcast(&ls->watch_wake);
	pthread_mutex_unlock(&ls->mutex);
	if (ls->watching)
		pthread_join(ls->watcher, NULL);
}
