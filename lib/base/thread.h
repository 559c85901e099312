/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_LIB_THREAD_H
#define CSV_LIB_THREAD_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "lib/base/clock.h"

/*
 * Starts a thread with all signals blocked: signals are the program's, and a write to
 * a socket whose other end is gone (SIGPIPE) must not kill it.  Returns 0 or an errno.
 */
int csv_thread_start(pthread_t *thread, void *(*fn)(void *arg), void *arg);

/*
 * From now on the calling thread comes before the node's ordinary processes: SCHED_RR at the lowest real-time priority,
 * far below corosync's.  Threads and processes that it starts do not.  Returns 0 or an errno: EPERM where that is not allowed.
 */
int csv_thread_prompt(void);

/* Something that happens once, and for which one thread waits, but not for ever. */
struct csv_flag {
	pthread_mutex_t mutex;
	pthread_cond_t cond;
	bool up;
};
void csv_flag_init(struct csv_flag *f);
void csv_flag_destroy(struct csv_flag *f);
void csv_flag_raise(struct csv_flag *f);
/* until_ns: of CLOCK_MONOTONIC; UINT64_MAX: as long as it takes. False: it is not up by then. */
bool csv_flag_wait(struct csv_flag *f, uint64_t until_ns);

/* A mutex that many threads take for a moment.  A waiter spins briefly, which costs less than to sleep. */
void csv_mutex_init_brief(pthread_mutex_t *mutex);

/* A condition whose pthread_cond_timedwait() goes by CLOCK_MONOTONIC. */
void csv_cond_init_mono(pthread_cond_t *cond);

#endif
