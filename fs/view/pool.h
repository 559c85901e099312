/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Threads for work that waits for I/O and cluster locks, which the mount's workers must not do (U2).  A piece of work
 * never waits for another: the pool grows instead.  The front ends' limits on requests bound it.
 */
#ifndef CSV_VIEW_POOL_H
#define CSV_VIEW_POOL_H

#include "lib/base/workq.h"

struct view_pool;
struct view_pool *view_pool_new(void);
/* NOMEM: no thread is free, and none can be started. */
enum csv_err view_pool_add(struct view_pool *p, struct csv_work *work);
/* Waits for all work. */
void view_pool_free(struct view_pool *p);

#endif
