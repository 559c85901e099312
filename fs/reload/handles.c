/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Saves and restores handles, their leases, and the names of VMs.  Their pins on locks come with the lock cache. */
#include <stdlib.h>
#include <string.h>

#include "fs/data/data_int.h"
#include "fs/lease/lease_int.h"
#include "fs/lease/vm.h"
#include "fs/reload/parts.h"
#include "fs/view/view_int.h"

struct saved_lease {
	uint64_t number; /* from 1, in the order of the rows; an inode can have several leases that are GONE */
	struct lease_image im;
	struct csv_claim claim; /* if its LUN is watched */
};

#define ROW struct saved_lease
CSV_TABLE(lease, CSV_COLUMN(number), CSV_COLUMN(im.image.ino), CSV_COLUMN(im.image.gen), CSV_COLUMN(im.state),
	  CSV_COLUMN(im.shares), CSV_COLUMN(im.barred), CSV_COLUMN(im.late), CSV_COLUMN(im.taken_by),
	  CSV_COLUMN(im.times), CSV_COLUMN(im.l.block), CSV_COLUMN(im.l.image.ino), CSV_COLUMN(im.l.image.gen),
	  CSV_COLUMN(im.l.mode), CSV_COLUMN(im.l.epoch), CSV_COLUMN(im.l.slot), CSV_COLUMN(im.l.incarnation),
	  CSV_COLUMN(im.l.nodeid), CSV_COLUMN(im.l.run), CSV_COLUMN(im.l.vm), CSV_COLUMN(im.l.node),
	  CSV_COLUMN(im.l.since_sec), CSV_COLUMN(im.l.mtime), CSV_COLUMN(im.l.ctime), CSV_COLUMN(im.l.handoff),
	  CSV_COLUMN(im.l.size), CSV_COLUMN(claim.lun), CSV_COLUMN(claim.one_path));
#undef ROW

struct saved_handle {
	struct csv_handle h;
	uint64_t lease; /* its number; 0: none */
	bool has_view;
	bool has_disk; /* in the statistics, under these two */
	char disk_vm[64];
	uint64_t disk_ino;
	bool file_shared, mtime_pending; /* storing the times of a shared image needs a lock, so they may be left */
	struct timespec mtime;
};

#define ROW struct saved_handle
CSV_TABLE(handle, CSV_COLUMN(h.id), CSV_COLUMN(h.ref.ino), CSV_COLUMN(h.ref.gen), CSV_COLUMN(h.flags),
	  CSV_COLUMN(h.writable), CSV_COLUMN(h.view_node), CSV_COLUMN(h.image), CSV_COLUMN(h.pid), CSV_COLUMN(h.vm),
	  CSV_COLUMN(h.revoked), CSV_COLUMN(h.revoked_by), CSV_COLUMN(h.last_io_ns), CSV_COLUMN(h.flushed_ns),
	  CSV_COLUMN(h.trace_first), CSV_COLUMN(h.handoff), CSV_COLUMN(h.handoff_ns), CSV_COLUMN(h.shared),
	  CSV_COLUMN(h.shared_size), CSV_COLUMN(h.counted), CSV_COLUMN(h.uses), CSV_COLUMN(h.idle),
	  CSV_COLUMN(h.writes), CSV_COLUMN(h.bars_writers), CSV_COLUMN(h.bars_ns), CSV_COLUMN(h.base),
	  CSV_COLUMN(lease), CSV_COLUMN(has_view), CSV_COLUMN(has_disk), CSV_COLUMN(disk_vm), CSV_COLUMN(disk_ino),
	  CSV_COLUMN(file_shared), CSV_COLUMN(mtime_pending), CSV_COLUMN(mtime));
#undef ROW

struct saved_handles {
	uint64_t last;
};

#define ROW struct saved_handles
CSV_TABLE(handles, CSV_COLUMN(last));
#undef ROW

#define ROW struct csv_vm_record
CSV_TABLE(vm, CSV_COLUMN(pid), CSV_COLUMN(start), CSV_COLUMN(name));
#undef ROW

/* ---- saving ---- */

static struct lease_image *image_at(struct csv_list *pos)
{
	return csv_list_entry(pos, struct lease_image, link);
}

static void save_leases(struct csv_leases *ls, struct csv_state *s)
{
	struct csv_list *pos;
	uint64_t number = 0;

	pthread_mutex_lock(&ls->mutex);
	csv_list_for_each(pos, &ls->images) {
		struct saved_lease row = { .number = ++number, .im = *image_at(pos) };

		CSV_ASSERT(row.im.state == LEASE_HELD || row.im.state == LEASE_GONE);
		if (row.im.watch)
			row.claim = row.im.watch->claim;
		csv_state_put(s, &lease_table, &row);
	}
	pthread_mutex_unlock(&ls->mutex);
}

