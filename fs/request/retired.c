/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The files that have work waiting, and the requests that do it. */
#include "fs/request/retired.h"

#include <stdlib.h>

#include "fs/data/share.h"
#include "fs/meta/op.h"
#include "fs/request/steps.h"
#include "fs/meta/lease.h"

#define STEPS_PER_RUN 64u /* after so many, the request lets other nodes have the counts */
/* The search for blocks without another owner reads the whole map, and an orphan's retry does too. */
#define SCAN_PAUSE_NS (30 * 1000000000ull)

struct due {
	struct csv_list link;
	struct csv_iref file;
	unsigned reasons; /* that no request has taken up yet */
	uint64_t not_before_ns;
	bool running;
};

struct csv_retired {
	pthread_mutex_t lock; /* covers the list and its entries */
	struct csv_list due;
	_Atomic bool ticking;
};

/* In the request's r->mem. */
struct progress {
	struct due *due; /* NULL for retired_settle() */
	unsigned reasons;
	bool released, scanning;
	uint64_t lblk, deletions;
};

enum csv_err retired_new(struct csv_retired **out)
{
	struct csv_retired *all = *out = calloc(1, sizeof(*all));

	if (!all)
		return CSV_NOMEM;
	pthread_mutex_init(&all->lock, NULL);
	csv_list_init(&all->due);
	return CSV_OK;
}

void retired_free(struct csv_retired *all)
{
	if (!all)
		return;
	csv_list_each_safe(struct due, d, &all->due, link)
		free(d);
	pthread_mutex_destroy(&all->lock);
	free(all);
}

/* Without memory, the file waits for its next close. */
void retired_note(struct csv_mount *m, struct csv_iref file, enum retired_reason reason)
{
	struct csv_retired *all = m->retired;
	struct due *found = NULL;

	if (!all)
		return;
	pthread_mutex_lock(&all->lock);
	csv_list_each(struct due, d, &all->due, link)
		if (d->file.ino == file.ino && d->file.gen == file.gen)
			found = d;
	if (!found && (found = calloc(1, sizeof(*found)))) {
		*found = (struct due){ .file = file };
		csv_list_push_back(&all->due, &found->link);
	}
	if (found) {
		found->reasons |= reason;
		if (reason == RETIRED_DELETED && found->running)
			found->not_before_ns = csv_mono_ns() + SCAN_PAUSE_NS;
	}
	pthread_mutex_unlock(&all->lock);
}

/* ---- one file ---- */

/* Only one background request works on a file at a time, and retired_settle() leaves the file's note alone. */
static enum csv_err decide_scan(struct csv_freq *r, struct progress *p)
{
	const struct csv_owned *last = csv_file_owned(r->file);
	enum csv_err err;

	csv_fs_lock_shared(&r->m->fs);
	err = csv_counts_deletions(&r->m->fs, &p->deletions);
	csv_fs_unlock(&r->m->fs);
	p->scanning = !p->due || p->reasons & RETIRED_FULL ||
		      (p->deletions != last->deletions && (!last->ns || csv_mono_ns() - last->ns > SCAN_PAUSE_NS));
	return err;
}

/* *more is false at the end. */
static enum csv_err step(struct csv_freq *r, struct progress *p, bool *more)
{
	*more = true;
	if (!p->released) {
		bool left;
		enum csv_err err = csv_share_reap(&r->ctx, r->ref, &left);

		/* On a full volume the counts may have to wait, but the flags can still go. */
		if (err != CSV_OK && !(err == CSV_NOSPC && (r->groups.last_attempt || !r->ctx.need.n)))
			return err;
		p->released = err || !left;
		return p->released ? decide_scan(r, p) : CSV_OK;
	}
	if (p->scanning && p->lblk < CSV_MAP_BLOCKS_MAX)
		return csv_share_own(&r->ctx, r->ref, &p->lblk);
	if (p->scanning && p->due)
		*csv_file_owned(r->file) = (struct csv_owned){ p->deletions, csv_mono_ns() };
	*more = false;
	return CSV_OK;
}

static enum csv_err settle_body(struct csv_freq *r);

static enum csv_err work_body(struct csv_freq *r)
{
	struct progress *p = r->mem;
	unsigned steps = 0;
	bool more = true;

	r->groups.impatient = r->wants_counts = true;
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	if (r->ctx.keep_blocks) {
		if (p->due)
			retired_note(r->m, r->ref, (enum retired_reason)p->reasons);
		return CSV_BUSY;
	}
	TRY(freq_file(r, r->ref));
	for (unsigned n = 0; more && n < STEPS_PER_RUN; n++) {
		TRY(step(r, p, &more));
		if (!p->released)
			TRY(csv_op_pace(&r->ctx, &steps));
	}
	if (!more)
		return CSV_OK;
	if (p->due && !r->m->retired->ticking) { /* an unmount or a reload waits */
		retired_note(r->m, r->ref, (enum retired_reason)p->reasons);
		return CSV_INTR;
	}
	csv_groups_reset(&r->groups);
	freq_next(r, settle_body);
	return FREQ_LATER;
}

/* The work would hold up the guest of another node. */
static enum csv_err settle_body(struct csv_freq *r)
{
	const struct progress *p = r->mem;
	struct csv_lease lease;

	TRY(freq_hold_attr(r, CSV_PR));
	if (p->reasons & RETIRED_DELETED)
		return reap_then_reply(r, r->ref);
	TRY(freq_other_writer(r, &lease));
	return freq_continue(r, work_body);
}

static struct csv_freq *request_for(struct csv_mount *m, struct csv_iref file, struct progress start)
{
	struct progress *p = malloc(sizeof(*p));
	struct csv_freq *r = p ? freq_new_own(m, settle_body) : NULL;

	if (!r) {
		free(p);
		return NULL;
	}
	*p = start;
	r->mem = p;
	r->ref = file;
	r->slow = true;
	return r;
}

enum csv_err retired_settle(struct csv_mount *m, struct csv_iref file)
{
	struct csv_freq *r = request_for(m, file, (struct progress){ 0 });

	return r ? freq_run(r) : CSV_NOMEM;
}

/* ---- the background ---- */

static void ended(struct csv_freq *r)
{
	struct due *d = ((struct progress *)r->mem)->due;
	struct csv_retired *all = r->m->retired;

	pthread_mutex_lock(&all->lock);
	d->running = false;
	if (!d->reasons) {
		csv_list_del(&d->link);
		free(d);
	}
	pthread_mutex_unlock(&all->lock);
}

void retired_tick(struct csv_mount *m)
{
	struct csv_retired *all = m->retired;

	if (freq_is_readonly(m) || m->fs.readonly)
		return;
	all->ticking = true;
	pthread_mutex_lock(&all->lock);
	csv_list_each(struct due, d, &all->due, link) {
		struct csv_freq *r = NULL;

		if (!d->running && csv_mono_ns() >= d->not_before_ns)
			r = request_for(m, d->file, (struct progress){ .due = d, .reasons = d->reasons });
		if (!r)
			continue;
		d->running = true;
		d->reasons = 0;
		r->optional = true;
		r->cleanup = ended;
		freq_start(r); /* it only queues the request */
	}
	pthread_mutex_unlock(&all->lock);
}

void retired_stop(struct csv_mount *m)
{
	m->retired->ticking = false;
}
