/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * When the cached tables of a view are valid (V6).
 *
 * The lease holder owns the view from its first request until its handle closes or a handoff takes the container.  No
 * state of the format moves in a handoff: the source flushes, and the destination reads the headers when it needs them.
 *
 * A reader's tables are valid if the lease had no holder when it loaded them, and no writer has come since.  A writer
 * on another node shows itself by taking the inode's lock away.  While there is one, each request loads the headers
 * again.
 *
 * That would lengthen the guest's pause in a handoff, so there is a third case.  Every write needs the inode's lock, so
 * no other node writes while this one has it in PW or EX.  Tables that were loaded then are `undisturbed` until the
 * lock goes down or the container gets a writer here.  The destination loads them ahead, and keeps them as the owner.
 */
#include <stdlib.h>

#include "fs/handoff/handoff.h"
#include "fs/lease/lease.h"
#include "fs/lock/cache.h"
#include "fs/view/view_int.h"

static uint64_t handoff_of(struct csv_mount *m, struct csv_iref container)
{
	return m->handoffs ? csv_handoffs_current(m->handoffs, container.ino) : 0;
}

bool view_is_moving(struct csv_mount *m, struct csv_iref container)
{
	return handoff_of(m, container) != 0;
}

bool view_knows_size(struct csv_view *v)
{
	uint64_t handoff = v->size_handoff;

	return view_is_valid(v) || (handoff && handoff == handoff_of(v->m, v->ref));
}

enum csv_err view_note_size(struct csv_view *v, struct csv_why *why)
{
	struct csv_vhd_info info;
	uint64_t handoff = handoff_of(v->m, v->ref);

	TRY(csv_vhd_info(v->disk, 0, &info, why));
	v->size = info.size;
	v->translates = info.format != CSV_VHD_VHD || info.type != CSV_VHD_FIXED;
	v->fixed = info.type == CSV_VHD_FIXED;
	v->size_handoff = handoff;
	return CSV_OK;
}

bool csv_view_translates(const struct csv_view *v)
{
	return v->translates;
}

static void forget(struct csv_view *v, bool writable)
{
	v->valid_at = 0;
	v->undisturbed = false;
	if (writable)
		v->top->writable = true; /* first, because a merge may write as soon as the engine lets it */
	csv_vhd_forget(v->disk, writable);
	v->top->writable = writable;
	v->top->announced = false;
}

/* ---- the owner ---- */

static void allow_writes(struct csv_view *v)
{
	v->valid_at = 0;
	v->undisturbed = v->top->announced = false;
	v->top->writable = true;
	csv_vhd_allow_writes(v->disk);
}

enum csv_err view_own(struct csv_view *v, struct csv_why *why)
{
	enum csv_err err = CSV_OK;

	if (v->owned)
		return CSV_OK;
	if (v->lost)
		return csv_fail(why, CSV_IO, "close the disk and open it again", "earlier writes have been lost");
	pthread_mutex_lock(&v->loading);
	if (!v->owned) {
		if (v->undisturbed && view_is_valid(v))
			allow_writes(v);
		else
			forget(v, true);
		err = view_note_size(v, why);
		if (err != CSV_OK)
			forget(v, false);
		v->owned = err == CSV_OK;
	}
	pthread_mutex_unlock(&v->loading);
	return err;
}

enum csv_err view_disown(struct csv_view *v, bool settle, bool force, struct csv_why *why)
{
	enum csv_err err;

	CSV_ASSERT(v->paused);
	if (!v->owned)
		return v->lost ? csv_fail(why, CSV_IO, "", "earlier writes have been lost") : CSV_OK;
	/* Without changed tables the data is the container's like any file's, and whoever takes the lease flushes it.
	 */
	err = v->lost || csv_vhd_is_clean(v->disk) ? CSV_OK : csv_vhd_flush(v->disk, why);
	if (err != CSV_OK && !force)
		return err;
	if (err != CSV_OK)
		view_lose(v, false);
	if (err == CSV_OK && settle)
		err = csv_vhd_settle(v->disk, why);
	pthread_mutex_lock(&v->loading);
	v->size_handoff = handoff_of(v->m, v->ref);
	v->owned = false;
	forget(v, false);
	pthread_mutex_unlock(&v->loading);
	view_unpin_volume(v, true);
	return err;
}

/* ---- readers ---- */

/* Whether a handle may write the container without the engine.  A later one raises `doubts`. */
static bool has_plain_writer(struct csv_mount *m, struct csv_iref container)
{
	csv_handle_each_of_inode(h, m->handles, container.ino)
		if (h->writable && (!h->view_node || h->shared))
			return true;
	return false;
}

/* LEASED: the container may have a writer.  *arg: nobody can write it before `doubts` grows. */
static enum csv_err look_body(struct csv_freq *r)
{
	bool *undisturbed = r->job.arg;

	TRY(freq_hold_attr(r, CSV_PR));
	*undisturbed = view_is_moving(r->m, r->ref) &&
		       csv_locks_mode(r->m->locks, csv_res(CSV_RES_INODE, r->ref.ino)) >= CSV_PW &&
		       !has_plain_writer(r->m, r->ref);
	if (r->m->fs.readonly || *undisturbed)
		return CSV_OK;
	/* A read of the lease saves the lock's messages for as long as another node writes. */
	if (!r->attr.lease || (r->m->handoffs && freq_leased_elsewhere(r)))
		return CSV_LEASED;
	return chain_hold_unwritten(r);
}

