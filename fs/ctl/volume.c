/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The thread that does to the volume as a whole what administrators ask for, one thing after the other.  It waits for
 * other nodes, which no thread of FUSE may (U2).
 */
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>

#include "fs/ctl/state.h"
#include "fs/ctl/volops.h"
#include "fs/journal/journal.h"
#include "fs/lock/volume.h"
#include "lib/base/bug.h"
#include "lib/base/thread.h"
#include "lib/shm/shm.h"

/* ---- the volume for ourselves ------------------------------------------------------------ */

static enum csv_err sole_body(struct csv_op *op, void *arg)
{
	struct csv_sole *s = arg;

	s->run.keep = true;
	return csv_hold_sole(op, CSV_VOLUME_RES);
}

enum csv_err csv_sole_look(struct csv_mount *m)
{
	bool stale = atomic_exchange(&m->fs.stale, true);
	enum csv_err err = csv_fs_refresh(&m->fs);

	if (err == CSV_OK && !stale)
		atomic_store(&m->fs.stale, false);
	return err;
}

enum csv_err csv_sole_take(struct csv_mount *m, struct csv_sole *s, struct csv_why *why)
{
	enum csv_err err;

	csv_health_wanted(m, m->opts.node);
	csv_run_start(&s->run, m->locks, sole_body, s);
	err = csv_run_wait(&s->run, m->env->mono_ns(m->env) + CSV_QUIESCE_MS * 1000000ull);
	if (err != CSV_OK) {
		if (err == CSV_TIMEOUT)
			return csv_fail(
			    why, err, "see `csvadm lock list` for who holds volume.0, and that node's state",
			    "not every node has stopped writing within %u s, so the operation was cancelled",
			    CSV_QUIESCE_MS / 1000);
		return csv_fail(why, err, "", "the volume cannot be locked: %s", csv_err_text(err));
	}
	err = csv_mount_quiesce(m);
	if (err == CSV_OK)
		err = csv_sole_look(m);
	if (err == CSV_OK)
		return err;
	csv_sole_give(m, s);
	return csv_fail(why, err, "see csvfs's log", "this node's cached changes cannot be written: %s",
			csv_err_text(err));
}

void csv_sole_give(struct csv_mount *m, struct csv_sole *s)
{
	csv_journal_resume(&m->fs);
	csv_op_done(&s->run.op);
}

/* ---- the thread --------------------------------------------------------------------------- */

static void answer(struct csv_mount *m, struct csv_volume_ask *ask, enum csv_err err, const struct csv_why *why)
{
	ask->io.err = err;
	csv_fs_lock_shared(&m->fs);
	memcpy(ask->io.uuid, m->fs.sb.volume_uuid, sizeof(ask->io.uuid));
	snprintf(ask->io.volume, sizeof(ask->io.volume), "%s", m->fs.sb.name);
	csv_fs_unlock(&m->fs);
	snprintf(ask->io.why, sizeof(ask->io.why), "%s", why->text);
	snprintf(ask->io.hint, sizeof(ask->io.hint), "%s", why->hint);
	ask->done(ask);
}

static void run_ask(struct csv_volops *v, struct csv_volume_ask *ask)
{
	bool changes_volume = ask->io.op != CSV_VOLUME_FREEZE && ask->io.op != CSV_VOLUME_THAW;
	enum csv_err err = CSV_USAGE;
	struct csv_why why;

	csv_why_init(&why);
	if (ask->io.op == CSV_VOLUME_IDENTIFY)
		err = v->m->fs.readonly ? CSV_ROFS : CSV_OK;
	else if (v->m->fs.readonly || (v->m->flags & MS_RDONLY && changes_volume))
		err = csv_fail(&why, CSV_ROFS, "", "the volume is mounted read-only");
	else if (ask->io.op == CSV_VOLUME_FREEZE)
		err = csv_freeze_begin(v, &ask->io, &why);
	else if (ask->io.op == CSV_VOLUME_THAW)
		err = csv_freeze_thaw(v, ask, &why);
	else if (ask->io.op == CSV_VOLUME_GROW)
		err = csv_change_size(v, ask, &why);
	else if (ask->io.op == CSV_VOLUME_LABEL)
		err = csv_change_name(v, &ask->io, &why);
	else if (ask->io.op == CSV_VOLUME_UPGRADE)
		err = csv_change_features(v, &ask->io, &why);
	else if (ask->io.op == CSV_VOLUME_SLOT && ask->repeated) /* C2 */
		err = csv_fail(&why, CSV_INTR, "count the slots with csvadm volume info before you run it again",
			       "csvfs has crashed meanwhile, and may have added the slot");
	else if (ask->io.op == CSV_VOLUME_SLOT)
		err = csv_change_slots(v, &ask->io, &why);
	if (err == CSV_OK && changes_volume)
		csv_mount_spread(v->m);
	CSV_STOP("VOLUME", "done");
	answer(v->m, ask, err, &why);
}

static void run_spread(struct csv_volops *v)
{
	csv_mount_spread(v->m);
	v->spread.done(&v->spread);
}

