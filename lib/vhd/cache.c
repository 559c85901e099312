/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The pages of tables and bitmaps for a whole chain, loaded on demand.  Clean pages are evicted in LRU order.  Dirty
 * pages and those of a batch stay, and vhd_throttle() bounds their number.
 */
#include <stdlib.h>

#include "lib/base/bug.h"
#include "lib/base/log.h"
#include "lib/vhd/impl.h"

#define BUCKET_BITS 13

struct vhd_cache {
	pthread_mutex_t mutex;
	pthread_cond_t loaded;
	struct csv_list lru; /* the oldest first */
	size_t bytes, limit;
	uint64_t epochs;
	struct vhd_page *buckets[1 << BUCKET_BITS];
};

struct vhd_cache *vhd_cache_new(size_t bytes)
{
	struct vhd_cache *c = calloc(1, sizeof(*c));

	if (!c)
		return NULL;
	pthread_mutex_init(&c->mutex, NULL);
	pthread_cond_init(&c->loaded, NULL);
	csv_list_init(&c->lru);
	c->limit = bytes ? bytes : CSV_VHD_CACHE_DEFAULT;
	return c;
}

/* Every layer has forgotten its pages, so they are all in the LRU list. */
void vhd_cache_free(struct vhd_cache *c)
{
	csv_list_each_safe(struct vhd_page, page, &c->lru, list)
		free(page);
	pthread_cond_destroy(&c->loaded);
	pthread_mutex_destroy(&c->mutex);
	free(c);
}

void vhd_cache_lock(struct csv_vhd *d)
{
	pthread_mutex_lock(&d->cache->mutex);
}

void vhd_cache_unlock(struct csv_vhd *d)
{
	pthread_mutex_unlock(&d->cache->mutex);
}

static struct vhd_page **bucket(struct vhd_cache *c, uint64_t epoch, uint64_t off)
{
	return &c->buckets[(off / VHD_SECTOR + (epoch << 40)) * 0x9e3779b97f4a7c15ull >> (64 - BUCKET_BITS)];
}

static struct vhd_page *find(struct csv_vhd *d, uint64_t off, uint32_t len)
{
	struct vhd_page *p = *bucket(d->cache, d->epoch, off);

	while (p && (p->epoch != d->epoch || p->off != off || p->len != len))
		p = p->next;
	return p;
}

static void drop(struct vhd_cache *c, struct vhd_page *p)
{
	struct vhd_page **link = bucket(c, p->epoch, p->off);

	while (*link != p)
		link = &(*link)->next;
	*link = p->next;
	csv_list_del(&p->list);
	c->bytes -= sizeof(*p) + p->len;
	free(p);
}

static void evict(struct vhd_cache *c)
{
	csv_list_each_safe(struct vhd_page, page, &c->lru, list) {
		if (c->bytes <= c->limit)
			break;
		drop(c, page);
	}
}

/* The page is in the hash table while it loads, so nobody can change and write it between the read and its use. */
static enum csv_err load(struct csv_vhd *d, uint64_t off, uint32_t len, struct vhd_page **page, struct csv_why *why)
{
	struct vhd_cache *c = d->cache;
	struct vhd_page **head = bucket(c, d->epoch, off), *p = malloc(sizeof(*p) + len);
	enum csv_err err;

	if (!p)
		return vhd_no_memory(why);
	*p = (struct vhd_page){ .next = *head, .epoch = d->epoch, .off = off, .len = len, .loading = true };
	csv_list_init(&p->list);
	*head = p;
	c->bytes += sizeof(*p) + len;
	evict(c);

	vhd_cache_unlock(d);
	err = vhd_pread(d, p->data, len, off, why);
	vhd_cache_lock(d);
	p->loading = false;
	pthread_cond_broadcast(&c->loaded);
	if (err)
		drop(c, p);
	else
		*page = p;
	return err;
}

