/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The open files of a mount, for a successor: VM names, leases, views and handles (K3).  After a crash their rows are
 * in shared memory.  A reload saves the same rows, and its successor puts them there first.  One restore serves both.
 *
 * After a crash, a handle that lacks one of its parts is left out, so that every request on it fails (K4).  The others
 * are not affected.  A saved state is complete, so there a missing part fails the reload (R2).
 */
#include <stdlib.h>
#include <string.h>

#include "fs/ctl/kinds.h"
#include "fs/data/data_int.h"
#include "fs/fuse/session.h"
#include "fs/fuse/wire.h"
#include "fs/image/backing.h"
#include "fs/lease/lease_rows.h"
#include "fs/lease/vm.h"
#include "fs/lock/survive.h"
#include "fs/request/orphans.h"
#include "fs/survive/parts.h"
#include "fs/view/view_int.h"
#include "lib/base/bug.h"
#include "lib/lock/lock_use.h"
#include "lib/shm/shm_rows.h"

#define PINS_MAX 4u

/* Each I/O changes the times and the trace without the row, so they survive only a reload. */
#define ROW struct csv_handle_row
#define SURVIVOR(member) CSV_COLUMN(h.member),
CSV_TABLE(handle, CSV_HANDLE_SURVIVORS(SURVIVOR, SURVIVOR) CSV_COLUMN(lease), CSV_COLUMN(h.last_io_ns),
	  CSV_COLUMN(h.flushed_ns), CSV_COLUMN(h.trace_first), CSV_COLUMN(h.handoff), CSV_COLUMN(h.handoff_ns),
	  CSV_COLUMN(has_view), CSV_COLUMN(has_disk), CSV_COLUMN(disk_vm), CSV_COLUMN(disk_ino),
	  CSV_COLUMN(file_shared), CSV_COLUMN(mtime_pending), CSV_COLUMN(mtime));
#undef ROW

/* Its one row is the counter of the handles' rows. */
static const struct csv_column last_column = { "last", 0, sizeof(uint64_t) };
static const struct csv_table handles_table = { "handles", sizeof(uint64_t), &last_column, 1, false };

/* ---- saving ---- */

static void save_handle(struct csv_state *saved, struct csv_handle *h)
{
	struct csv_handle_row row = { .h = *h, .has_view = h->view, .file_shared = csv_file_is_shared(h->file) };
	const struct csv_stats_disk *disk = csv_stats_disk_of(&h->stats);

	CSV_ASSERT(!h->closing && !h->settling);
	row.h.opened_by = 0; /* the open has been answered, and release 0.2.0 does not know this column */
	row.lease = h->lease ? csv_lease_number(h->lease) : 0;
	row.mtime_pending = csv_file_times_pending(h->file, &row.mtime);
	if (disk) {
		row.has_disk = true;
		row.disk_ino = disk->ino;
		memcpy(row.disk_vm, disk->vm, sizeof(row.disk_vm));
	}
	csv_state_put(saved, &handle_table, &row);
}

void files_save(struct csv_mount *m, struct csv_state *saved)
{
	csv_vms_save(m->vms, saved);
	csv_leases_save(m->leases, saved);
	view_nodes_save(m->views, saved);
	view_chains_save(m->views, saved);
	csv_state_put(saved, &handles_table, csv_rows_counter(csv_handle_rows(m->handles)));
	csv_handle_each(h, m->handles)
		save_handle(saved, h);
}

/* ---- restoring one handle ---- */

/* The locks that handle_drop() unpins. */
static unsigned pins_of(const struct csv_handle *h, struct csv_res res[PINS_MAX])
{
	unsigned n = 0;

	if (!h->counted)
		res[n++] = csv_res(CSV_RES_OPEN, h->ref.ino);
	if (h->uses)
		res[n++] = csv_res_use(h->ref.ino);
	if (h->shared) {
		res[n++] = csv_res_share(h->ref.ino, h->view_node != 0);
		res[n++] = csv_res(CSV_RES_LEASE, h->ref.ino);
	}
	return n;
}

