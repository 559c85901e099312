/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Serving a mount: starts the engine's timers and the front end, and ends them in order when the mount has gone. */
#include <unistd.h>

#include "csv/timeouts.h"
#include "fs/ctl/mend.h"
#include "fs/ctl/remember.h"
#include "fs/ctl/state.h"
#include "fs/ctl/volume.h"
#include "fs/fuse/attr_cache.h"
#include "fs/fuse/queues.h"
#include "fs/fuse/session.h"
#include "fs/fuse/slot.h"
#include "fs/fuse/sync.h"
#include "fs/image/image.h"
#include "fs/lock/brl.h"
#include "fs/lock/cache.h"
#include "fs/lock/opendir.h"
#include "fs/ops/ahead.h"
#include "fs/ops/readahead.h"
#include "fs/relation/relation.h"
#include "fs/request/idle.h"
#include "fs/request/orphans.h"
#include "fs/request/retired.h"
#include "fs/request/steps.h"
#include "fs/serve.h"
#include "fs/survive/reload.h"
#include "fs/view/view.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"

#define TICK_MS 1000

/* What must be done every second. */
struct ticker {
	struct csv_mount *m;
	struct csv_mend *mend;
	pthread_t thread;
	struct csv_flag stop;
};

static void *tick(void *arg)
{
	struct ticker *t = arg;

	while (!csv_flag_wait(&t->stop, csv_mono_ns() + TICK_MS * 1000000ull)) {
		csv_mend_tick(t->mend);
		times_tick(t->m);
		view_tick(t->m);
		freq_tick(t->m);
		ahead_tick(t->m);
		scan_tick(t->m);
		retired_tick(t->m);
		csv_data_tick(t->m->data);
		csv_health_tick(t->m);
		slots_trim();
	}
	return NULL;
}

static bool ticker_start(struct ticker *t)
{
	csv_flag_init(&t->stop);
	return csv_thread_start(&t->thread, tick, t) == 0;
}

static void ticker_stop(struct ticker *t)
{
	csv_flag_raise(&t->stop);
	pthread_join(t->thread, NULL);
	csv_flag_destroy(&t->stop);
	t->m->scan.stopped = true;
	retired_stop(t->m);
	csv_locks_path(t->m->locks, false); /* no tick will report that the path is back */
}

static void ticker_switch(void *arg, bool on)
{
	struct ticker *t = arg;

	if (!on) {
		ticker_stop(t);
		return;
	}
	CSV_ASSERT(ticker_start(t));
}

/*
 * Those that were removed while they were open are freed now.  Where that would mean to wait for csvlockd, or the
 * volume is out, the next mount of the slot does it.
 */
static void close_directories(struct csv_mount *m)
{
	struct csv_why why;
	bool alone;

	pthread_mutex_lock(&m->lock);
	alone = m->health.lockd_lost;
	pthread_mutex_unlock(&m->lock);
	csv_why_init(&why);
	if (csv_dirs_close(m->locks) == 0 || alone || m->opts.readonly || csv_fs_state(&m->fs) != CSV_OK)
		return;
	if (csv_reap_own_orphans(m, &why) != CSV_OK)
		csv_warn("%s", why.text);
}

static void wait_idle(struct csv_mount *m)
{
	unsigned ms = 0;

	for (; atomic_load(&m->ops) > 0; usleep(1000)) {
		freq_cancel_optional(m);
		if (++ms % 10000 == 0)
			csv_warn("unmount waits for %llu requests", (unsigned long long)atomic_load(&m->ops));
	}
}

static enum csv_err serve(struct csv_mount *m, struct csv_mend *mend)
{
	struct ticker t = { .m = m, .mend = mend };
	enum csv_err err;

	TRY(idle_start(m));
	scan_start(m);
	if (!ticker_start(&t)) {
		m->scan.stopped = true;
		wait_idle(m);
		idle_stop(m);
		return CSV_NOMEM;
	}
	attr_cache_start(m);
	readahead_start(m);
	if (m->resumed) /* The predecessor may be a release that knows no spread copies. */
		csv_volops_spread(m->volops);
	err = csv_reload_serve(m, ticker_switch, &t);
	attr_cache_stop(m);
	if (atomic_exchange(&m->stopping, true) || err == CSV_OK)
		csv_mount_forget(m); /* whatever becomes of us from here on, nobody wants it back */
	ticker_stop(&t);
	relation_expect_scan(m, false);
	csv_volops_stop(m->volops);			  /* what waits for the end of a freeze of ours goes on */
	csv_ranges_out(m->ranges);			  /* those who still wait for a lock are told */
	csv_bdev_full_at_most(m->dev, CSV_FULL_LEAVE_MS); /* a sync(2) may be waiting for space */
	queues_end();
	sync_listener_stop(m);
	csv_reload_close(m);
	wait_idle(m);
	readahead_stop(m);
	/* The kernel drops the RELEASE requests that were on their way when the mount went. */
	csv_handle_each(h, m->handles)
		handle_release(m, h);
	wait_idle(m);
	idle_stop(m);
	close_directories(m);
	return err;
}

enum csv_err csv_mount_serve(struct csv_mount *m)
{
	struct csv_retired *retired;
	struct csv_mend *mend;
	enum csv_err err;

	TRY(retired_new(&retired));
	m->retired = retired;
	mend = csv_mend_new(m, csv_session_fd(m));
	err = mend ? serve(m, mend) : CSV_NOMEM;
	csv_mend_free(mend);
	m->retired = NULL;
	retired_free(retired);
	return err;
}
