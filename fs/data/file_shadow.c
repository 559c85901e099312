/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The times of overwrites that are not journalled yet, in shared memory.  Without them a crash would hide those writes
 * from a backup that goes by mtime.  A file uses only the label of its page, whose stamp is the time in nanoseconds.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/data/data_int.h"
#include "lib/shm/shm_pool.h"

#define FILES_MAX (1u << 16) /* a crash loses the pending times of further files */
#define NS 1000000000u

enum { KEY_INO, KEY_GEN, KEY_SHARED };

/* A page's own key changes when it is used again. */
struct inherited_time {
	uint64_t key[KEY_SHARED];
	struct csv_shm_page *page; /* NULL: its file has it */
};

static int by_key(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(((struct inherited_time *)0)->key));
}

static enum csv_err sort_inherited(struct csv_data *d, struct csv_shm_page **pages, size_t n)
{
	d->inherited = calloc(n + 1, sizeof(*d->inherited));
	if (!d->inherited)
		return CSV_NOMEM;
	for (size_t i = 0; i < n; i++)
		d->inherited[i] =
		    (struct inherited_time){ { pages[i]->key[KEY_INO], pages[i]->key[KEY_GEN] }, pages[i] };
	qsort(d->inherited, n, sizeof(*d->inherited), by_key);
	d->ninherited = n;
	return CSV_OK;
}

enum csv_err file_shadows_open(struct csv_data *d)
{
	struct csv_shm_page **pages;
	enum csv_err err;
	size_t n = 0;

	if (csv_shm_fd() < 0)
		return CSV_OK;
	d->shadows = csv_shm_pool_open("times", FILES_MAX);
	pages = d->shadows ? csv_shm_pool_list(d->shadows, &n) : NULL;
	err = pages ? sort_inherited(d, pages, n) : CSV_NOMEM;
	free(pages);
	return err;
}

void file_shadows_close(struct csv_data *d)
{
	csv_shm_pool_close(d->shadows);
	free(d->inherited);
}

void file_set_pending(struct csv_data *d, struct csv_file *f, const struct timespec *mtime)
{
	f->mtime = *mtime;
	f->mtime_pending = true;
	if (d->shadows && !f->shadow) {
		pthread_mutex_lock(&d->dirty_lock);
		f->shadow = csv_shm_page_take(d->shadows);
		pthread_mutex_unlock(&d->dirty_lock);
	}
	if (!f->shadow)
		return;
	f->shadow->key[KEY_INO] = f->ref.ino;
	f->shadow->key[KEY_GEN] = f->ref.gen;
	f->shadow->key[KEY_SHARED] = f->shared;
	csv_shm_page_publish(f->shadow, (uint64_t)mtime->tv_sec * NS + (uint64_t)mtime->tv_nsec);
}

void file_clear_pending(struct csv_file *f)
{
	f->mtime_pending = false;
	if (f->shadow)
		csv_shm_page_publish(f->shadow, 0);
}

void file_shadow_drop(struct csv_data *d, struct csv_shm_page *shadow)
{
	if (!shadow)
		return;
	pthread_mutex_lock(&d->dirty_lock);
	csv_shm_page_drop(d->shadows, shadow);
	pthread_mutex_unlock(&d->dirty_lock);
}

void file_shadow_inherit(struct csv_data *d, struct csv_file *f)
{
	const struct inherited_time wanted = { .key = { f->ref.ino, f->ref.gen } };
	struct inherited_time *t =
	    d->ninherited ? bsearch(&wanted, d->inherited, d->ninherited, sizeof(*t), by_key) : NULL;
	struct csv_shm_page *p = t ? t->page : NULL;

	if (!p)
		return;
	t->page = NULL;
	f->shadow = p;
	f->shared = p->key[KEY_SHARED];
	f->mtime = (struct timespec){ (time_t)(p->stamp / NS), (long)(p->stamp % NS) };
	f->mtime_pending = true;
}

void file_shadows_forget(struct csv_data *d)
{
	while (d->ninherited)
		file_shadow_drop(d, d->inherited[--d->ninherited].page);
}