static bool pin_all(struct csv_locks *locks, const struct csv_handle *h)
{
	struct csv_res res[PINS_MAX];
	unsigned n = pins_of(h, res), pinned = 0;

	while (pinned < n && csv_locks_repin(locks, res[pinned], CSV_PR))
		pinned++;
	if (pinned == n)
		return true;
	while (pinned)
		csv_hold_unpin(locks, res[--pinned]);
	return false;
}

/*
 * STALE: a part is missing, and the handle has none.
 *
 * A checkpoint gives a view another container, but leaves its revoked handles with the old one (V8).  Such a handle can
 * do without its view: its I/O fails (H5), and no checkpoint runs while a handoff could still give the image back.
 */
static enum csv_err find_view_and_pin(struct csv_mount *m, struct csv_handle *h)
{
	bool needs_view = h->view_node && !h->shared && !h->abandoned;

	h->view = needs_view ? view_get(m, h->ref, false) : NULL;
	if ((!needs_view || h->view || h->revoked) && pin_all(m->locks, h))
		return h->counted ? csv_locks_reopen(m->locks, h->ref.ino, false) : CSV_OK;
	view_put(h->view);
	return CSV_STALE;
}

/* After a crash, a writer whose lease has gone is being closed.  It must not write in any case. */
static enum csv_err share_lease(struct csv_mount *m, struct csv_handle *h, uint64_t lease)
{
	enum csv_err err = csv_lease_share_of_handle(m->leases, lease, h->ref, h->revoked ? h->revoked_by : NULL,
						     h->writable ? NULL : h->vm, &h->lease);

	if (err != CSV_STALE || !m->crashed)
		return err;
	h->revoked = h->writable && h->image;
	return CSV_OK;
}

static enum csv_err connect_handle(struct csv_mount *m, struct csv_handle *h, const struct csv_handle_row *row)
{
	view_switch_redirect(m, h);
	TRY(find_view_and_pin(m, h));
	/* This has no column, because release 0.2.0 could not load it. */
	h->runs = h->image && csv_vm_is_name(h->vm) && csv_locks_repin(m->locks, csv_res_vm(h->vm), CSV_PR);
	TRY(csv_file_get(m->data, h->ref, &h->file));
	if (row->file_shared)
		h->file->shared = true;
	if (row->mtime_pending)
		file_wrote_through(m->data, h->file, &row->mtime);
	if (row->lease && !CSV_BUG(K3_SHARE_FORGOTTEN))
		TRY(share_lease(m, h, row->lease));
	if (row->has_disk)
		csv_stats_join(&m->stats, &h->stats, row->disk_vm, h->pid, row->disk_ino);
	else if (h->image)
		csv_stats_open(&m->stats, &h->stats, h->vm, h->pid, h->ref.ino);
	if (m->crashed)
		csv_handle_note_flush(h); /* its RELEASE may be on its way (fs/fuse/locks.c) */
	return csv_handle_violation(h) ? CSV_DAMAGED : CSV_OK;
}

static enum csv_err restore_handle(void *arg, const void *saved, uint32_t number)
{
	const struct csv_handle_row *row = saved;
	struct csv_mount *m = arg;
	struct csv_handle *h;
	enum csv_err err;

	if (row->h.opened_by && wire_is_awaited(csv_session_fd(m), row->h.opened_by)) { /* the open runs again */
		csv_rows_del(csv_handle_rows(m->handles), &number);
		return CSV_OK;
	}
	h = malloc(sizeof(*h));
	if (!h)
		return CSV_NOMEM;
	*h = row->h;
	h->row = number;
	err = connect_handle(m, h, row);
	if (err == CSV_OK) {
		csv_handle_add(m->handles, h);
		return CSV_OK;
	}
	if (err == CSV_STALE && !m->crashed)
		err = CSV_DAMAGED;
	if (err == CSV_STALE) {
		csv_error("inode %llu: the open file of process %u cannot be restored after the crash; its I/O fails "
			  "until it is opened again",
			  (unsigned long long)h->ref.ino, h->pid);
		csv_rows_del(csv_handle_rows(m->handles), &number);
	}
	free(h);
	return err == CSV_STALE ? CSV_OK : err;
}