static enum csv_err get(struct csv_vhd *d, uint64_t off, uint32_t len, bool wait, struct vhd_page **page,
			struct csv_why *why)
{
	struct vhd_page *p;

	while ((p = find(d, off, len)) && p->loading && wait)
		pthread_cond_wait(&d->cache->loaded, &d->cache->mutex);
	if (!wait && (!p || p->loading))
		return CSV_AGAIN;
	if (!p)
		TRY(load(d, off, len, &p, why));
	if (!p->dirty && !p->in_batch) {
		csv_list_del(&p->list);
		csv_list_push_back(&d->cache->lru, &p->list);
	}
	*page = p;
	return CSV_OK;
}

/* Rule V3: a full volume must fail the write that changes a page, and not the flush that follows it. */
static enum csv_err allocate(struct csv_vhd *d, uint64_t off, uint32_t len, struct csv_why *why)
{
	if (d->format == CSV_VHD_VHDX && !d->h.vhdx.log_allocated) {
		TRY(vhd_allocate(d, d->h.vhdx.log_off, MIB, why));
		d->h.vhdx.log_allocated = true;
	}
	return vhd_allocate(d, off, len, why);
}

static void make_dirty(struct csv_vhd *d, struct vhd_page *p)
{
	if (p->dirty)
		return;
	p->dirty = true;
	csv_list_del(&p->list);
	csv_list_push_back(&d->dirty, &p->list);
	d->ndirty++;
}

enum csv_err vhd_page_get(struct csv_vhd *d, uint64_t off, uint32_t len, enum vhd_access access, struct vhd_page **page,
			  struct csv_why *why)
{
	TRY(get(d, off, len, access != VHD_CACHED, page, why));
	if (access != VHD_UPDATE)
		return CSV_OK;
	if (!(*page)->allocated) {
		enum csv_err err;

		vhd_cache_unlock(d);
		err = allocate(d, off, len, why);
		vhd_cache_lock(d);
		TRY(err);
		TRY(get(d, off, len, true, page, why));
		(*page)->allocated = true;
	}
	make_dirty(d, *page);
	return CSV_OK;
}

/* ---- shadows (rule C5) ---- */

enum csv_err vhd_page_shadow(struct csv_vhd *d, struct vhd_page *p, struct csv_why *why)
{
	struct csv_vhd_shadow s = { .off = p->off, .len = p->len, .bitmap = p->bitmap };

	if (p->shadow || !d->file->ops->shadow_make)
		return CSV_OK;
	if (d->file->ops->shadow_make(d->file, p->data, &s))
		return vhd_no_memory(why);
	p->shadow_id = s.id;
	p->shadow = s.data;
	return CSV_OK;
}

/* Whole words, so that a crash tears no entry.  Each bit of a bitmap is right by itself. */
void vhd_page_changed(struct vhd_page *p, size_t at, size_t len)
{
	uint64_t word;

	for (size_t i = at / sizeof(word); p->shadow && i * sizeof(word) < at + len; i++) {
		word = 0;
		memcpy(&word, p->data + i * sizeof(word), MIN(sizeof(word), p->len - i * sizeof(word)));
		__atomic_store_n((uint64_t *)(void *)p->shadow + i, word, __ATOMIC_RELEASE);
		CSV_CRASH_POINT();
	}
}

static void drop_shadow(struct csv_vhd *d, struct vhd_page *p)
{
	if (p->shadow)
		d->file->ops->shadow_drop(d->file, p->shadow_id);
	p->shadow = NULL;
}

static enum csv_err inherit(struct csv_vhd *d, const struct csv_vhd_shadow *s, struct csv_why *why)
{
	struct vhd_page *p;

