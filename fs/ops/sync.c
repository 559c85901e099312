/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A sync of the whole volume: first the times of open files and the tables of views, then a commit and a flush. */
#include "fs/ops/bodies.h"
#include "fs/view/view.h"
#include "lib/base/bug.h"

static void synced(struct csv_data_req *req, enum csv_err err)
{
	struct csv_freq *r = csv_list_entry(req, struct csv_freq, data);

	freq_end(r, err == CSV_OK && r->u.sync.views ? CSV_IO : err);
}

enum csv_err sync_commit_body(struct csv_freq *r)
{
	r->data.file = NULL;
	r->data.done = synced;
	csv_data_sync(r->m->data, &r->data, false);
	return FREQ_LATER;
}

static void part_done(struct csv_freq *sync)
{
	if (atomic_fetch_sub(&sync->u.sync.parts, 1) == 1)
		freq_next(sync, sync_commit_body);
}

static void part_ended(struct csv_freq *r)
{
	part_done(r->u.sync.parent);
}

static void start_part(struct csv_freq *sync, struct csv_freq *r)
{
	r->u.sync.parent = sync;
	r->cleanup = part_ended;
	atomic_fetch_add(&sync->u.sync.parts, 1);
	freq_start(r);
}

static void start_times(void *arg, struct csv_file *f)
{
	struct csv_freq *sync = arg, *r = times_request(sync->m, f);

	if (r)
		start_part(sync, r);
}

static void view_flushed(struct csv_freq *r)
{
	r->u.sync.parent->u.sync.views--;
}

static void start_view(void *arg, struct csv_freq *r)
{
	struct csv_freq *sync = arg;

	sync->u.sync.views++;
	r->reply = view_flushed;
	start_part(sync, r);
}

enum csv_err sync_volume_body(struct csv_freq *r)
{
	CSV_STOP("SYNC", "begun");
	atomic_store(&r->u.sync.parts, 1);
	csv_data_each_pending(r->m->data, start_times, r);
	if (view_flush_all(r->m, start_view, r) != CSV_OK)
		r->u.sync.views++;
	part_done(r);
	return FREQ_LATER;
}
