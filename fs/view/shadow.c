/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The changed pages of the views' tables and bitmaps, in shared memory (C5).  A write to a view is answered before they
 * reach the container.  The successor of a crashed csvfs gives them back to the engine, which writes them as its own.
 */
#include <stdlib.h>

#include "fs/lease/lease.h"
#include "fs/view/view_int.h"
#include "lib/base/bug.h"
#include "lib/shm/shm_pool.h"

#define PAGES_MAX (1u << 18) /* a view has about 1024 at most */

/* The key of a page.  Its stamp is its length, with BITMAP.  Or it has no data, and notes a call of view_lose(). */
enum { KEY_INO, KEY_GEN, KEY_OFF };
#define BITMAP (1ull << 32)
#define LOST (1ull << 33)
#define UNREADABLE (1ull << 34)

enum csv_err view_shadows_open(struct csv_views *views)
{
	size_t n = 0;

	pthread_mutex_init(&views->shadows_lock, NULL);
	csv_flag_init(&views->taken_over);
	if (csv_shm_fd() < 0)
		return CSV_OK;
	views->shadows = csv_shm_pool_open("views.tables", PAGES_MAX);
	views->inherited = views->shadows ? csv_shm_pool_list(views->shadows, &n) : NULL;
	views->ninherited = n;
	return views->inherited ? CSV_OK : CSV_NOMEM;
}

void view_shadows_close(struct csv_views *views)
{
	csv_shm_pool_close(views->shadows);
	free(views->inherited);
	csv_flag_destroy(&views->taken_over);
	pthread_mutex_destroy(&views->shadows_lock);
}

static struct csv_shm_page *take(struct csv_views *views, struct csv_iref file)
{
	struct csv_shm_page *p;

	pthread_mutex_lock(&views->shadows_lock);
	p = csv_shm_page_take(views->shadows);
	pthread_mutex_unlock(&views->shadows_lock);
	if (p) {
		p->key[KEY_INO] = file.ino;
		p->key[KEY_GEN] = file.gen;
	}
	return p;
}

enum csv_err view_shadow_make(struct csv_vhd_file *base, const void *page, struct csv_vhd_shadow *shadow)
{
	struct chain_file *f = chain_file_of(base);
	struct csv_views *views = f->m->views;
	struct csv_shm_page *p;

	if (!views->shadows)
		return CSV_OK;
	p = take(views, f->ref);
	if (!p)
		return CSV_NOMEM;
	p->key[KEY_OFF] = shadow->off;
	shadow->id = p;
	shadow->data = memcpy(csv_shm_page_data(views->shadows, p), page, shadow->len);
	csv_shm_page_publish(p, shadow->len | (shadow->bitmap ? BITMAP : 0));
	return CSV_OK;
}

static void drop(struct csv_views *views, struct csv_shm_page *p)
{
	pthread_mutex_lock(&views->shadows_lock);
	csv_shm_page_drop(views->shadows, p);
	pthread_mutex_unlock(&views->shadows_lock);
}

void view_shadow_drop(struct csv_vhd_file *base, void *id)
{
	drop(chain_file_of(base)->m->views, id);
}

void view_lose(struct csv_view *v, bool unreadable)
{
	struct csv_views *views = v->m->views;

	v->lost = true;
	v->unreadable |= unreadable;
	if (!views->shadows)
		return;
	if (!v->loss)
		v->loss = take(views, v->ref);
	if (v->loss)
		csv_shm_page_publish(v->loss, LOST | (v->unreadable ? UNREADABLE : 0));
}

void view_forget_loss(struct csv_view *v)
{
	if (v->loss)
		drop(v->m->views, v->loss);
}

/* ---- the successor ---- */

static struct csv_iref file_of(const struct csv_shm_page *p)
{
	return (struct csv_iref){ p->key[KEY_INO], (uint32_t)p->key[KEY_GEN] };
}

/* A view is flushed after its last handle has given the share up, and before the lease goes. */
static enum csv_err own(struct csv_view *v, struct csv_why *why)
{
	if (!v->disk || !csv_lease_held(v->m->leases, v->ref, NULL))
		return csv_fail(why, CSV_IO, "", "this node does not have its lease");
	return view_own(v, why);
}

void view_flush_if_left(struct csv_view *v)
{
	struct csv_why why;

	if (!v->owned)
		return;
	csv_handle_each(h, v->m->handles)
		if (h->view == v && h->writable && h->lease && !h->revoked)
			return;
	csv_why_init(&why);
	view_pause(v);
	view_report(v->ref, "flush", view_disown(v, !view_is_moving(v->m, v->ref), true, &why), &why);
	view_resume(v);
}

static enum csv_err give_back(struct csv_view *v, struct csv_shm_page *p, struct csv_why *why)
{
	const struct csv_vhd_shadow shadow = {
		.id = p,
		.data = csv_shm_page_data(v->m->views->shadows, p),
		.off = p->key[KEY_OFF],
		.len = (uint32_t)p->stamp,
		.bitmap = p->stamp & BITMAP,
	};

	if (!v->owned)
		TRY(own(v, why));
	if (CSV_LIE("VIEW", "inherit"))
		return CSV_DAMAGED;
	return csv_vhd_inherit(v->disk, &shadow, why);
}

/* Whether the view has taken the page.  It is paused, so nothing is written before the engine has all pages. */
static bool take_page(struct csv_view *v, struct csv_shm_page *p)
{
	struct csv_why why;

	if (p->stamp & LOST) {
		view_lose(v, p->stamp & UNREADABLE);
		return false;
	}
	csv_why_init(&why);
	if (v->lost)
		return false;
	if (view_report(v->ref, "restore the tables of", give_back(v, p, &why), &why) == CSV_OK)
		return true;
	view_lose(v, true);
	view_disown(v, false, true, NULL);
	return false;
}

/* By file; the note of a loss comes first. */
static int by_file(const void *a, const void *b)
{
	const struct csv_shm_page *x = *(struct csv_shm_page *const *)a, *y = *(struct csv_shm_page *const *)b;
	int order = memcmp(x->key, y->key, KEY_OFF * sizeof(x->key[0]));

	return order ? order : (x->stamp < y->stamp) - (x->stamp > y->stamp);
}

/* Returns how many pages the first one's file has.  A file without a view is a parent in a merge, and needs none (V5).
 */
static size_t take_file(struct csv_mount *m, struct csv_shm_page **pages, size_t n)
{
	struct csv_iref file = file_of(pages[0]);
	struct csv_view *v = view_get(m, file, false);
	size_t i;

	if (v)
		view_pause(v);
	for (i = 0; i < n && chain_same_file(file_of(pages[i]), file); i++)
		if (!v || !take_page(v, pages[i]))
			drop(m->views, pages[i]);
	if (v)
		view_resume(v);
	view_put(v);
	return i;
}

void csv_views_take_over(struct csv_mount *m)
{
	struct csv_views *views = m->views;
	size_t n = views->ninherited;

	if (n)
		qsort(views->inherited, n, sizeof(struct csv_shm_page *), by_file);
	for (size_t i = 0; i < n;)
		i += take_file(m, views->inherited + i, n - i);
	views->ninherited = 0;
	csv_flag_raise(&views->taken_over);
}
