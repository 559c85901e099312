/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The open views of a mount, and how requests enter one and wait for it. */
#include <stdlib.h>

#include "fs/lock/volume.h"
#include "fs/view/view_int.h"

const struct csv_view_ops csv_view_ops = {
	.hold = view_hold,
	.put = view_put,
	.leave = view_leave,
	.check_writer = relation_check_writer,
	.attach = view_attach,
	.stop_writing = view_stop_writing,
	.read = view_read,
	.write = view_write,
	.flush = view_flush,
	.fallocate = view_fallocate,
	.seek = view_seek,
	.doubt = csv_views_doubt,
	.translates = csv_view_translates,
	.load_ahead = csv_views_load_ahead,
	.quiet = csv_views_quiet,
	.shadow_make = view_shadow_make,
	.shadow_drop = view_shadow_drop,
};

enum csv_err csv_views_new(struct csv_views **out)
{
	struct csv_views *views = calloc(1, sizeof(*views));

	if (!views)
		return CSV_NOMEM;
	pthread_mutex_init(&views->lock, NULL);
	csv_list_init(&views->views);
	if (view_nodes_init(views) || view_chains_open(views) || view_switches_open(views) ||
	    view_shadows_open(views)) {
		csv_views_free(views);
		return CSV_NOMEM;
	}
	*out = views;
	return CSV_OK;
}

void csv_views_free(struct csv_views *views)
{
	if (!views)
		return;
	CSV_ASSERT(csv_list_empty(&views->views));
	view_nodes_free(views);
	view_shadows_close(views);
	csv_rows_close(views->chain_rows);
	csv_rows_close(views->switch_rows);
	pthread_mutex_destroy(&views->lock);
	free(views);
}

/* ---- references ---- */

static struct csv_view *view_new(struct csv_mount *m, struct csv_iref container)
{
	struct csv_view *v = m->views->count < VIEWS_MAX ? calloc(1, sizeof(*v)) : NULL;

	if (!v)
		return NULL;
	m->views->count++;
	v->m = m;
	v->ref = container;
	v->doubts = 1;
	pthread_mutex_init(&v->lock, NULL);
	pthread_mutex_init(&v->loading, NULL);
	pthread_cond_init(&v->changed, NULL);
	csv_list_init(&v->waiters);
	csv_list_push_back(&m->views->views, &v->link);
	return v;
}

struct csv_view *view_get(struct csv_mount *m, struct csv_iref container, bool create)
{
	struct csv_view *found = NULL;
	struct csv_list *pos;

	pthread_mutex_lock(&m->views->lock);
	csv_list_for_each(pos, &m->views->views) {
		struct csv_view *v = csv_list_entry(pos, struct csv_view, link);

		if (chain_same_file(v->ref, container) || chain_same_file(v->successor, container))
			found = v;
	}
	if (!found && create)
		found = view_new(m, container);
	if (found)
		found->refs++;
	pthread_mutex_unlock(&m->views->lock);
	return found;
}

void csv_views_doubt(struct csv_views *views, uint64_t ino)
{
	struct csv_list *pos;

	pthread_mutex_lock(&views->lock);
	csv_list_for_each(pos, &views->views) {
		struct csv_view *v = csv_list_entry(pos, struct csv_view, link);

		if (v->ref.ino == ino)
			v->doubts++;
	}
	pthread_mutex_unlock(&views->lock);
}

void view_hold(struct csv_view *v)
{
	pthread_mutex_lock(&v->m->views->lock);
	v->refs++;
	pthread_mutex_unlock(&v->m->views->lock);
}

void view_put(struct csv_view *v)
{
	bool last;

	if (!v)
		return;
	pthread_mutex_lock(&v->m->views->lock);
	last = --v->refs == 0;
	if (last) {
		csv_list_del(&v->link);
		csv_rows_del(v->m->views->chain_rows, &v->row);
		v->m->views->count--;
	}
	pthread_mutex_unlock(&v->m->views->lock);
	if (!last)
		return;
	CSV_ASSERT(!v->entered && !v->paused);
	view_unpin_volume(v, true);
	/* A close that failed while it waited has not disowned the view, and the lease is gone.  Nothing is written. */
	if (v->disk)
		csv_vhd_forget(v->disk, false);
	csv_vhd_close(v->disk, NULL);
	view_forget_loss(v);
	pthread_mutex_destroy(&v->lock);
	pthread_mutex_destroy(&v->loading);
	pthread_cond_destroy(&v->changed);
	free(v);
}

/* ---- requests ---- */

enum csv_err view_enter(struct csv_freq *r, struct csv_view *v)
{
	bool paused;

	pthread_mutex_lock(&v->lock);
	paused = v->paused;
	if (paused) {
		csv_op_await(&r->op);
		csv_list_push_back(&v->waiters, &r->view.waiting);
	} else {
		v->entered++;
	}
	pthread_mutex_unlock(&v->lock);
	if (paused)
		return CSV_WAIT;
	r->view.entered = v;
	r->ref = v->ref;
	r->data.file = v->top->file;
	return CSV_OK;
}

