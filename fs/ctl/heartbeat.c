/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A healthy mount neither reads nor writes a heartbeat.  While it misses the group or another mount (liveness.c), it
 * repeats this round:
 *
 *	1. read	 the heartbeats of all slots
 *	2. tell	 csvlockd whether each lost mount's has stopped, or else what that mount may hold
 *	3. yield the idle inode locks for which other mounts wait, if this one cannot hear their requests
 *	4. list	 what this mount holds or has requested.  This must come after 1 (lockd/core/isolation.c)
 *	5. write its own heartbeat
 */
#include "fs/ctl/heartbeat.h"

#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "csv/timeouts.h"
#include "fs/ctl/link.h"
#include "fs/disk/heartbeat.h"
#include "fs/lock/cache.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"
#include "lib/base/try.h"

struct round {
	struct csv_link *l;
	struct csv_liveness_limits limits;
	/* As they were when the round began. */
	struct csv_msg_view view;
	struct csv_msg_ping ping;
	bool cut_off;
	bool open; /* the mount has its lock cache */
	uint64_t began;

	uint32_t slots;
	struct csv_beat beat[CSV_SLOTS_MAX], own;
	unsigned nwanted;
	uint64_t quorate; /* a mounter's: bit n: slot n may have had quorum at one of the readings */
	enum csv_err err; /* of the last round */
};

void csv_heartbeat_ping(struct csv_link *l, struct csv_msg *msg)
{
	struct csv_heartbeat *h = &l->heartbeat;

	/* After a rollback, csvlockd's plain ping replaces the group's last one.  Else its silence would never end. */
	if (!msg->ping.of_group && msg->ping.watching)
		return;
	msg->ping.watching = 1;
	pthread_mutex_lock(&l->lock);
	h->news |= msg->ping.lost != h->watch.ping.lost || msg->ping.view != h->watch.ping.view;
	csv_liveness_ping(&h->watch, &msg->ping, csv_mono_ms());
	if (h->news)
		pthread_cond_broadcast(&l->wake);
	pthread_mutex_unlock(&l->lock);
}

static struct csv_liveness_limits limits_of(const struct csv_mount *m, unsigned detect_ms)
{
	return csv_liveness_limits(detect_ms, csv_bdev_fence_wait(m->dev, m->opts.fence_wait_ms));
}

/* ---- one round ---- */

static enum csv_err read_all(struct round *r, struct csv_liveness *watch)
{
	struct csv_mount *m = r->l->m;
	uint64_t used = r->view.live | r->view.out;

	r->slots = m->sb.slots;
	while (r->slots < CSV_SLOTS_MAX && used >> r->slots) /* slots may have been added since the mount */
		r->slots++;
	r->began = csv_mono_ms();
	TRY(csv_beats_read(m->dev, &m->sb, r->slots, r->beat));
	csv_liveness_round(watch, &r->limits, csv_mono_ms());
	for (uint32_t i = 0; i < r->slots; i++)
		csv_liveness_note(watch, &r->limits, i, &r->beat[i]);
	return CSV_OK;
}

static void tell(struct round *r, uint32_t slot)
{
	struct csv_msg msg = { .type = CSV_MSG_HEARTBEAT };
	struct csv_msg_heartbeat *out = &msg.heartbeat;
	const struct csv_beat *beat = &r->beat[slot];

	out->slot = slot;
	out->incarnation = r->view.incarnation[slot];
	out->still = csv_liveness_still(&r->l->heartbeat.watch, &r->limits, slot, out->incarnation, r->began);
	out->view = beat->heard[r->l->m->slot];
	if (out->still) {
		csv_link_send(r->l, &msg);
		return;
	}
	for (; beat->incarnation == out->incarnation && out->view && out->part < CSV_FILTER_PARTS; out->part++) {
		memcpy(out->bits, beat->filter.part[out->part], sizeof(out->bits));
		csv_link_send(r->l, &msg);
	}
}

static void yield(struct round *r, uint32_t slot)
{
	const struct csv_beat *beat = &r->beat[slot];

	if (!beat->view || !r->l->heartbeat.watch.slot[slot].advanced)
		return;
	for (unsigned i = 0; i < CSV_BEAT_WANTED && beat->wanted[i]; i++)
		csv_locks_yield_inode(r->l->m->locks, beat->wanted[i]);
}

static void list_lock(void *arg, struct csv_res res, enum csv_mode mode, bool requested)
{
	struct round *r = arg;

	csv_filter_add_lock(&r->own.filter, res, mode);
	if (requested && res.type == CSV_RES_INODE && r->nwanted < CSV_BEAT_WANTED)
		r->own.wanted[r->nwanted++] = res.id;
}

