/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Pools of worker threads: fixed ones for short pieces of work, and growing ones for work that blocks. */
#ifndef CSV_LIB_WORKQ_H
#define CSV_LIB_WORKQ_H

#include <stdbool.h>

#include "csv/err.h"
#include "lib/base/list.h"

struct csv_work {
	struct csv_list link;
	void (*fn)(struct csv_work *work);
};

struct csv_workq;
enum csv_err csv_workq_new(unsigned threads, struct csv_workq **q);
/* FIFO start; never blocks. The work is the caller's until fn runs, then fn's. */
void csv_workq_add(struct csv_workq *q, struct csv_work *work);
/* A pool without threads, for csv_workq_start().  A thread ends when it has had no work for some seconds. */
enum csv_err csv_workq_new_growing(struct csv_workq **q);
/* The work gets a thread at once, so it may wait for other work of the pool.  NOMEM: no thread can be started. */
enum csv_err csv_workq_start(struct csv_workq *q, struct csv_work *work);
/* Waits until all work is done, ends the threads. */
void csv_workq_free(struct csv_workq *q);
/* No work is queued or running. */
bool csv_workq_is_idle(struct csv_workq *q);

#endif