	if (!d->h.block_size || !s->len || s->len > VHD_PAGE || !lies_below(s->off, s->len, d->h.end) ||
	    (s->bitmap ? vhd_area_at(d, s->off, s->len) != NULL
		       : s->off < d->h.table_off || !lies_below(s->off - d->h.table_off, s->len, d->h.table_len)))
		return vhd_damaged(d, why, "a page that a crashed writer has left does not fit the file");
	TRY(get(d, s->off, s->len, true, &p, why));
	memcpy(p->data, s->data, s->len);
	p->allocated = true;
	p->bitmap = s->bitmap;
	p->shadow_id = s->id;
	p->shadow = s->data;
	make_dirty(d, p);
	return CSV_OK;
}

enum csv_err csv_vhd_inherit(struct csv_vhd *d, const struct csv_vhd_shadow *shadow, struct csv_why *why)
{
	enum csv_err err;

	TRY(vhd_enter(d, true, why));
	CSV_ASSERT(d->writable && !d->writing);
	d->verified = false;
	vhd_cache_lock(d);
	err = inherit(d, shadow, why);
	vhd_cache_unlock(d);
	vhd_leave(d);
	return err;
}

void vhd_cache_overlay(struct csv_vhd *d, uint8_t *buf, size_t len, uint64_t off)
{
	csv_list_each(const struct vhd_page, p, &d->dirty, list) {
		uint64_t from = MAX(off, p->off), to = MIN(off + len, p->off + p->len);

		if (from < to)
			memcpy(buf + (from - off), p->data + (from - p->off), to - from);
	}
}

/* ---- batches ---- */

/*
 * A block's bits must be durable before its entry, and so must the entry of its sector bitmap, which lies later in the
 * table.  So bitmaps come first, and then the table from its end.
 */
static int batch_order(const void *a, const void *b)
{
	const struct vhd_page *x = ((const struct vhd_update *)a)->page, *y = ((const struct vhd_update *)b)->page;

	if (x->bitmap != y->bitmap)
		return x->bitmap ? -1 : 1;
	return (x->off < y->off) - (x->off > y->off);
}

static struct vhd_page *take_dirty(struct csv_vhd *d)
{
	struct vhd_page *p = csv_list_entry(d->dirty.next, struct vhd_page, list);

	csv_list_del(&p->list);
	p->dirty = false;
	d->ndirty--;
	return p;
}

enum csv_err vhd_batch_take(struct csv_vhd *d, struct csv_why *why)
{
	struct vhd_batch *b;
	size_t count;

	vhd_cache_lock(d);
	count = d->ndirty;
	d->batch = b = count ? malloc(sizeof(*b) + count * sizeof(b->updates[0])) : NULL;
	if (b) {
		*b = (struct vhd_batch){ .count = count };
		for (struct vhd_update *u = b->updates; u < b->updates + count; u++) {
			u->page = take_dirty(d);
			u->page->in_batch = true;
			memcpy(u->data, u->page->data, u->page->len);
		}
		qsort(b->updates, count, sizeof(b->updates[0]), batch_order);
	}
	vhd_cache_unlock(d);
	return count && !b ? vhd_no_memory(why) : CSV_OK;
}

void vhd_batch_release(struct csv_vhd *d)
{
	vhd_cache_lock(d);
	for (size_t i = 0; d->batch && i < d->batch->count; i++) {
		struct vhd_page *p = d->batch->updates[i].page;

		p->in_batch = false;
		if (p->dirty)
			continue;
		drop_shadow(d, p);
		csv_list_push_back(&d->cache->lru, &p->list);
	}
	vhd_cache_unlock(d);
	free(d->batch);
	d->batch = NULL;
}

/* Nobody finds the pages of the old epoch again, so they age and are evicted. */
void vhd_cache_forget(struct csv_vhd *d)
{
	vhd_batch_release(d);
	vhd_cache_lock(d);
	while (d->ndirty) {
		struct vhd_page *p = take_dirty(d);

		drop_shadow(d, p);
		csv_list_push_front(&d->cache->lru, &p->list);
	}
	d->epoch = ++d->cache->epochs;
	vhd_cache_unlock(d);
}
