/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Who sees to it that "failed" comes in time on the way to a kernel's disk.
 *
 * What the kernel has comes back when the kernel wants it to: never, with multipath's queue_if_no_path.  That is true
 * of SCSI commands and of reads of the slot block, too, on which the device's thread waits (disk_guard.c).  So the path
 * time-out is watched by a thread of its own, which waits for neither.
 */
#include <time.h>

#include "lib/bdev/disk_impl.h"

#define TICK_MS 1000

void csv_disk_wait(struct disk_dev *d, pthread_cond_t *what, unsigned ms)
{
	uint64_t until = csv_mono_ms() + ms;
	struct timespec ts = { .tv_sec = (time_t)(until / 1000), .tv_nsec = (long)(until % 1000) * 1000000 };

	pthread_cond_timedwait(what, &d->lock, &ts);
}

/* A slow LUN can have a long queue, so the time that a request has waited behind older ones does not count. */
uint64_t csv_disk_silence(struct disk_dev *d)
{
	uint64_t now, since, stuck;

	pthread_mutex_lock(&d->lock);
	now = since = csv_mono_ms();
	if (!csv_list_empty(&d->inflight)) {
		uint64_t sent = csv_list_entry(d->inflight.next, struct disk_req, link)->sent_ms;

		since = sent < since ? sent : since;
	}
	if (d->route.ping_counts && d->guard.has_owner && d->route.ping_ms < since)
		since = d->route.ping_ms;
	if (since < d->advanced_ms)
		since = d->advanced_ms;
	if (d->looks_ms && d->looks_ms < since)
		since = d->looks_ms;
	stuck = csv_disk_stuck_since(d);
	if (stuck && stuck < since)
		since = stuck;
	pthread_mutex_unlock(&d->lock);
	return now - since;
}

/* That the LUN answers again is for the device's thread to say, which knows whether a way back is under way. */
static void look(struct disk_dev *d)
{
	uint64_t silence = csv_disk_silence(d), now = csv_mono_ms(), since = now - silence;

	csv_guard_tick(&d->guard, now);
	if (csv_guard_expired(&d->guard, since, since + csv_guard_timeout(&d->guard) + 1, now))
		csv_guard_fail(&d->guard, "the LUN did not answer within the path time-out");
	else if (silence > DISK_STALL_MS)
		csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, "the LUN does not answer");
}

void csv_disk_note_settled(struct disk_dev *d)
{
	if (d->trail && !d->succeeds)
		d->trail->paths = csv_survey_signature(&d->survey);
}

/* F6, F9.  A check compares a path's LUN and registers it, most often before the kernel sends a write there. */
static void watch_paths(struct disk_dev *d)
{
	bool changed = csv_survey_update(&d->survey);

	pthread_mutex_lock(&d->lock);
	if (changed && d->guard.has_owner && !d->route.relay)
		csv_disk_want_check(d, "the paths to the LUN have changed");
	if (!d->ninflight && !d->check && !d->shut)
		csv_disk_note_settled(d);
	pthread_mutex_unlock(&d->lock);
}

void *csv_disk_watch(void *arg)
{
	struct disk_dev *d = arg;
	bool over = false;

	while (!over) {
		look(d);
		watch_paths(d);
		csv_disk_watch_route(d);
		pthread_mutex_lock(&d->lock);
		if (!d->over)
			csv_disk_wait(d, &d->ended, TICK_MS);
		over = d->over;
		pthread_mutex_unlock(&d->lock);
	}
	csv_disk_end_frame_test(d);
	return NULL;
}
