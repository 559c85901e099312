/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Open, create, flush, release. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "fs/fuse/disk.h"
#include "fs/fuse/inuse.h"
#include "fs/fuse/labels.h"
#include "fs/fuse/once.h"
#include "fs/fuse/ops.h"
#include "fs/fuse/shared.h"
#include "fs/fuse/slot.h"
#include "fs/fuse/stale.h"
#include "fs/fuse/wire.h"
#include "fs/handoff/handles.h"
#include "fs/handoff/handoff.h"
#include "fs/lease/lease.h"
#include "fs/lease/lease_move.h"
#include "fs/lease/vm.h"
#include "fs/lock/opendir.h"
#include "fs/view/view.h"
#include "lib/bug.h"
#include "lib/program.h"

#define RELEASE_PAUSES 20u /* of 50 ms: the kernel reports a close some time after close(2) has returned */

/* ---- handles ---------------------------------------------------------------------- */

/* Gives up what a handle has. */
static void handle_drop(struct csv_mount *m, struct csv_handle *h)
{
	/* First, because a handoff reports each handle in the table to csvlockd, and sets its byte ranges apart. */
	csv_handle_del(m->handles, h);
	if (h->apart)
		locks_drop_handle(m, h);
	csv_mount_handle_gone(m, h);
	CSV_STOP("CLOSE", "told");
	csv_stats_close(&m->stats, &h->stats);
	if (h->counted)
		csv_plain_close(m->locks, h->ref.ino);
	else
		csv_hold_unpin(m->locks, csv_res(CSV_RES_OPEN, h->ref.ino));
	if (h->uses)
		csv_hold_unpin(m->locks, csv_res_use(h->ref.ino));
	if (h->shared)
		shared_unpin(m, h);
	csv_file_put(m->data, h->file);
	view_put(h->view);
	free(h);
}

/*
 * inode PR is held, and open.I PR or a count of csv_plain_open(); with `uses` also use.I PR.  All but the first become
 * the handle's.
 */
static enum csv_err handle_make(struct csv_freq *r, struct csv_iref ref, bool uses)
{
	struct csv_handle *h;

	TRY(freq_file(r, ref));
	h = calloc(1, sizeof(*h));
	if (!h)
		return CSV_NOMEM;
	h->ref = ref;
	h->opened_by = slot_message(r->slot)->unique;
	h->flags = r->u.open.flags;
	h->writable = (h->flags & O_ACCMODE) != O_RDONLY;
	h->view_node = r->view.node;
	h->image = r->attr.flags & CSV_INODE_IMAGE;
	h->counted = r->u.open.counted;
	if (h->writable || !h->counted)
		h->pid = csv_process_of(r->pid);
	if (h->image) {
		csv_vm_of(r->m->vms, r->pid, h->vm);
		csv_stats_open(&r->m->stats, &h->stats, h->vm, h->pid, ref.ino);
	}
	h->base = r->u.open.base;
	h->lease = r->lease;
	r->lease = NULL;
	h->file = r->file;
	csv_file_hold(r->m->data, h->file);
	if (!h->counted)
		csv_hold_pin(&r->op, csv_res(CSV_RES_OPEN, ref.ino));
	h->uses = uses;
	if (uses)
		csv_hold_pin(&r->op, csv_res_use(ref.ino));
	if (r->u.open.shared)
		shared_pin(r, h);
	CSV_STOP("OPEN", "leased");
	csv_handle_add(r->m->handles, h);
	csv_mount_handle_join(r->m, h);
	csv_mount_handle_tell(r->m, h);
	r->handle = h;
	return CSV_OK;
}

/* ---- open and create ----------------------------------------------------------------- */

/* A QEMU keeps its -incoming for life: one that has the image for writing has had its guest, and is giving it away. */
static bool awaits_guest(struct csv_freq *r)
{
	return csv_program_is_incoming((pid_t)r->pid) &&
	       !csv_mount_is_writer(r->m, r->attr.ref, csv_process_of(r->pid));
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
		if (r->pauses < RELEASE_PAUSES)
			return freq_pause(r);
		csv_warn("inode %llu: process %u may not write both the container and its raw view",
			 (unsigned long long)r->attr.ref.ino, r->pid);
		return CSV_BUSY;
	}
	err = handle_make(r, r->attr.ref, uses);
	if (writes_image) {
		csv_handle_unreserve(r->m->handles);
		csv_views_doubt(r->m->views, r->attr.ref.ino);
	}
	return err == CSV_OK && r->view.node ? view_attach(r) : err;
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

static enum csv_err open_body(struct csv_freq *r);

static enum csv_err mark_body(struct csv_freq *r)
{
	TRY(disk_mark_opened(r));
	r->u.open.marked = true;
	freq_next(r, open_body);
	return FREQ_LATER;
}