struct leaving_out {
	struct csv_rows *rows;
	uint64_t handle;
};

static enum csv_err leave_out(void *arg, const void *saved, uint32_t number)
{
	const struct csv_handle_row *row = saved;
	const struct leaving_out *l = arg;

	if (row->h.id == l->handle)
		csv_rows_del(l->rows, &number);
	return CSV_OK;
}

/* K5: closing it crashes csvfs.  Its lease, view and byte ranges go like any that no handle has. */
void crash_files_leave_out(void *m, uint64_t handle)
{
	struct csv_rows *rows = csv_handle_rows(((struct csv_mount *)m)->handles);

	(void)csv_rows_each(rows, leave_out, &(struct leaving_out){ rows, handle });
}

enum csv_err files_restore(struct restored_files *f, struct csv_state *saved)
{
	struct csv_mount *m = f->m;
	struct csv_rows *handles = csv_handle_rows(m->handles);

	CSV_ASSERT(m->crashed == !saved);
	TRY(csv_vms_inherit(m->vms, saved));
	TRY(csv_leases_inherit(m->leases, saved, &f->shares, &f->nshares));
	TRY(view_nodes_inherit(m->views, saved));
	view_switches_inherit(m->views);
	TRY(view_chains_inherit(m, saved, &f->views, &f->nviews));
	if (saved)
		TRY(csv_state_get(saved, &handles_table, csv_rows_counter(handles)));
	TRY(csv_rows_load(handles, &handle_table, saved));
	return csv_rows_each(handles, restore_handle, m);
}

/* ---- when locks can be had again ---- */

/* It starts in this thread, so an open that is repeated finds an unused lease on its way back already. */
static void close_share(struct csv_mount *m, struct csv_lease_ref *share)
{
	struct csv_freq *r = freq_new_own(m, freq_unlease);

	CSV_ASSERT(r);
	r->lease = share;
	freq_start(r);
}

/* A reload has left nothing half done, so there this only drops what files_restore() has held. */
void files_settle(struct restored_files *f)
{
	struct csv_mount *m = f->m;

	view_switches_finish(m);
	for (unsigned i = 0; i < f->nviews; i++)
		view_settle_chain(f->views[i]);
	csv_views_take_over(m);
	for (unsigned i = 0; i < f->nviews; i++)
		view_flush_if_left(f->views[i]);
	for (unsigned i = 0; i < f->nshares; i++)
		close_share(m, f->shares[i]);
	for (unsigned i = 0; i < f->nviews; i++) {
		if (m->crashed)
			view_protect_parents(f->views[i]);
		view_put(f->views[i]);
	}
	csv_handle_each(h, m->handles)
		if (h->abandoned)
			handle_release(m, h);
	backing_resume(m);
	free(f->shares);
	free(f->views);
}

struct reaping_work {
	struct csv_work work;
	struct csv_mount *m;
};

static void reap(struct csv_work *work)
{
	struct csv_mount *m = csv_list_entry(work, struct reaping_work, work)->m;
	struct csv_why why;

	csv_why_init(&why);
	if (csv_reap_own_orphans(m, &why) != CSV_OK)
		csv_warn("%s", why.text);
	atomic_fetch_sub(&m->ops, 1);
}

/* In a cluster the link does this, as after a recovery. */
void crash_files_reap(struct csv_mount *m)
{
	static struct reaping_work reaping = { .work.fn = reap };

	if (m->kind != &csv_mount_local || m->fs.readonly)
		return;
	reaping.m = m;
	atomic_fetch_add(&m->ops, 1);
	csv_workq_add(m->workq, &reaping.work);
}
