/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A pool of labelled pages in shared memory (lib/shm/shm.h), for copies that a successor needs after a crash.  A page
 * survives from the moment that it is published until it is dropped.  The caller does the locking.
 */
#ifndef CSV_LIB_SHM_POOL_H
#define CSV_LIB_SHM_POOL_H

#include <stdatomic.h>
#include <stdint.h>

#include "lib/shm/shm.h"

#define CSV_SHM_PAGE 4096u

struct csv_shm_page {
	_Atomic uint64_t stamp; /* 0: not published */
	uint64_t key[3];        /* the user's */
};

struct csv_shm_pool;

/* Opens a region with room for `pages`.  The pages that a predecessor has published are in use.  NULL: no memory. */
struct csv_shm_pool *csv_shm_pool_open(const char *name, uint32_t pages);
/* The published pages stay.  NULL is allowed. */
void csv_shm_pool_close(struct csv_shm_pool *pool);

/* NULL: the pool is full. */
struct csv_shm_page *csv_shm_page_take(struct csv_shm_pool *pool);
/* CSV_SHM_PAGE bytes, aligned to that size. */
void *csv_shm_page_data(const struct csv_shm_pool *pool, const struct csv_shm_page *page);
/* After its key and data have been written.  The stamp 0 takes that back, and the page stays in use. */
static inline void csv_shm_page_publish(struct csv_shm_page *page, uint64_t stamp)
{
	atomic_store_explicit(&page->stamp, stamp, memory_order_release);
}
void csv_shm_page_drop(struct csv_shm_pool *pool, struct csv_shm_page *page);
/* The next published page, or the first if `page` is NULL.  `page` may have been dropped.  NULL: there is no more. */
struct csv_shm_page *csv_shm_page_next(const struct csv_shm_pool *pool, const struct csv_shm_page *page);

/* All published pages, in an array that the caller frees.  NULL: no memory. */
struct csv_shm_page **csv_shm_pool_list(const struct csv_shm_pool *pool, size_t *n);

#endif