static enum csv_err open_body(struct csv_freq *r)
{
	char vm[CSV_VMNAME_MAX + 1];
	bool writes, uses;

	r->u.open.shared = false;
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_PR));
	TRY(freq_missing(r));
	TRY(freq_getattr(r, r->ref));
	if (r->attr.lease || r->view.node) {
		TRY(freq_hold(r, CSV_RES_OPEN, r->ref.ino, CSV_PR));
		TRY(freq_missing(r));
		TRY(freq_getattr(r, r->ref)); /* only open.I keeps this node from freeing or unmarking it */
	}
	if (!S_ISREG(r->attr.mode))
		return S_ISDIR(r->attr.mode) ? CSV_ISDIR : CSV_INVAL;
	if (!r->attr.lease && !r->u.open.marked && disk_is_opened(r)) {
		freq_next(r, mark_body);
		return FREQ_LATER;
	}
	if (!r->attr.lease)
		return r->view.node ? finish_open(r, false, false) : open_plain(r);
	labels_adjust_open(r);
	writes = (r->u.open.flags & O_ACCMODE) != O_RDONLY;
	if (writes && r->view.node && !(r->attr.mode & (S_IWUSR | S_IWGRP | S_IWOTH)))
		return CSV_ACCESS; /* also for root: the file of a checkpoint has such a mode */
	TRY(stale_check_open(r, writes));
	csv_vm_of(r->m->vms, r->pid, vm);
	uses = (!writes || r->attr.flags & CSV_INODE_SHARED) && csv_vm_is_name(vm);
	if (uses)
		TRY(csv_hold(&r->op, csv_res_use(r->ref.ino), CSV_PR));
	TRY(writes ? lease_or_arm(r, vm) : read_for_vm(r, vm));
	return finish_open(r, writes, uses);
}

void op_open(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi)
{
	struct csv_freq *r = freq_new(req, open_body);

	if (!r)
		return;
	freq_set_node(r, node);
	r->u.open.flags = fi->flags;
	r->reply = freq_reply_open;
	freq_start(r);
}

/* Whether the caller's open of this file takes no look of the kernel: a plain file, his own, whose mode lets him. */
static bool opens_at_once(const struct csv_freq *r)
{
	int acc = r->u.open.flags & O_ACCMODE;
	uint32_t want = acc == O_RDONLY ? S_IRUSR : acc == O_WRONLY ? S_IWUSR : S_IRUSR | S_IWUSR;

	return S_ISREG(r->attr.mode) && r->attr.uid == r->ctx.uid && (r->attr.mode & want) == want &&
	       !(r->u.open.flags & O_TRUNC);
}

/*
 * The kernel has found no such name, and another node has made it since.  To answer with what is there would pass it
 * for a file of our caller's making: open for him whatever its mode, not truncated, and a symlink not followed.  ESTALE
 * has the kernel walk the path once more, which finds the name and treats it as any other (do_filp_open, LOOKUP_REVAL).
 * But only once: nodes that make and remove a name all the time would meet ESTALE, so where nothing is left to ask or
 * to do the file is opened.
 */
static enum csv_err came_between(struct csv_freq *r)
{
	struct csv_iref ref;

	if (r->u.open.flags & O_EXCL)
		return CSV_EXIST;
	TRY(csv_lookup(&r->ctx, r->ref, r->name, &ref));
	TRY(freq_hold(r, CSV_RES_INODE, ref.ino, CSV_PR));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, ref, &r->attr));
	if (!opens_at_once(r))
		return CSV_STALE;
	r->ref = ref;
	freq_next(r, open_body);
	return FREQ_LATER;
}

static enum csv_err create_body(struct csv_freq *r)
{
	enum csv_err err;

	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	/* The answer takes a read of procfs, and matters only in a marked directory. */
	r->u.open.what.log = r->attr.flags & CSV_INODE_IMAGE_INHERIT && disk_creates_log(r);
	err = create_named(r, &r->u.open.what);
	if (err == CSV_EXIST)
		return came_between(r);
	if (err != CSV_OK)
		return err;
	CSV_STOP("CREATE", "made");
	/* From here on it is an open like any other; it must not be made twice. */
	r->ref = r->attr.ref;
	return freq_continue(r, open_body);
}

static enum csv_err create_rest(struct csv_freq *r)
{
	r->ref = once_file(r);
	return freq_continue(r, open_body);
}

