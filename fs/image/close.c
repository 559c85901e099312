/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Closing a file: its view's tables, its times and its share in the lease, and then its handle. */
#include <stdlib.h>

#include "fs/handoff/handles.h"
#include "fs/image/shared.h"
#include "fs/image/steps.h"
#include "fs/journal/journal.h"
#include "fs/lease/lease.h"
#include "fs/lock/brl.h"
#include "fs/lock/opendir.h"
#include "lib/base/bug.h"
#include "lib/lock/lock_use.h"

/* Gives up what a handle has. */
static void handle_drop(struct csv_mount *m, struct csv_handle *h)
{
	/* First, because a handoff reports each handle in the table to csvlockd, and sets its byte ranges apart. */
	csv_handle_del(m->handles, h);
	if (h->apart)
		csv_range_drop(m->ranges, h->id);
	csv_mount_handle_gone(m, h);
	CSV_STOP("CLOSE", "told");
	csv_stats_close(&m->stats, &h->stats);
	if (h->counted)
		csv_plain_close(m->locks, h->ref.ino);
	else
		csv_hold_unpin(m->locks, csv_res(CSV_RES_OPEN, h->ref.ino));
	if (h->uses)
		csv_hold_unpin(m->locks, csv_res_use(h->ref.ino));
	if (h->runs)
		csv_hold_unpin(m->locks, csv_res_vm(h->vm));
	if (h->shared)
		shared_unpin(m, h);
	csv_file_put(m->data, h->file);
	if (h->view)
		m->view_ops->put(h->view);
	free(h);
}

static enum csv_err flush_view_body(struct csv_freq *r)
{
	return r->view.stopped ? r->view.err : r->m->view_ops->stop_writing(r, r->handle->view);
}

bool image_needs_settling(const struct csv_handle *h)
{
	return h->view && h->writable && !h->revoked;
}

void image_settle(struct csv_freq *r, struct csv_handle *h)
{
	CSV_ASSERT(h->view);
	r->body = flush_view_body;
	r->handle = h;
	freq_start(r);
}

static enum csv_err release_body(struct csv_freq *r)
{
	struct csv_handle *h = r->handle;
	enum csv_err err = csv_fs_state(&r->m->fs);

	CSV_ASSERT(!h->image || !CSV_LIE("CLOSE", "crashes"));
	if (!r->view.stopped)
		csv_mount_handle_closes(r->m, h);
	if (h->view && h->writable && !r->view.stopped)
		return r->m->view_ops->stop_writing(r, h->view);
	if (err == CSV_OK && h->writable && !h->lease)
		err = times_flush(r, h->file);
	if (err == CSV_OK && h->lease) {
		/* Times go into the inode with the last share. */
		err = csv_lease_close(r->m->leases, &r->op, h->lease);
		if (err != CSV_WAIT)
			h->lease = NULL;
		/* A VM counts as stopped once its handles are gone, and other nodes read its leases from the LUN. */
		if (err == CSV_OK && h->runs && !csv_lease_in_use(r->m->leases, h->ref))
			err = csv_journal_sync_res(&r->m->fs, csv_res(CSV_RES_LEASE, h->ref.ino));
	}
	if (err == CSV_WAIT)
		return err;
	CSV_STOP("CLOSE", "given");
	r->ref = h->ref;
	handle_drop(r->m, r->handle);
	r->handle = NULL;
	return err == CSV_OK ? freq_continue(r, closed_body) : CSV_OK;
}

/* However it ended, also while parked: the handle is gone. */
static void release_cleanup(struct csv_freq *r)
{
	if (!r->handle)
		return;
	csv_mount_handle_closes(r->m, r->handle);
	if (r->handle->lease)
		csv_lease_forget(r->m->leases, &r->op, r->handle->lease);
	handle_drop(r->m, r->handle);
}

static void start_release(struct csv_freq *r, struct csv_handle *h)
{
	r->handle = h;
	r->always = true;
	r->succeeded = true;
	r->cleanup = release_cleanup;
	if (h->writable)
		freq_note_change(r);
	csv_range_drop(r->m->ranges, h->id);
	freq_start(r);
}

void image_close(struct csv_freq *r, struct csv_handle *h)
{
	struct timespec mtime;

	r->body = release_body;
	/* Most closes of plain files have nothing to write. */
	r->slow = !h->counted || h->image || csv_file_times_pending(h->file, &mtime);
	start_release(r, h);
}

void handle_release(struct csv_mount *m, struct csv_handle *h)
{
	struct csv_freq *r = freq_new_own(m, release_body);

	if (!r)
		return;
	r->slow = true;
	start_release(r, h);
}

void handle_abandon(struct csv_mount *m, struct csv_handle *h)
{
	csv_handle_with(h, m->handles)
		h->abandoned = true;
	handle_release(m, h);
}