void view_leave(struct csv_freq *r)
{
	struct csv_view *v = r->view.entered;

	if (!v)
		return;
	r->view.entered = NULL;
	r->view.admitted = false;
	pthread_mutex_lock(&v->lock);
	v->changers -= r->view.changes;
	r->view.changes = false;
	if (--v->entered == 0 && v->paused)
		pthread_cond_broadcast(&v->changed);
	pthread_mutex_unlock(&v->lock);
}

void view_pause(struct csv_view *v)
{
	pthread_mutex_lock(&v->lock);
	while (v->paused)
		pthread_cond_wait(&v->changed, &v->lock);
	v->paused = true;
	while (v->entered)
		pthread_cond_wait(&v->changed, &v->lock);
	pthread_mutex_unlock(&v->lock);
}

void view_resume(struct csv_view *v)
{
	pthread_mutex_lock(&v->lock);
	v->paused = false;
	while (!csv_list_empty(&v->waiters)) {
		struct csv_freq *r = csv_list_entry(v->waiters.next, struct csv_freq, view.waiting);

		csv_list_del(&r->view.waiting);
		csv_op_wake(&r->op);
	}
	pthread_cond_broadcast(&v->changed);
	pthread_mutex_unlock(&v->lock);
}

/* No new change begins while the lock is wanted, so the next tick finds the tables written and gives the pin up. */
enum csv_err view_offload_change(struct csv_freq *r, freq_body job)
{
	struct csv_view *v = r->view.entered;
	enum csv_err err = csv_volume_hold(&r->op);

	if (err != CSV_OK || csv_volume_is_wanted(r->m->locks)) {
		view_leave(r);
		if (err != CSV_OK)
			return err;
		view_tick(r->m);
		return freq_pause(r);
	}
	pthread_mutex_lock(&v->lock);
	if (!v->pins_volume)
		csv_hold_pin(&r->op, CSV_VOLUME_RES);
	v->pins_volume = r->view.changes = true;
	v->changers++;
	pthread_mutex_unlock(&v->lock);
	return job_offload(r, job);
}

void view_unpin_volume(struct csv_view *v, bool force)
{
	pthread_mutex_lock(&v->lock);
	/* A job that has paused the view may be replacing its disk. */
	if (v->pins_volume && !v->changers && (force || (!v->paused && (!v->owned || csv_vhd_is_clean(v->disk))))) {
		v->pins_volume = false;
		csv_volume_unpin(v->m->locks);
	}
	pthread_mutex_unlock(&v->lock);
}

void view_record_chain(struct csv_view *v, struct csv_iref folder, const char *name, enum relation_mode mode)
{
	struct csv_iref layers[CSV_VHD_DEPTH_MAX];
	unsigned depth;

	pthread_mutex_lock(&v->loading);
	depth = csv_vhd_depth(v->disk);
	for (unsigned i = 0; i < depth; i++)
		layers[i] = chain_file_of(csv_vhd_layer(v->disk, i).file)->ref;
	pthread_mutex_unlock(&v->loading);
	relation_record_chain(v->m, layers, depth, folder, name, mode);
}

enum csv_err view_report(struct csv_iref container, const char *what, enum csv_err err, const struct csv_why *why)
{
	if (err != CSV_OK && err != CSV_NOSPC && err != CSV_WITHDRAWN && err != CSV_FENCED)
		csv_warn("inode %llu: cannot %s its raw view: %s%s%s", (unsigned long long)container.ino, what,
			 *why->text ? why->text : csv_err_text(err), *why->hint ? "; " : "", why->hint);
	return err;
}

/* ---- flushes that no guest has asked for ---- */

static enum csv_err flush_job(struct csv_freq *r)
{
	enum csv_err err = csv_vhd_flush(r->view.held->disk, NULL); /* the guest's next flush meets the same error */

	view_unpin_volume(r->view.held, err != CSV_OK);
	return err;
}

static enum csv_err flush_body(struct csv_freq *r)
{
	TRY(view_enter(r, r->view.held));
	return job_offload(r, flush_job);
}

static enum csv_err flush_each(struct csv_mount *m, bool tick, void (*start)(void *arg, struct csv_freq *r), void *arg)
{
	enum csv_err err = CSV_OK;
	struct csv_list *pos;

	pthread_mutex_lock(&m->views->lock);
	csv_list_for_each(pos, &m->views->views) {
		struct csv_view *v = csv_list_entry(pos, struct csv_view, link);
		struct csv_freq *r;

		view_unpin_volume(v, false);
		if (!v->owned || csv_vhd_is_clean(v->disk) || (tick && v->ticking))
			continue;
		r = freq_new_own(m, flush_body);
		if (!r) {
			err = CSV_NOMEM;
			continue;
		}
		v->refs++;
		r->view.held = v;
		r->slow = true;
		start(arg, r);
	}
	pthread_mutex_unlock(&m->views->lock);
	return err;
}

enum csv_err view_flush_all(struct csv_mount *m, void (*start)(void *arg, struct csv_freq *r), void *arg)
{
	return flush_each(m, false, start, arg);
}

static void tick_ended(struct csv_freq *r)
{
	r->view.held->ticking = false;
}

static void start_tick(void *arg, struct csv_freq *r)
{
	r->view.held->ticking = true;
	r->cleanup = tick_ended;
	freq_start(r);
}

void view_tick(struct csv_mount *m)
{
	(void)flush_each(m, true, start_tick, NULL);
}