/* The file is an orphan from the start. open.I is held before it exists, or a scan of the orphans could free it. */
static enum csv_err tmpfile_body(struct csv_freq *r)
{
	TRY(create_hold(r, &r->u.open.what));
	for (unsigned i = 0; i < r->nup; i++)
		TRY(freq_hold(r, CSV_RES_OPEN, r->up[i], CSV_PR));
	TRY(freq_missing(r));
	TRY(csv_create_orphan(&r->ctx, r->ref, &r->u.open.what, &r->attr, &r->tid));
	return handle_make(r, r->attr.ref, false);
}

struct tmpfile_search {
	struct csv_iref ref;
	bool found;
};

static void find_tmpfile(void *arg, struct csv_handle *h)
{
	struct tmpfile_search *s = arg;

	s->found |= h->ref.gen == s->ref.gen && (h->flags & O_TMPFILE) == O_TMPFILE;
}

/*
 * The kernel's link count can be out of date, so it may also ask to link a file that was removed, and perhaps half
 * freed.  Only a handle from O_TMPFILE shows that the file is whole, and open.I keeps it so.
 */
enum csv_err tmpfile_hold_unnamed(struct csv_freq *r, bool *unnamed)
{
	struct tmpfile_search s = { .ref = r->ref };

	*unnamed = false;
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	if (r->attr.nlink)
		return CSV_OK;
	TRY(freq_hold(r, CSV_RES_OPEN, r->ref.ino, CSV_PR));
	TRY(freq_missing(r));
	csv_handle_each_of_inode(r->m->handles, s.ref.ino, find_tmpfile, &s);
	*unnamed = s.found;
	return CSV_OK;
}

void op_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, struct fuse_file_info *fi)
{
	bool unnamed = wire_is_tmpfile();
	struct csv_freq *r = freq_new(req, unnamed ? tmpfile_body : create_body);

	if (!r || (!unnamed && !freq_names(r, name, NULL)))
		return;
	r->ref = freq_ref(r->m, parent);
	r->ctx.umask = fuse_req_ctx(req)->umask;
	r->u.open.flags = fi->flags | (unnamed ? O_TMPFILE : 0);
	r->u.open.what.mode = (mode & ~(mode_t)S_IFMT) | S_IFREG;
	r->reply = freq_reply_create;
	r->slow = true;
	once_start(r, create_rest);
}

/* ---- close ------------------------------------------------------------------------------ */

static enum csv_err flush_view_body(struct csv_freq *r)
{
	return r->view.stopped ? r->view.err : view_stop_writing(r, r->handle->view);
}

/* Durability is fsync's.  But whoever reads a container after close(2) must find what was written to its view. */
void op_flush(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi)
{
	struct csv_handle *h = csv_handle_find(freq_mount(req)->handles, fi->fh);
	struct csv_freq *r;

	locks_drop_owner(freq_mount(req), fi->fh, fi->lock_owner);
	if (!h || !h->view || !h->writable || h->revoked) {
		fuse_reply_err(req, 0);
		return;
	}
	r = freq_new(req, flush_view_body);
	if (!r)
		return;
	r->handle = h;
	freq_start(r);
}

enum csv_err closed_body(struct csv_freq *r)
{
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_PR));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	if (r->attr.nlink > 0)
		return CSV_OK;
	return reap_then_reply(r, r->ref);
}

static enum csv_err release_body(struct csv_freq *r)
{
	struct csv_handle *h = r->handle;
	enum csv_err err = csv_fs_state(&r->m->fs);

	CSV_ASSERT(!h->image || !CSV_LIE("CLOSE", "crashes"));
	if (!r->view.stopped)
		csv_mount_handle_closes(r->m, h);
	if (h->view && h->writable && !r->view.stopped)
		return view_stop_writing(r, h->view);
	if (err == CSV_OK && h->writable && !h->lease)
		err = times_flush(r, h->file);
	if (err == CSV_OK && h->lease) {
		/* Times go into the inode with the last share. */
		err = csv_lease_close(r->m->leases, &r->op, h->lease);
		if (err != CSV_WAIT)
			h->lease = NULL;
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
	locks_drop_handle(r->m, h);
	freq_start(r);
}

void op_release(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi)
{
	struct csv_freq *r;
	struct csv_handle *h = csv_handle_find(freq_mount(req)->handles, fi->fh);
	struct timespec mtime;

	r = freq_new(req, h ? release_body : closed_body);
	if (!r)
		return;
	if (!h) { /* a crash has taken the handle, perhaps just before its file was freed */
		freq_set_node(r, node);
		r->succeeded = true;
		freq_start(r);
		return;
	}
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

static void mark_abandoned(void *arg, struct csv_handle *h)
{
	h->abandoned = true;
}

void handle_abandon(struct csv_mount *m, struct csv_handle *h)
{
	csv_handle_with(m->handles, h, mark_abandoned, NULL);
	handle_release(m, h);
}
