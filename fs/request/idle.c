/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Most kernels do not tell a FUSE server about sync(2), so csvfs commits and flushes soon without being asked:
 *
 *   - QUIET_MS after the last change of any kind, unless I/O is still running;
 *   - QUIET_MS after the last change that is not I/O on an open file (a create, a rename, the close of a written
 *     file), and at most METADATA_MS after the first one.  So busy guests do not delay these changes.
 *
 * Steady I/O on open files causes no extra flush.  Its allocations wait for the journal's own interval.
 */
#include <stdlib.h>
#include <time.h>

#include "fs/request/idle.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"

#define MS 1000000ull
#define QUIET_MS 50u /* leaves the LUN 150 ms, if the volume is to be durable after 200 */
#define METADATA_MS 1000u

struct csv_idle {
	struct csv_mount *m;
	pthread_t thread;
	pthread_mutex_t lock; /* covers all below */
	pthread_cond_t wake;
	unsigned running_io;
	/* CLOCK_MONOTONIC of the changes since the last commit of ours; 0: none. */
	uint64_t last_ns, first_metadata_ns, last_metadata_ns;
	bool stop;
};

static uint64_t now_ns(const struct csv_idle *idle)
{
	return idle->m->env->mono_ns(idle->m->env);
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* While I/O is running, this is the time at which to check again. */
static uint64_t due_ns(const struct csv_idle *idle, uint64_t now)
{
	uint64_t due = (idle->running_io ? now : idle->last_ns) + QUIET_MS * MS;

	if (!idle->first_metadata_ns)
		return due;
	due = earlier(due, idle->last_metadata_ns + QUIET_MS * MS);
	return earlier(due, idle->first_metadata_ns + METADATA_MS * MS);
}

/* With the lock. False: the thread is to stop. */
static bool wait_until_due(struct csv_idle *idle)
{
	while (!idle->stop) {
		uint64_t now = now_ns(idle), due = due_ns(idle, now);
		struct timespec until = { (time_t)(due / (1000 * MS)), (long)(due % (1000 * MS)) };

		if (!idle->last_ns)
			pthread_cond_wait(&idle->wake, &idle->lock);
		else if (due > now)
			pthread_cond_timedwait(&idle->wake, &idle->lock, &until);
		else
			return true;
	}
	return false;
}

static void *commit_when_due(void *arg)
{
	struct csv_idle *idle = arg;

	pthread_mutex_lock(&idle->lock);
	while (wait_until_due(idle)) {
		idle->last_ns = idle->first_metadata_ns = 0;
		pthread_mutex_unlock(&idle->lock);
		csv_data_write_back(idle->m->data);
		pthread_mutex_lock(&idle->lock);
	}
	pthread_mutex_unlock(&idle->lock);
	return NULL;
}

void idle_change_begins(struct csv_mount *m, bool io)
{
	if (!io)
		return;
	pthread_mutex_lock(&m->idle->lock);
	m->idle->running_io++;
	pthread_mutex_unlock(&m->idle->lock);
}

void idle_change_ended(struct csv_mount *m, bool io)
{
	struct csv_idle *idle = m->idle;

	pthread_mutex_lock(&idle->lock);
	if (!idle->last_ns) /* otherwise the thread wakes within QUIET_MS anyway */
		pthread_cond_signal(&idle->wake);
	idle->last_ns = now_ns(idle);
	if (io) {
		CSV_ASSERT(idle->running_io > 0);
		idle->running_io--;
	} else {
		idle->last_metadata_ns = idle->last_ns;
		if (!idle->first_metadata_ns)
			idle->first_metadata_ns = idle->last_ns;
	}
	pthread_mutex_unlock(&idle->lock);
}

static void idle_free(struct csv_mount *m)
{
	pthread_cond_destroy(&m->idle->wake);
	pthread_mutex_destroy(&m->idle->lock);
	free(m->idle);
	m->idle = NULL;
}

enum csv_err idle_start(struct csv_mount *m)
{
	m->idle = calloc(1, sizeof(*m->idle));
	if (!m->idle)
		return CSV_NOMEM;
	m->idle->m = m;
	csv_mutex_init_brief(&m->idle->lock);
	csv_cond_init_mono(&m->idle->wake);
	if (csv_thread_start(&m->idle->thread, commit_when_due, m->idle) == 0)
		return CSV_OK;
	idle_free(m);
	return CSV_NOMEM;
}

void idle_stop(struct csv_mount *m)
{
	pthread_mutex_lock(&m->idle->lock);
	m->idle->stop = true;
	pthread_cond_signal(&m->idle->wake);
	pthread_mutex_unlock(&m->idle->lock);
	pthread_join(m->idle->thread, NULL);
	idle_free(m);
}