static uint64_t number_of(const struct lease_image *im)
{
	uint64_t number = 1;

	for (const struct csv_list *pos = im->ls->images.next; pos != &im->link; pos = pos->next)
		number++;
	return number;
}

static void save_handle(void *arg, struct csv_handle *h)
{
	struct saved_handle row = { .h = *h, .has_view = h->view, .file_shared = csv_file_is_shared(h->file) };
	const struct csv_stats_disk *disk = csv_stats_disk_of(&h->stats);

	CSV_ASSERT(!h->closing && !h->settling);
	row.lease = h->lease ? number_of(h->lease->im) : 0;
	row.mtime_pending = csv_file_times_pending(h->file, &row.mtime);
	if (disk) {
		row.has_disk = true;
		row.disk_ino = disk->ino;
		memcpy(row.disk_vm, disk->vm, sizeof(row.disk_vm));
	}
	csv_state_put(arg, &handle_table, &row);
}

static void save_vm(void *arg, const struct csv_vm_record *vm)
{
	csv_state_put(arg, &vm_table, vm);
}

void reload_handles_save(struct csv_mount *m, struct csv_state *s)
{
	csv_vms_each(m->vms, save_vm, s);
	save_leases(m->leases, s);
	csv_state_put(s, &handles_table, &(struct saved_handles){ csv_handles_last(m->handles) });
	csv_handle_each(m->handles, save_handle, s);
}

/* ---- restoring ---- */

static enum csv_err restore_vm(void *arg, void *row)
{
	return csv_vms_add(arg, row);
}

static enum csv_err restore_lease(void *arg, void *row)
{
	const struct saved_lease *saved = row;
	struct csv_leases *ls = arg;
	struct lease_image *im;

	pthread_mutex_lock(&ls->mutex);
	im = csv_lease_image_new(ls, saved->im.image);
	if (im) {
		im->state = saved->im.state;
		im->shares = saved->im.shares;
		im->barred = saved->im.barred;
		im->late = saved->im.late;
		im->times = saved->im.times;
		im->l = saved->im.l;
		memcpy(im->taken_by, saved->im.taken_by, sizeof(im->taken_by));
	}
	pthread_mutex_unlock(&ls->mutex);
	if (!im)
		return CSV_NOMEM;
	if (csv_lease_violation(im) || number_of(im) != saved->number)
		return CSV_DAMAGED;
	csv_lease_changed(im);
	if (*saved->claim.lun)
		csv_lun_watch(ls, im->image, &saved->claim);
	return CSV_OK;
}

/* The lease's count of shares has been restored with it. */
static enum csv_err restore_share(struct csv_leases *ls, uint64_t number, struct csv_lease_ref **ref)
{
	struct csv_list *pos;

	csv_list_for_each(pos, &ls->images) {
		if (--number)
			continue;
		*ref = malloc(sizeof(**ref));
		if (*ref)
			(*ref)->im = image_at(pos);
		return *ref ? CSV_OK : CSV_NOMEM;
	}
	return CSV_DAMAGED;
}

static enum csv_err connect_handle(struct csv_mount *m, struct csv_handle *h, const struct saved_handle *saved)
{
	TRY(csv_file_get(m->data, h->ref, &h->file));
	h->file->shared = saved->file_shared;
	if (saved->mtime_pending)
		file_wrote_through(m->data, h->file, &saved->mtime);
	if (saved->lease)
		TRY(restore_share(m->leases, saved->lease, &h->lease));
	if (saved->has_view && !(h->view = view_get(m, h->ref, false)))
		return CSV_DAMAGED;
	if (saved->has_disk)
		csv_stats_join(&m->stats, &h->stats, saved->disk_vm, h->pid, saved->disk_ino);
	return csv_handle_violation(h) ? CSV_DAMAGED : CSV_OK;
}

static enum csv_err restore_handle(void *arg, void *row)
{
	const struct saved_handle *saved = row;
	struct csv_handle *h = malloc(sizeof(*h));
	struct csv_mount *m = arg;
	enum csv_err err;

	if (!h)
		return CSV_NOMEM;
	*h = saved->h;
	err = connect_handle(m, h, saved);
	if (err)
		free(h);
	else
		csv_handle_add(m->handles, h);
	return err;
}

enum csv_err reload_handles_restore(struct csv_mount *m, struct csv_state *s)
{
	struct saved_handles handles = { 0 };

	TRY(csv_state_each(s, &vm_table, restore_vm, m->vms));
	TRY(csv_state_each(s, &lease_table, restore_lease, m->leases));
	TRY(csv_state_get(s, &handles_table, &handles));
	csv_handles_continue(m->handles, handles.last);
	return csv_state_each(s, &handle_table, restore_handle, m);
}
