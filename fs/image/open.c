/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Opening a file: its mark, its lease or its place in a handoff, and its handle. */
#include <fcntl.h>
#include <stdlib.h>

#include "fs/handoff/handles.h"
#include "fs/handoff/handoff.h"
#include "fs/image/declared.h"
#include "fs/image/disk.h"
#include "fs/image/immutable.h"
#include "fs/image/inuse.h"
#include "fs/image/labels.h"
#include "fs/image/shared.h"
#include "fs/image/stale.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/lease_move.h"
#include "fs/lease/vm.h"
#include "fs/lock/ahead.h"
#include "fs/lock/opendir.h"
#include "lib/base/bug.h"
#include "lib/host/program.h"

static void abandon_opened(struct csv_freq *r)
{
	handle_abandon(r->m, r->handle);
}

/*
 * inode PR is held, and open.I PR or a count of csv_plain_open(); with `uses` also use.I PR.  All but the first become
 * the handle's.
 */
enum csv_err handle_make(struct csv_freq *r, struct csv_iref ref, bool uses)
{
	struct csv_handle *h;

	TRY(freq_file(r, ref));
	h = calloc(1, sizeof(*h));
	if (!h)
		return CSV_NOMEM;
	h->ref = ref;
	h->opened_by = r->number;
	h->flags = r->u.open.flags;
	h->writable = (h->flags & O_ACCMODE) != O_RDONLY;
	h->view_node = r->view.node;
	h->image = r->attr.flags & CSV_INODE_IMAGE;
	h->mapped = h->image && !h->view_node && disk_is_tpm_state(r);
	h->loops = h->image && h->writable && freq_role(r) == CSV_PROGRAM_LOOP;
	h->counted = r->u.open.counted;
	if (h->writable || !h->counted)
		h->pid = csv_process_of(r->pid);
	if (h->image) {
		csv_vm_of(r->m->vms, r->pid, h->vm);
		csv_stats_open(&r->m->stats, &h->stats, h->vm, h->pid, ref.ino);
		declared_describe(r, h);
	}
	h->base = r->u.open.base;
	h->unplaced = r->relation.unplaced;
	if (h->image && h->writable && !h->unplaced && freq_role(r) != CSV_PROGRAM_CSVADM)
		h->writer = freq_role(r) == CSV_PROGRAM_REBASE ? CSV_WRITER_REBASES : CSV_WRITER_OTHER;
	h->fresh = r->relation.fresh;
	h->lease = r->lease;
	r->lease = NULL;
	h->file = r->file;
	csv_file_hold(r->m->data, h->file);
	if (!h->counted)
		csv_hold_pin(&r->op, csv_res(CSV_RES_OPEN, ref.ino));
	h->uses = uses;
	if (uses)
		csv_hold_pin(&r->op, csv_res_use(ref.ino));
	/* open_body() has it, unless the VM got its name meanwhile. */
	h->runs = h->image && csv_vm_is_name(h->vm) && csv_hold_cached(&r->op, csv_res_vm(h->vm), CSV_PR);
	if (h->runs)
		csv_hold_pin(&r->op, csv_res_vm(h->vm));
	if (r->u.open.shared)
		shared_pin(r, h);
	CSV_STOP("OPEN", "leased");
	csv_handle_add(r->m->handles, h);
	csv_mount_handle_join(r->m, h);
	csv_handle_with(h, r->m->handles)
		csv_mount_handle_tell(r->m, h);
	r->handle = h;
	r->undo = abandon_opened;
	return CSV_OK;
}

/*
 * A QEMU keeps its -incoming for life.  One that has locked any disk for writing has had its guest.  So has one that
 * has this image open for writing, and it is giving the image away.
 */
static bool awaits_guest(struct csv_freq *r)
{
	uint32_t pid;

	if (!freq_is_incoming(r))
		return false;
	pid = csv_process_of(r->pid);
	if (csv_mount_is_writer(r->m, r->attr.ref, pid))
		return false;
	csv_handle_each(h, r->m->handles)
		if (h->writes && h->pid == pid)
			return false;
	return pid && !csv_program_runs_guest((pid_t)pid);
}

static enum csv_err take_lease(struct csv_freq *r)
{
	return shared_is_wanted(r) ? shared_hold(r) : freq_lease(r);
}

/*
 * An image that is about to come here by a handoff is opened without a share: armed.  A QEMU that waits for a migration
 * shows that one is wanted; and whose disks may come back waits for them.
 */
static enum csv_err lease_or_arm(struct csv_freq *r, const char *vm)
{
	struct csv_handoffs *hs = r->m->handoffs;
	enum csv_err err;
	bool back;

	if (!hs)
		return take_lease(r);
	err = csv_handoffs_arm(hs, r->attr.ref.ino, vm);
	if (err == CSV_NOENT)
		err = take_lease(r);
	if (err != CSV_LEASED)
		return err;
	back = csv_handoffs_may_return(hs, r->attr.ref.ino, vm);
	if (!back && !awaits_guest(r))
		return err;
	return csv_handoffs_pull(hs, &r->op, r->attr.ref, !back, r->pid, &r->u.open.refused_ns);
}

/*
 * A QEMU opens its disks for reading alone as long as its guest does not run (auto-read-only, which is how -drive does
 * it).  What a handoff has brought it keeps the lease for the writes to come; and while it waits for a migration its
 * disks have to be prepared as if it wrote already.  If they cannot be it reads all the same.
 *
 * A QEMU that has the image open for writing and opens it for reading has finished writing: the image becomes a backing
 * file, or the guest leaves.  That handle does not keep the lease.
 */
static enum csv_err read_for_vm(struct csv_freq *r, const char *vm)
{
	struct csv_handoffs *hs = r->m->handoffs;
	enum csv_err err;

