/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Files in use on this mount, what of them is unflushed (J4), and the times that only memory knows. */
#include <stdlib.h>

#include "fs/data/data_int.h"
#include "lib/base/thread.h"

static int compare(const void *key, const struct csv_omap_node *n)
{
	uint64_t a = *(const uint64_t *)key, b = csv_omap_entry(n, const struct csv_file, node)->ref.ino;

	return (a > b) - (a < b);
}

void file_table_init(struct csv_data *d)
{
	pthread_mutex_init(&d->lock, NULL);
	csv_omap_init(&d->files, compare);
	pthread_mutex_init(&d->dirty_lock, NULL);
	csv_list_init(&d->dirty);
}

struct csv_file *file_find(struct csv_data *d, uint64_t ino)
{
	return file_at(csv_omap_find(&d->files, &ino));
}

static struct csv_file *make(struct csv_data *d, struct csv_iref ref)
{
	struct csv_file *f = calloc(1, sizeof(*f));

	if (!f)
		return NULL;
	f->ref = ref;
	csv_spans_init(&f->spans);
	pthread_mutex_init(&f->lock, NULL);
	csv_cond_init_mono(&f->idle);
	/* Whatever was done to it before we looked: its first fsync commits that too. */
	if (d->fs->journal)
		f->tid = csv_journal_last_tid(d->fs);
	csv_list_init(&f->dirty_link);
	file_shadow_inherit(d, f);
	csv_omap_insert(&d->files, &ref.ino, &f->node);
	return f;
}

static void destroy(struct csv_data *d, struct csv_file *f)
{
	pthread_mutex_lock(&d->dirty_lock);
	csv_list_del(&f->dirty_link);
	pthread_mutex_unlock(&d->dirty_lock);
	file_shadow_drop(d, f->shadow);
	csv_omap_del(&d->files, &f->node);
	csv_spans_destroy(&f->spans);
	free(f->written);
	pthread_cond_destroy(&f->idle);
	pthread_mutex_destroy(&f->lock);
	free(f);
}

/* Drops a file that nobody uses; true if it was kept for its unflushed writes. d->lock held. */
static bool drop_or_keep(struct csv_data *d, struct csv_file *f)
{
	bool dirty;

	pthread_mutex_lock(&f->lock);
	dirty = f->dirty;
	pthread_mutex_unlock(&f->lock);
	if (!dirty)
		destroy(d, f);
	return dirty;
}

enum csv_err csv_file_get(struct csv_data *d, struct csv_iref ref, struct csv_file **out)
{
	enum csv_err err = CSV_OK;
	struct csv_file *f;

	pthread_mutex_lock(&d->lock);
	f = file_find(d, ref.ino);
	/* Another generation, unused: a former life of the block. */
	if (f && f->ref.gen != ref.gen && f->count == 0) {
		d->lingering--;
		destroy(d, f);
		f = NULL;
	}
	if (f && (f->condemned || f->ref.gen != ref.gen)) {
		err = CSV_STALE;
	} else if (f) {
		if (f->count++ == 0)
			d->lingering--;
	} else if ((f = make(d, ref)) != NULL) {
		f->count = 1;
	} else {
		err = CSV_NOMEM;
	}
	pthread_mutex_unlock(&d->lock);
	*out = err == CSV_OK ? f : NULL;
	return err;
}

struct csv_file *file_find_held(struct csv_data *d, struct csv_iref ref)
{
	struct csv_file *f;

	pthread_mutex_lock(&d->lock);
	f = file_find(d, ref.ino);
	if (f && (f->count == 0 || f->condemned || f->ref.gen != ref.gen))
		f = NULL;
	if (f)
		f->count++;
	pthread_mutex_unlock(&d->lock);
	return f;
}

void csv_file_hold(struct csv_data *d, struct csv_file *f)
{
	pthread_mutex_lock(&d->lock);
	f->count++;
	pthread_mutex_unlock(&d->lock);
}

void csv_file_put(struct csv_data *d, struct csv_file *f)
{
	pthread_mutex_lock(&d->lock);
	CSV_ASSERT(f->count > 0);
	if (--f->count == 0 && drop_or_keep(d, f))
		d->lingering++;
	pthread_mutex_unlock(&d->lock);
}

struct csv_iref csv_file_ref(const struct csv_file *f)
{
	return f->ref;
}

struct csv_owned *csv_file_owned(struct csv_file *f)
{
	return &f->owned;
}

enum csv_err csv_file_condemn(struct csv_data *d, struct csv_iref ref)
{
	enum csv_err err = CSV_OK;
	struct csv_file *f;

	pthread_mutex_lock(&d->lock);
	f = file_find(d, ref.ino);
	if (f && f->count > 0) {
		err = CSV_BUSY;
	} else if (f) {
		d->lingering--;
		f->count = 1;
		f->ref = ref;
		f->condemned = true;
	} else if ((f = make(d, ref)) != NULL) {
		f->count = 1;
		f->condemned = true;
	} else {
		err = CSV_NOMEM;
	}
	pthread_mutex_unlock(&d->lock);
	return err;
}

