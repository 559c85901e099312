/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The state of the way to a kernel's disk, and who sees to it that "failed" comes in time.
 *
 * What the kernel has comes back when the kernel wants it to: never, with multipath's queue_if_no_path.  That is true
 * of SCSI commands and of reads of the slot block, too, on which the device's thread waits (disk_guard.c).  So the path
 * time-out is watched by a thread of its own, which waits for neither.
 */
#include <time.h>

#include "lib/bdev/disk_impl.h"

#define TICK_MS 1000

bool csv_disk_dead(const struct disk_dev *d, enum csv_err *err)
{
	*err = d->state == CSV_PATH_FENCED ? CSV_FENCED : CSV_UNREACH;
	return d->state == CSV_PATH_FENCED || d->state == CSV_PATH_FAILED;
}

void csv_disk_set_state(struct disk_dev *d, enum csv_path_state state, const char *reason)
{
	enum csv_err err;
	bool tell;

	pthread_mutex_lock(&d->guard_lock);
	pthread_mutex_lock(&d->lock);
	if (csv_disk_dead(d, &err))
		state = d->state;
	tell = d->state != state && d->has_guard && d->guard.state;
	d->state = state;
	pthread_cond_broadcast(&d->changed);
	pthread_mutex_unlock(&d->lock);
	if (tell)
		d->guard.state(d->guard.arg, state, reason);
	pthread_mutex_unlock(&d->guard_lock);
}

void csv_disk_die(struct disk_dev *d, enum csv_path_state state, const char *reason)
{
	enum csv_err err;

	/* State first: who gets CSV_FENCED finds the reason there. */
	csv_disk_set_state(d, state, reason);
	pthread_mutex_lock(&d->lock);
	csv_disk_dead(d, &err);
	pthread_mutex_unlock(&d->lock);
	csv_disk_fail_all(d, err);
}

unsigned csv_disk_path_timeout(struct disk_dev *d)
{
	unsigned ms;

	pthread_mutex_lock(&d->lock);
	ms = d->has_guard && d->guard.path_timeout_ms ? d->guard.path_timeout_ms : DISK_PATH_MS;
	pthread_mutex_unlock(&d->lock);
	return ms;
}

void csv_disk_wait(struct disk_dev *d, pthread_cond_t *what, unsigned ms)
{
	uint64_t until = csv_disk_now() + ms;
	struct timespec ts = { .tv_sec = (time_t)(until / 1000), .tv_nsec = (long)(until % 1000) * 1000000 };

	pthread_cond_timedwait(what, &d->lock, &ts);
}

uint64_t csv_disk_silence(struct disk_dev *d)
{
	uint64_t now, since;

	pthread_mutex_lock(&d->lock);
	now = since = csv_disk_now();
	if (d->looks_ms)
		since = d->looks_ms;
	if (!csv_list_empty(&d->inflight)) {
		uint64_t sent = csv_list_entry(d->inflight.next, struct disk_req, link)->sent_ms;

		since = sent < since ? sent : since;
	}
	pthread_mutex_unlock(&d->lock);
	return now - since;
}

/* That the LUN answers again is for the device's thread to say, which knows whether a way back is under way. */
static void look(struct disk_dev *d)
{
	uint64_t silence = csv_disk_silence(d);

	if (silence > csv_disk_path_timeout(d))
		csv_disk_die(d, CSV_PATH_FAILED, "the LUN did not answer within the path time-out");
	else if (silence > DISK_STALL_MS)
		csv_disk_set_state(d, CSV_PATH_PAUSED, "the LUN does not answer");
}

void *csv_disk_watch(void *arg)
{
	struct disk_dev *d = arg;
	bool over = false;

	while (!over) {
		look(d);
		pthread_mutex_lock(&d->lock);
		if (!d->over)
			csv_disk_wait(d, &d->ended, TICK_MS);
		over = d->over;
		pthread_mutex_unlock(&d->lock);
	}
	return NULL;
}