static void list_range(void *arg, const struct csv_brl *range)
{
	csv_filter_add_range(arg, range);
}

static enum csv_err write_own(struct round *r)
{
	struct csv_link *l = r->l;
	struct csv_mount *m = l->m;
	uint64_t count = r->own.count > r->beat[m->slot].count ? r->own.count : r->beat[m->slot].count;
	bool obeying;

	r->own = (struct csv_beat){ .incarnation = m->incarnation, .count = count + 1 };
	r->own.view = r->cut_off ? 0 : r->ping.view;
	r->nwanted = 0;
	pthread_mutex_lock(&l->lock);
	obeying = l->heartbeat.obeying;
	pthread_mutex_unlock(&l->lock);
	for (uint32_t i = 0; i < r->slots && r->open && !obeying; i++)
		r->own.heard[i] = r->beat[i].view;
	if (r->open) {
		csv_locks_list(m->locks, list_lock, r);
		csv_ranges_list(m->ranges, list_range, &r->own.filter);
	}
	return csv_beat_write(m->dev, &m->sb, m->slot, &r->own);
}

/* If the reading fails, the heartbeat is still written. Its filter is newer than the last reading too. */
static void run_round(struct round *r)
{
	enum csv_err err = read_all(r, &r->l->heartbeat.watch), written;

	for (uint32_t i = 0; !err && i < r->slots; i++) {
		if (i == r->l->m->slot)
			continue;
		if (!r->cut_off && (r->ping.lost & r->view.out) >> i & 1)
			tell(r, i);
		if (r->cut_off && r->open)
			yield(r, i);
	}
	written = write_own(r);
	err = err ? err : written;
	if (err && err != r->err && !csv_fs_state(&r->l->m->fs))
		csv_warn("the heartbeat on the LUN fails: %s", csv_err_text(err));
	r->err = err;
}

/* ---- the thread ---- */

/* With the link's lock.  A change of the link's state wakes the thread too. */
static void sleep_until(struct csv_link *l, uint64_t ms)
{
	struct timespec ts = csv_mono_timespec(ms * CSV_NS_PER_MS);

	pthread_cond_timedwait(&l->wake, &l->lock, &ts);
}

static void *beat(void *arg)
{
	struct round *r = arg;
	struct csv_link *l = r->l;
	struct csv_heartbeat *h = &l->heartbeat;
	uint64_t due = 0;

	pthread_mutex_lock(&l->lock);
	while (!h->stopping && !l->out && l->view.engine != CSV_ENGINE_DLM) {
		uint64_t now = csv_mono_ms(), silent;

		/* A mounter finds mounts that were lost long ago.  While the link is lost, a WELCOME may be arriving.
		 */
		if (!l->lost)
			r->limits = limits_of(l->m, l->cache_up ? l->welcome.detect_ms : 0);
		r->cut_off = l->lost || !l->viewed || !l->view.quorate;
		silent = h->watch.heard_ms + r->limits.silence_ms;
		if (h->paused || !csv_liveness_beats(&h->watch, &r->limits, r->cut_off, now)) {
			h->news = false;
			sleep_until(l, silent > now ? silent : now + r->limits.silence_ms);
		} else if (now < due && !h->news) {
			sleep_until(l, due);
		} else {
			r->open = l->cache_up;
			r->view = l->view;
			r->ping = h->watch.ping;
			h->news = false;
			h->busy = true;
			pthread_mutex_unlock(&l->lock);
			run_round(r);
			due = now + r->limits.period_ms;
			pthread_mutex_lock(&l->lock);
			h->busy = false;
		}
	}
	pthread_mutex_unlock(&l->lock);
	free(r);
	return NULL;
}

void csv_heartbeat_start(struct csv_link *l)
{
	struct round *r;

	if (l->heartbeat.started)
		return;
	r = calloc(1, sizeof(*r));
	CSV_ASSERT(r);
	/* After a crash or a reload, the group may be silent already. */
	pthread_mutex_lock(&l->lock);
	if (l->welcome.group_pings && !l->heartbeat.watch.heard_ms)
		csv_liveness_ping(&l->heartbeat.watch,
				  &(struct csv_msg_ping){ .of_group = 1, .isolation_ms = CSV_ISOLATION_MS },
				  csv_mono_ms());
	pthread_mutex_unlock(&l->lock);
	r->l = l;
	r->limits = limits_of(l->m, l->welcome.detect_ms);
	l->heartbeat.started = !csv_thread_start(&l->heartbeat.thread, beat, r);
	CSV_ASSERT(l->heartbeat.started);
}

void csv_heartbeat_stop(struct csv_link *l)
{
	if (!l->heartbeat.started)
		return;
	pthread_mutex_lock(&l->lock);
	l->heartbeat.stopping = true;
	pthread_cond_broadcast(&l->wake);
	pthread_mutex_unlock(&l->lock);
	pthread_join(l->heartbeat.thread, NULL);
	l->heartbeat.started = false;
}