enum csv_err view_refresh(struct csv_view *v, struct csv_why *why)
{
	bool written, undisturbed = false;
	unsigned looks = 0;
	enum csv_err err;
	uint64_t doubts;

	if (view_is_valid(v))
		return CSV_OK;
	/* The lock goes down on its way to PW, and the first look may have waited for that. */
	do {
		doubts = v->doubts;
		err = job_run(v->m, v->ref, look_body, &undisturbed);
	} while (err == CSV_OK && undisturbed && doubts != v->doubts && ++looks < 2);
	written = err == CSV_LEASED;
	if (err != CSV_OK && !written)
		return err;
	err = CSV_OK;
	pthread_mutex_lock(&v->loading);
	if (!view_is_valid(v)) {
		forget(v, false);
		err = view_note_size(v, why);
		v->valid_at = err == CSV_OK && !written ? doubts : 0;
		v->undisturbed = undisturbed;
	}
	pthread_mutex_unlock(&v->loading);
	return err;
}

/* ---- a handoff brings the container ---- */

/* QEMU reads the first sector.  If this fails, so does that read, which reports it. */
static enum csv_err load_job(struct csv_freq *r)
{
	struct csv_view *v = r->view.entered;
	struct csv_vhd_extent e;

	TRY(view_refresh(v, NULL));
	return csv_vhd_map(v->disk, 0, 1, &e, NULL);
}

static enum csv_err load_body(struct csv_freq *r)
{
	TRY(view_enter(r, r->view.held));
	return job_offload(r, load_job);
}

/* The first write takes PW too. */
static enum csv_err lock_body(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_PW));
	return freq_continue(r, load_body);
}

void csv_views_load_ahead(struct csv_mount *m, struct csv_iref image)
{
	struct csv_view *v = NULL;
	struct csv_freq *r;

	csv_handle_each_of_inode(h, m->handles, image.ino) {
		if (!v && h->view && !h->revoked && !h->closing) {
			v = h->view;
			view_hold(v);
		}
	}
	r = v && !v->owned ? freq_new_own(m, lock_body) : NULL;
	if (!r) {
		view_put(v);
		return;
	}
	r->ref = image;
	r->view.held = v;
	r->optional = true;
	freq_start(r);
}

/* ---- a handoff takes the container ---- */

/* The work goes on if the handoff stops waiting for it, and then only costs a flush. */
struct quieting {
	struct csv_work work;
	struct quieting *next; /* of the same handoff */
	struct csv_view *view;
	struct csv_flag over;
	enum csv_err err;
	_Atomic unsigned refs;
};

static void quieting_put(struct quieting *q)
{
	if (atomic_fetch_sub(&q->refs, 1) > 1)
		return;
	csv_flag_destroy(&q->over);
	free(q);
}

static void quieting_work(struct csv_work *work)
{
	struct quieting *q = csv_list_entry(work, struct quieting, work);
	struct csv_mount *m = q->view->m;
	struct csv_why why;

	csv_why_init(&why);
	view_pause(q->view);
	q->err = view_report(q->view->ref, "flush", view_disown(q->view, false, false, &why), &why);
	view_resume(q->view);
	view_put(q->view);
	csv_flag_raise(&q->over);
	quieting_put(q);
	atomic_fetch_sub(&m->ops, 1);
}

/* With the gate closed, only a request that has entered or a close that has paused the view can still own it. */
static bool is_quiet(struct csv_view *v)
{
	bool quiet;

	pthread_mutex_lock(&v->lock);
	quiet = !v->entered && !v->paused && !v->owned && !v->lost;
	pthread_mutex_unlock(&v->lock);
	return quiet;
}

/* Adds to the list `started` if there is something to wait for. */
static enum csv_err quieting_start(struct csv_mount *m, struct csv_iref image, struct quieting **started)
{
	struct csv_view *v = view_get(m, image, false);
	bool needed = v && !is_quiet(v);
	struct quieting *q = needed ? calloc(1, sizeof(*q)) : NULL;

	if (q) {
		*q = (struct quieting){ .work.fn = quieting_work, .next = *started, .view = v, .refs = 2 };
		csv_flag_init(&q->over);
		atomic_fetch_add(&m->ops, 1);
		if (csv_workq_start(m->jobs, &q->work) == CSV_OK) {
			*started = q;
			return CSV_OK;
		}
		atomic_fetch_sub(&m->ops, 1);
		q->refs = 1;
		quieting_put(q);
	}
	view_put(v);
	return needed ? CSV_NOMEM : CSV_OK;
}

/* All views flush at once, so that they share the journal's commits and the LUN's flushes. */
enum csv_err csv_views_quiet(struct csv_mount *m, const struct csv_iref *images, unsigned n, uint64_t until_ns)
{
	struct quieting *started = NULL;
	enum csv_err err = CSV_OK;

	/* C5: after a crash, handoffs continue before the views have their pages. */
	if (m->views->ninherited && !csv_flag_wait(&m->views->taken_over, until_ns))
		return CSV_TIMEOUT;
	for (unsigned i = 0; i < n && err == CSV_OK; i++)
		err = quieting_start(m, images[i], &started);
	while (started) {
		struct quieting *q = started;

		started = q->next;
		if (err == CSV_OK)
			err = csv_flag_wait(&q->over, until_ns) ? q->err : CSV_TIMEOUT;
		quieting_put(q);
	}
	return err;
}
