/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A sync of the whole volume: first the times of open files go into the journal, then a commit and a flush follow. */
#include "fs/fuse/sync.h"

#include "fs/fuse/ops.h"

static void synced(struct csv_data_req *req, enum csv_err err)
{
	freq_end(csv_list_entry(req, struct csv_freq, data), err);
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

static void times_done(struct csv_freq *r)
{
	part_done(r->u.sync.parent);
}

static void start_times(void *arg, struct csv_file *f)
{
	struct csv_freq *sync = arg, *r = times_request(sync->m, f);

	if (!r)
		return;
	r->u.sync.parent = sync;
	r->cleanup = times_done;
	atomic_fetch_add(&sync->u.sync.parts, 1);
	freq_start(r);
}

enum csv_err sync_volume_body(struct csv_freq *r)
{
	atomic_store(&r->u.sync.parts, 1);
	csv_data_each_pending(r->m->data, start_times, r);
	part_done(r);
	return FREQ_LATER;
}