/* Waits for something to do; with the lock. */
static void rest(struct csv_volops *v)
{
	uint64_t until = v->freeze.until_ns;
	struct timespec ts = { (time_t)(until / 1000000000u), (long)(until % 1000000000u) };

	if (v->freeze.frozen)
		pthread_cond_timedwait(&v->wake, &v->lock, &ts);
	else
		pthread_cond_wait(&v->wake, &v->lock);
}

/* Why the freeze cannot go on; NULL: it can. With the lock. */
static const char *freeze_over(struct csv_volops *v)
{
	if (!v->freeze.frozen)
		return NULL;
	if (v->stop)
		return CSV_UNMOUNTED;
	if (v->broken[0])
		return v->broken;
	return v->m->env->mono_ns(v->m->env) >= v->freeze.until_ns ? "its time was over" : NULL;
}

static void *work(void *arg)
{
	struct csv_volops *v = arg;
	const char *over;
	bool stop;

	pthread_mutex_lock(&v->lock);
	do {
		struct csv_volume_ask *ask = NULL;

		over = freeze_over(v);
		stop = v->stop;
		if (!over && !stop && !csv_list_empty(&v->asks)) {
			ask = csv_list_entry(v->asks.next, struct csv_volume_ask, link);
			csv_list_del(&ask->link);
		} else if (!over && !stop) {
			rest(v);
			continue;
		}
		pthread_mutex_unlock(&v->lock);
		if (over)
			csv_freeze_end(v, over);
		else if (ask == &v->spread)
			run_spread(v);
		else if (ask)
			run_ask(v, ask);
		pthread_mutex_lock(&v->lock);
	} while (!stop);
	pthread_mutex_unlock(&v->lock);
	return NULL;
}

void csv_volops_ask(struct csv_volops *v, struct csv_volume_ask *ask)
{
	struct csv_why why;
	bool stop;

	pthread_mutex_lock(&v->lock);
	stop = v->stop;
	if (!stop) {
		csv_list_push_back(&v->asks, &ask->link);
		pthread_cond_signal(&v->wake);
	}
	pthread_mutex_unlock(&v->lock);
	if (!stop)
		return;
	csv_why_init(&why);
	answer(v->m, ask, csv_fail(&why, CSV_BUSY, "", "the volume is being unmounted"), &why);
}

static void spread_done(struct csv_volume_ask *ask)
{
	atomic_fetch_sub(&csv_list_entry(ask, struct csv_volops, spread)->m->ops, 1);
}

void csv_volops_spread(struct csv_volops *v)
{
	v->spread.done = spread_done;
	atomic_fetch_add(&v->m->ops, 1);
	csv_volops_ask(v, &v->spread);
}

void csv_volops_broken(struct csv_volops *v, const char *why)
{
	pthread_mutex_lock(&v->lock);
	if (!v->broken[0])
		snprintf(v->broken, sizeof(v->broken), "%s", why);
	pthread_cond_signal(&v->wake);
	pthread_mutex_unlock(&v->lock);
}

/* ---- life ----------------------------------------------------------------------------------- */

enum csv_err csv_volops_new(struct csv_mount *m, struct csv_volops **out)
{
	struct csv_volops *v = calloc(1, sizeof(*v));

	if (!v)
		return CSV_NOMEM;
	v->m = m;
	csv_list_init(&v->asks);
	pthread_mutex_init(&v->lock, NULL);
	csv_cond_init_mono(&v->wake);
	v->unthawed = csv_shm_map("freeze", sizeof(*v->unthawed), NULL);
	if (!v->unthawed || csv_thread_start(&v->thread, work, v)) {
		csv_shm_unmap(v->unthawed, sizeof(*v->unthawed));
		free(v);
		return CSV_NOMEM;
	}
	*out = v;
	return CSV_OK;
}

void csv_volops_stop(struct csv_volops *v)
{
	struct csv_why why;

	if (!v || v->joined)
		return;
	pthread_mutex_lock(&v->lock);
	v->stop = true;
	pthread_cond_signal(&v->wake);
	pthread_mutex_unlock(&v->lock);
	pthread_join(v->thread, NULL);
	v->joined = true;
	csv_why_init(&why);
	csv_fail(&why, CSV_BUSY, "", "the volume is being unmounted");
	csv_list_drain(struct csv_volume_ask, ask, &v->asks, link) {
		csv_list_del(&ask->link);
		answer(v->m, ask, CSV_BUSY, &why);
	}
}

void csv_volops_free(struct csv_volops *v)
{
	if (!v)
		return;
	csv_volops_stop(v);
	csv_shm_unmap(v->unthawed, sizeof(*v->unthawed));
	pthread_cond_destroy(&v->wake);
	pthread_mutex_destroy(&v->lock);
	free(v);
}

void csv_mount_stop(struct csv_mount *m)
{
	atomic_store(&m->stopping, true);
	csv_volops_broken(m->volops, CSV_UNMOUNTED); /* the session ends when those who wait for the thaw have gone */
	/* Out of the tree at once; the connection ends with its last user. */
	if (umount2(m->opts.dir, UMOUNT_NOFOLLOW) == 0 || errno == EINVAL)
		return;
	csv_warn("%s is in use; unmount is completed by its last user", m->opts.dir);
	umount2(m->opts.dir, MNT_DETACH | UMOUNT_NOFOLLOW);
}
