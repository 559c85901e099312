/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Times of overwrites, which live in memory (fs/data/io.h): journalled once a second, at fsync and at close. */
#include "fs/lease/lease.h"
#include "fs/request/steps.h"

#define PUBLISH_S 20 /* between two writes of a lease block to its home, where other nodes read its times */

static enum csv_err into_inode(struct csv_freq *r, struct csv_file *f, uint64_t *tid)
{
	struct csv_iref ref = csv_file_ref(f);
	struct timespec mtime;

	if (!csv_file_times_pending(f, &mtime))
		return CSV_OK;
	TRY(freq_hold(r, CSV_RES_INODE, ref.ino, CSV_EX));
	TRY(freq_missing(r));
	return csv_data_journal_times(r->m->data, ref, tid);
}

enum csv_err times_flush(struct csv_freq *r, struct csv_file *f)
{
	uint64_t tid = 0;
	enum csv_err err = csv_lease_sync_times(r->m->leases, f, &tid);

	if (err == CSV_NOENT)
		err = into_inode(r, f, &tid);
	if (err == CSV_OK)
		csv_file_note_tid(f, tid);
	return err;
}

static enum csv_err tick_body(struct csv_freq *r)
{
	struct csv_iref ref = csv_file_ref(r->file);
	struct csv_lease before, after;
	bool leased = csv_lease_held(r->m->leases, ref, &before);

	TRY(times_flush(r, r->file));
	if (!leased || !csv_lease_held(r->m->leases, ref, &after) ||
	    after.mtime.tv_sec / PUBLISH_S == (before.mtime.tv_sec ?: (time_t)before.since_sec) / PUBLISH_S)
		return CSV_OK;
	return csv_journal_sync_res(&r->m->fs, csv_res(CSV_RES_LEASE, ref.ino));
}

struct csv_freq *times_request(struct csv_mount *m, struct csv_file *f)
{
	struct csv_freq *r = freq_new_own(m, tick_body);

	if (!r) {
		csv_file_put(m->data, f);
		return NULL;
	}
	r->file = f;
	r->slow = true;
	return r;
}

static void tick_one(void *arg, struct csv_file *f)
{
	struct csv_mount *m = arg;
	struct csv_freq *r = NULL;

	if (csv_file_is_shared(f))
		csv_file_put(m->data, f); /* its times wait for the close */
	else
		r = times_request(m, f);
	if (r)
		freq_start(r);
}

void times_tick(struct csv_mount *m)
{
	csv_data_each_pending(m->data, tick_one, m);
}