	if (r->lease || !hs)
		return CSV_OK;
	if (csv_mount_brought(r->m, r->attr.ref, vm)) {
		if (!csv_mount_is_writer(r->m, r->attr.ref, csv_process_of(r->pid)))
			(void)csv_lease_share(r->m->leases, r->attr.ref, vm, &r->lease);
		return CSV_OK;
	}
	if (!awaits_guest(r) || csv_handoffs_arm(hs, r->attr.ref.ino, vm) != CSV_NOENT || !freq_leased_elsewhere(r))
		return CSV_OK;
	err = csv_handoffs_pull(hs, &r->op, r->attr.ref, true, r->pid, &r->u.open.refused_ns);
	return err == CSV_LEASED ? CSV_OK : err;
}

static enum csv_err finish_open(struct csv_freq *r, bool writes_image, bool uses)
{
	enum csv_err err;

	if (writes_image && !csv_handle_reserve(r->m->handles, r->attr.ref, r->view.node != 0)) {
		if (r->pauses < FREQ_PAUSES_RELEASE)
			return freq_pause(r);
		csv_warn("inode %llu: process %u may not write both the container and its raw view",
			 (unsigned long long)r->attr.ref.ino, r->pid);
		return CSV_BUSY;
	}
	err = handle_make(r, r->attr.ref, uses);
	if (writes_image) {
		csv_handle_unreserve(r->m->handles);
		if (!r->view.node || r->u.open.shared)
			r->m->view_ops->doubt(r->m->views, r->attr.ref.ino);
	}
	return err == CSV_OK && r->view.node ? r->m->view_ops->attach(r) : err;
}

/* Another request of this node may have freed the file before it was counted, so its attributes are read again. */
static enum csv_err open_plain(struct csv_freq *r)
{
	enum csv_err err;

	TRY(csv_plain_open(&r->op, r->ref.ino));
	r->u.open.counted = true;
	err = freq_getattr(r, r->attr.ref);
	if (err == CSV_OK && r->attr.lease)
		err = CSV_AGAIN;
	if (err == CSV_OK)
		err = handle_make(r, r->attr.ref, false);
	if (err == CSV_OK)
		return CSV_OK;
	r->u.open.counted = false;
	csv_plain_close(r->m->locks, r->ref.ino);
	if (err != CSV_AGAIN)
		return err;
	freq_again(r); /* it has just become an image */
	return FREQ_LATER;
}

static enum csv_err mark_body(struct csv_freq *r)
{
	TRY(disk_mark_opened(r));
	r->u.open.marked = true;
	freq_next(r, open_body);
	return FREQ_LATER;
}

static enum csv_err void_checkpoint_body(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	TRY(immutable_void_checkpoint(r));
	freq_next(r, open_body);
	return FREQ_LATER;
}

enum csv_err open_body(struct csv_freq *r)
{
	char vm[CSV_VMNAME_MAX + 1];
	bool writes, uses;
	enum csv_err err;

	r->u.open.shared = false;
	TRY(freq_hold_inode(r, CSV_PR));
	TRY(freq_getattr(r, r->ref));
	if (r->attr.lease || r->view.node) {
		TRY(freq_hold(r, CSV_RES_OPEN, r->ref.ino, CSV_PR));
		TRY(freq_missing(r));
		TRY(freq_getattr(r, r->ref)); /* only open.I keeps this node from freeing or unmarking it */
	}
	if (!S_ISREG(r->attr.mode))
		return S_ISDIR(r->attr.mode) ? CSV_ISDIR : CSV_INVAL;
	if (r->attr.lease)
		labels_adjust_open(r);
	writes = (r->u.open.flags & O_ACCMODE) != O_RDONLY;
	if (writes && r->view.node && r->attr.lease && !(r->attr.mode & (S_IWUSR | S_IWGRP | S_IWOTH)))
		return CSV_ACCESS; /* also for root: the file of a checkpoint has such a mode */
	if (writes && immutable_is_checkpoint(r))
		return CSV_ACCESS;
	if (writes) {
		TRY(immutable_check(r, r->attr.ref));
		TRY(r->m->view_ops->check_writer(r));
	}
	if (writes && immutable_is_whole_checkpoint(r)) {
		freq_next(r, void_checkpoint_body);
		return FREQ_LATER;
	}
	if (!r->attr.lease && !r->u.open.marked && disk_is_opened(r)) {
		freq_next(r, mark_body);
		return FREQ_LATER;
	}
	if (!r->attr.lease)
		return r->view.node ? finish_open(r, false, false) : open_plain(r);
	TRY(stale_check_open(r, writes));
	csv_vm_of(r->m->vms, r->pid, vm);
	if (!csv_vm_is_name(vm) && declared_name_caller(r))
		csv_vm_of(r->m->vms, r->pid, vm);
	uses = (!writes || r->attr.flags & CSV_INODE_SHARED) && csv_vm_is_name(vm);
	if (uses)
		TRY(csv_hold(&r->op, csv_res_use(r->ref.ino), CSV_PR));
	if (csv_vm_is_name(vm))
		TRY(csv_hold(&r->op, csv_res_vm(vm), CSV_PR));
	err = writes ? lease_or_arm(r, vm) : read_for_vm(r, vm);
	/* After EBUSY mount(8) tries another loop device, for ever. */
	TRY(err == CSV_LEASED && freq_role(r) == CSV_PROGRAM_LOOP ? CSV_PERM : err);
	return finish_open(r, writes, uses);
}

void image_open(struct csv_freq *r, struct csv_iref file, uint64_t view_node, int flags)
{
	r->body = open_body;
	r->ref = file;
	r->view.node = view_node;
	r->u.open.flags = flags;
	freq_start(r);
}
