/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Changing attributes, and the size. */
#include "fs/handoff/handles.h"
#include "fs/handoff/handoff.h"
#include "fs/image/immutable.h"
#include "fs/image/inuse.h"
#include "fs/image/labels.h"
#include "fs/image/shared.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"
#include "fs/ops/bodies.h"
#include "fs/relation/relation.h"
#include "fs/request/once.h"
#include "fs/view/view.h"

enum csv_err stat_node(struct csv_freq *r)
{
	TRY(freq_getattr(r, r->ref));
	return r->view.node ? view_stat(r) : CSV_OK;
}

/* swtpm opens its empty lock file with O_TRUNC, which the kernel sends without a handle. */
static bool writer_empties_empty_image(struct csv_freq *r)
{
	return r->m->handoffs && r->attr.lease && !r->handle && !r->lease && !r->leasing && !r->u.set.size &&
	       !r->attr.size && !r->attr.blocks && csv_mount_is_writer(r->m, r->attr.ref, csv_process_of(r->pid));
}

/* Which groups a shorter file frees from, csv_truncate() itself asks for. */
static enum csv_err truncate_body(struct csv_freq *r)
{
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	if (!S_ISREG(r->attr.mode))
		return S_ISDIR(r->attr.mode) ? CSV_ISDIR : CSV_INVAL;
	if (r->attr.flags & CSV_INODE_SHARED)
		return CSV_PERM; /* H11 */
	/* An incoming VM waits here for the commit.  Nothing is written, so the disks can still be taken back (H6). */
	if (writer_empties_empty_image(r)) {
		if (csv_handoffs_may_arm(r->m->handoffs, r->ref.ino))
			TRY(freq_wait(r, true));
		if (csv_lease_held(r->m->leases, r->attr.ref, NULL))
			return freq_getattr(r, r->ref);
	}
	if (r->attr.lease && !r->handle) {
		if (!csv_handle_reserve(r->m->handles, r->attr.ref, false))
			return CSV_BUSY; /* its view is being written */
		csv_handle_unreserve(r->m->handles);
	}
	if (r->attr.lease && !(r->handle && r->handle->lease))
		TRY(freq_lease(r));
	else if (r->attr.lease)
		TRY(inuse_check_handle(r));
	r->groups.impatient = r->attr.lease != 0; /* as a discard */
	r->ref = r->attr.ref;
	if (r->attr.lease && !r->u.set.size)
		TRY(relation_drop_history(r));
	return truncate_start(r);
}

/* The kernel has taken set-id bits from the new mode, if it knew of any, but not all that a change of owner takes. */
static enum csv_err strip_for_owner(struct csv_freq *r)
{
	struct csv_attr *to = &r->u.set.to;
	uint32_t mode, bits;

	TRY(privs_of_chown(r, &mode, &bits));
	if (r->u.set.what & CSV_SET_MODE) {
		to->mode &= ~bits;
	} else if (bits) {
		to->mode = mode & ~bits;
		r->u.set.what |= CSV_SET_MODE;
	}
	return CSV_OK;
}

static enum csv_err set_fields(struct csv_freq *r)
{
	return csv_setattr(&r->ctx, r->ref, r->u.set.what, &r->u.set.to, &r->tid);
}

static enum csv_err setattr(struct csv_freq *r)
{
	if (r->u.set.truncate && shared_request(r))
		return CSV_PERM; /* H11 */
	if (r->view.node && r->u.set.truncate)
		return view_resize(r);
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	if (r->u.set.truncate)
		TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	TRY(immutable_check(r, r->ref));
	if (r->u.set.truncate && !r->handle) {
		TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
		if (immutable_is_checkpoint(r))
			return CSV_ACCESS;
		TRY(r->m->view_ops->check_writer(r));
		if (immutable_is_whole_checkpoint(r))
			TRY(immutable_void_checkpoint(r));
	}
	if (r->u.set.what & (CSV_SET_UID | CSV_SET_GID))
		TRY(labels_check_chown(r));
	if (r->u.set.what & CSV_SET_MTIME) {
		TRY(freq_getattr(r, r->ref));
		if (S_ISREG(r->attr.mode)) {
			TRY(freq_file(r, r->attr.ref));
			csv_file_times_forget(r->file);
			csv_lease_note_times(r->m->leases, r->attr.ref, r->u.set.to.mtime);
		}
	}
	if (r->u.set.what & (CSV_SET_UID | CSV_SET_GID))
		TRY(strip_for_owner(r));
	if (r->u.set.what) {
		TRY(r->u.set.truncate ? set_fields(r) : ONCE(r, set_fields(r)));
		r->u.set.what = 0; /* a second run has only the size left */
	}
	if (r->u.set.truncate)
		TRY(privs_drop(r, r->ctx.uid != 0));
	return r->u.set.truncate ? truncate_body(r) : stat_node(r);
}

static enum csv_err setattr_rest(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_PR));
	return stat_node(r);
}

void setattr_start(struct csv_freq *r)
{
	r->body = setattr;
	r->slow = true;
	once_start(r, setattr_rest);
}
