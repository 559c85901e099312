/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The region holds a count, the labels and the pages.  The list of free pages is private, and rebuilt from the labels.
 */
#include "lib/shm/shm_pool.h"

#include <stdlib.h>

#include "lib/base/log.h"

#define ALIGNMENT 65536u /* the largest page size */
#define RESIDENT 1024u	 /* pages that an empty pool keeps in memory */

struct region {
	_Atomic uint32_t touched; /* no page from here on is in use */
	struct csv_shm_page label[];
};

struct csv_shm_pool {
	struct region *region;
	unsigned char *data;
	size_t size;
	uint32_t pages, nfree;
	uint32_t
	    free[]; /* those below `touched`; the last one is taken first, because it is still in the CPU's cache */
};

static size_t aligned(size_t size)
{
	return (size + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
}

struct csv_shm_pool *csv_shm_pool_open(const char *name, uint32_t pages)
{
	size_t labels = aligned(sizeof(struct region) + (size_t)pages * sizeof(struct csv_shm_page));
	struct csv_shm_pool *pool = malloc(sizeof(*pool) + (size_t)pages * sizeof(pool->free[0]));

	if (!pool)
		return NULL;
	*pool = (struct csv_shm_pool){ .size = labels + aligned((size_t)pages * CSV_SHM_PAGE), .pages = pages };
	pool->region = csv_shm_map(name, pool->size, NULL);
	if (!pool->region || pool->region->touched > pages) {
		csv_shm_pool_close(pool);
		return NULL;
	}
	pool->data = (unsigned char *)pool->region + labels;
	for (uint32_t i = pool->region->touched; i-- > 0;)
		if (!pool->region->label[i].stamp)
			pool->free[pool->nfree++] = i;
	return pool;
}

void csv_shm_pool_close(struct csv_shm_pool *pool)
{
	if (pool)
		csv_shm_unmap(pool->region, pool->size);
	free(pool);
}

struct csv_shm_page *csv_shm_page_take(struct csv_shm_pool *pool)
{
	struct region *r = pool->region;

	if (pool->nfree)
		return &r->label[pool->free[--pool->nfree]];
	return r->touched < pool->pages ? &r->label[r->touched++] : NULL;
}

void *csv_shm_page_data(const struct csv_shm_pool *pool, const struct csv_shm_page *page)
{
	return pool->data + (size_t)(page - pool->region->label) * CSV_SHM_PAGE;
}

void csv_shm_page_drop(struct csv_shm_pool *pool, struct csv_shm_page *page)
{
	struct region *r = pool->region;
	uint32_t touched = r->touched;

	CSV_ASSERT(pool->nfree < touched);
	atomic_store_explicit(&page->stamp, 0, memory_order_release);
	atomic_signal_fence(memory_order_seq_cst); /* before the page's next use */
	pool->free[pool->nfree++] = (uint32_t)(page - r->label);
	if (pool->nfree < touched || touched <= RESIDENT)
		return;
	r->touched = pool->nfree = 0;
	csv_shm_clear(pool->data + (size_t)RESIDENT * CSV_SHM_PAGE,
		      aligned((size_t)(touched - RESIDENT) * CSV_SHM_PAGE));
}

struct csv_shm_page *csv_shm_page_next(const struct csv_shm_pool *pool, const struct csv_shm_page *page)
{
	struct region *r = pool->region;

	for (size_t i = page ? (size_t)(page - r->label) + 1 : 0; i < r->touched; i++)
		if (r->label[i].stamp)
			return &r->label[i];
	return NULL;
}

struct csv_shm_page **csv_shm_pool_list(const struct csv_shm_pool *pool, size_t *n)
{
	struct csv_shm_page **list = calloc(pool->region->touched + 1, sizeof(struct csv_shm_page *)), *p = NULL;

	*n = 0;
	while (list && (p = csv_shm_page_next(pool, p)))
		list[(*n)++] = p;
	return list;
}