bool csv_heartbeat_pause(struct csv_link *l)
{
	bool paused;

	pthread_mutex_lock(&l->lock);
	paused = l->heartbeat.paused = !l->heartbeat.busy;
	pthread_mutex_unlock(&l->lock);
	return paused;
}

void csv_heartbeat_resume(struct csv_link *l)
{
	pthread_mutex_lock(&l->lock);
	l->heartbeat.paused = false;
	pthread_cond_broadcast(&l->wake);
	pthread_mutex_unlock(&l->lock);
}

/* ---- after a crash ---- */

/* The block has no filter, so the others grant by the last one that they have.  If the write fails, so will the next.
 */
void csv_heartbeat_restarts(struct csv_mount *m, bool begins)
{
	struct csv_beat *beat = calloc(m->slot + 1, sizeof(*beat));

	if (beat && csv_bdev_fence_wait(m->dev, m->opts.fence_wait_ms) &&
	    !csv_beats_read(m->dev, &m->sb, m->slot + 1, beat)) {
		*beat = (struct csv_beat){ .incarnation = m->incarnation,
					   .count = beat[m->slot].count + 1,
					   .restarting = begins };
		csv_beat_write(m->dev, &m->sb, m->slot, beat);
	}
	free(beat);
}

/* ---- before the first mount ---- */

/* Finds another node's mount that has its slot on the LUN and may still beat.  NOENT: there is none. */
static enum csv_err find_beating(struct round *r, struct csv_liveness *watch, bool quorate_only, struct csv_slot *s)
{
	struct csv_mount *m = r->l->m;

	TRY(read_all(r, watch));
	for (uint32_t i = 0; i < m->sb.slots; i++) {
		const struct csv_beat *beat = &r->beat[i];

		r->quorate |= (uint64_t)(beat->view || beat->restarting) << i;
		if (!beat->incarnation || (quorate_only && !(r->quorate >> i & 1)) ||
		    csv_liveness_still(watch, &r->limits, i, beat->incarnation, r->began))
			continue;
		TRY(csv_slot_read(m->dev, &m->sb, i, s, NULL));
		if (s->state == CSV_SLOT_LIVE && s->incarnation == beat->incarnation && s->nodeid != m->nodeid)
			return CSV_OK;
	}
	return CSV_NOENT;
}

/* Waits until each such mount has returned or stopped.  BUSY: *s still beats after isolation_ms. */
static enum csv_err watch_others(struct round *r, bool quorate_only, struct csv_slot *s)
{
	struct csv_link *l = r->l;
	struct csv_liveness watch = { .round_ms = csv_mono_ms() };
	uint64_t began = watch.round_ms;

	for (bool told = false;; poll(NULL, 0, (int)r->limits.period_ms)) {
		enum csv_err err;

		pthread_mutex_lock(&l->lock);
		r->view = l->view;
		r->ping = l->heartbeat.watch.ping;
		pthread_mutex_unlock(&l->lock);
		if (r->view.live || (r->ping.of_group && !r->ping.isolation_ms))
			return CSV_OK;
		TRY(csv_link_may_obey(l));
		err = find_beating(r, &watch, quorate_only, s);
		if (err)
			return err == CSV_NOENT ? CSV_OK : err;
		if (!watch.slot[s->slot].advanced)
			continue;
		if (r->began - began >= (r->ping.of_group ? r->ping.isolation_ms : CSV_ISOLATION_MS))
			return CSV_BUSY;
		if (!told)
			csv_warn("node %s is out of the cluster but still uses the volume; waiting for its return",
				 s->node);
		told = true;
	}
}

enum csv_err csv_heartbeat_await(struct csv_link *l, enum csv_awaited whom, struct csv_why *why)
{
	struct round *r = calloc(1, sizeof(*r));
	struct csv_slot s;
	enum csv_err err;

	if (!r)
		return CSV_NOMEM;
	r->l = l;
	r->limits = limits_of(l->m, 0); /* a mount that beats at all began long ago */
	err = watch_others(r, whom == CSV_AWAIT_RIVALS, &s);
	free(r);
	if (err == CSV_BUSY && whom == CSV_AWAIT_RIVALS)
		return csv_fail(
		    why, err, "repair the cluster network, or unmount the volume on that node",
		    "node %s uses the volume, and has quorum apart from this node; a mount here would fence it",
		    s.node);
	if (err && err != CSV_BUSY)
		return csv_fail(why, err, "mount again", "cannot tell whether another node still uses the volume: %s",
				csv_err_text(err));
	return CSV_OK;
}