void csv_file_bury(struct csv_data *d, struct csv_iref ref, bool gone)
{
	struct csv_file *f;

	pthread_mutex_lock(&d->lock);
	f = file_find(d, ref.ino);
	CSV_ASSERT(f && f->condemned && f->count == 1);
	f->condemned = false;
	f->count = 0;
	if (gone)
		destroy(d, f);
	else if (drop_or_keep(d, f))
		d->lingering++;
	pthread_mutex_unlock(&d->lock);
}

void csv_file_note_tid(struct csv_file *f, uint64_t tid)
{
	pthread_mutex_lock(&f->lock);
	if (tid > f->tid)
		f->tid = tid;
	pthread_mutex_unlock(&f->lock);
}

bool csv_file_is_synced(struct csv_data *d, struct csv_file *f)
{
	uint64_t tid;
	bool dirty;

	pthread_mutex_lock(&f->lock);
	dirty = f->dirty;
	tid = f->tid;
	pthread_mutex_unlock(&f->lock);
	return !dirty && (!tid || csv_journal_is_durable(d->fs, tid));
}

/* ---- I/O in flight ---------------------------------------------------------- */

void file_begin(struct csv_file *f)
{
	pthread_mutex_lock(&f->lock);
	f->inflight++;
	pthread_mutex_unlock(&f->lock);
}

void file_end(struct csv_file *f)
{
	pthread_mutex_lock(&f->lock);
	if (--f->inflight == 0)
		pthread_cond_broadcast(&f->idle);
	pthread_mutex_unlock(&f->lock);
}

enum csv_err csv_data_drain(struct csv_data *d, struct csv_file *f, uint64_t until_ns)
{
	struct timespec until = csv_mono_timespec(until_ns);
	int late = 0;
	bool busy;

	pthread_mutex_lock(&f->lock);
	while (f->inflight > 0 && !late)
		late = pthread_cond_timedwait(&f->idle, &f->lock, &until);
	busy = f->inflight > 0;
	pthread_mutex_unlock(&f->lock);
	return busy ? CSV_TIMEOUT : CSV_OK;
}

/* ---- unflushed writes --------------------------------------------------------- */

static void list_dirty(struct csv_data *d, struct csv_file *f)
{
	pthread_mutex_lock(&d->dirty_lock);
	csv_list_push_back(&d->dirty, &f->dirty_link);
	pthread_mutex_unlock(&d->dirty_lock);
}

/* f->lock held.  The file is listed before the write gets its number, so a flush that covers the write finds it. */
static void mark_dirty(struct csv_data *d, struct csv_file *f)
{
	if (!f->dirty)
		list_dirty(d, f);
	f->dirty = true;
	f->dirty_seq = atomic_fetch_add(&d->write_seq, 1) + 1;
}

void file_wrote_part(struct csv_data *d, struct csv_file *f)
{
	pthread_mutex_lock(&f->lock);
	mark_dirty(d, f);
	pthread_mutex_unlock(&f->lock);
}

void file_wrote(struct csv_data *d, struct csv_file *f, uint64_t tid, const struct timespec *now)
{
	pthread_mutex_lock(&f->lock);
	mark_dirty(d, f);
	atomic_store_explicit(&f->filling, tid != 0, memory_order_relaxed);
	if (tid > f->tid)
		f->tid = tid;
	if (now)
		file_set_pending(d, f, now);
	else
		file_clear_pending(f);
	pthread_mutex_unlock(&f->lock);
}

void file_wrote_through(struct csv_data *d, struct csv_file *f, const struct timespec *now)
{
	pthread_mutex_lock(&f->lock);
	file_set_pending(d, f, now);
	pthread_mutex_unlock(&f->lock);
}

void file_flushed(struct csv_data *d, uint64_t seq)
{
	struct csv_list taken;

	pthread_mutex_lock(&d->lock);
	pthread_mutex_lock(&d->dirty_lock);
	csv_list_insert(&d->dirty, &taken); /* becomes the head of the whole list */
	csv_list_del(&d->dirty);
	pthread_mutex_unlock(&d->dirty_lock);
	csv_list_each_safe(struct csv_file, f, &taken, dirty_link) {
		pthread_mutex_lock(&f->lock);
		csv_list_del(&f->dirty_link);
		f->dirty = f->dirty_seq > seq;
		if (f->dirty)
			list_dirty(d, f);
		pthread_mutex_unlock(&f->lock);
		if (f->count == 0 && !drop_or_keep(d, f))
			d->lingering--;
	}
	if (atomic_load(&d->flush_seq) < seq)
		atomic_store(&d->flush_seq, seq);
	pthread_mutex_unlock(&d->lock);
}

bool file_is_dirty(struct csv_data *d, uint64_t ino)
{
	struct csv_file *f;
	bool dirty = false;

	pthread_mutex_lock(&d->lock);
	f = file_find(d, ino);
	if (f) {
		pthread_mutex_lock(&f->lock);
		dirty = f->dirty;
		pthread_mutex_unlock(&f->lock);
	}
	pthread_mutex_unlock(&d->lock);
	return dirty;
}

void file_table_destroy(struct csv_data *d)
{
	struct csv_file *f;

	while ((f = file_at(csv_omap_first(&d->files)))) {
		CSV_ASSERT(f->count == 0);
		destroy(d, f);
	}
	pthread_mutex_destroy(&d->dirty_lock);
	pthread_mutex_destroy(&d->lock);
}
