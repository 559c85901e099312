/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Attributes: getattr, setattr with truncation, statfs. */
#include <sys/statvfs.h>

#include "fs/fuse/attr_cache.h"
#include "fs/fuse/inuse.h"
#include "fs/fuse/labels.h"
#include "fs/fuse/once.h"
#include "fs/fuse/ops.h"
#include "fs/fuse/shared.h"
#include "fs/handoff/handles.h"
#include "fs/handoff/handoff.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"
#include "fs/view/view.h"
#include "lib/bug.h"

/* The last step of a request that answers with attributes. */
static enum csv_err stat_node(struct csv_freq *r)
{
	TRY(freq_getattr(r, r->ref));
	return r->view.node ? view_stat(r) : CSV_OK;
}

static enum csv_err getattr(struct csv_freq *r)
{
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_PR));
	TRY(freq_missing(r));
	return r->view.node ? stat_node(r) : attr_cache_get(r, r->ref, CSV_ATTRS_GETATTR);
}

void op_getattr(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi)
{
	struct csv_freq *r = freq_new(req, getattr);

	if (!r)
		return;
	freq_set_node(r, node);
	r->reply = freq_reply_attr;
	freq_start(r);
}

/* ---- setattr ----------------------------------------------------------------------- */

/* A truncation without a write handle had a share in the lease of its own. */
static enum csv_err unlease_body(struct csv_freq *r)
{
	enum csv_err err = csv_lease_close(r->m->leases, &r->op, r->lease);

	if (err == CSV_WAIT)
		return err;
	r->lease = NULL;
	return r->u.set.err;
}

/* In a worker; no other I/O touches the file. */
static void truncate_go(struct csv_data_gate *g)
{
	struct csv_freq *r = csv_list_entry(g, struct csv_freq, gate);
	enum csv_err err = ONCE(r, csv_truncate(&r->ctx, r->ref, r->u.set.size, &r->attr, &r->tid));

	if (err == CSV_OK) {
		csv_file_times_forget(r->file);
		csv_file_note_tid(r->file, r->tid);
	}
	csv_data_gate_close(g);
	if (r->lease && err != CSV_WAIT && err != CSV_NOSPC) {
		r->u.set.err = err;
		freq_next(r, unlease_body);
		return;
	}
	freq_end(r, err);
}

enum csv_err truncate_start(struct csv_freq *r)
{
	struct csv_gates *g;

	TRY(freq_file(r, r->ref));
	TRY(freq_enter(r, true, &g));
	r->gate.file = r->file;
	r->gate.go = truncate_go;
	csv_data_gate_open(r->m->data, &r->gate, 0, UINT64_MAX);
	freq_leave(g);
	return FREQ_LATER;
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
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_PR));
	TRY(freq_missing(r));
	return stat_node(r);
}

static struct timespec now_of(struct csv_mount *m)
{
	struct csv_disk_time t = csv_now(&m->fs);

	return csv_time_get(&t);
}

static void decode(struct csv_freq *r, const struct stat *st, int to_set)
{
	struct csv_attr *to = &r->u.set.to;
	unsigned what = 0;

	if (to_set & FUSE_SET_ATTR_MODE)
		what |= CSV_SET_MODE;
	if (to_set & FUSE_SET_ATTR_UID)
		what |= CSV_SET_UID;
	if (to_set & FUSE_SET_ATTR_GID)
		what |= CSV_SET_GID;
	if (to_set & (FUSE_SET_ATTR_ATIME | FUSE_SET_ATTR_ATIME_NOW))
		what |= CSV_SET_ATIME;
	if (to_set & (FUSE_SET_ATTR_MTIME | FUSE_SET_ATTR_MTIME_NOW))
		what |= CSV_SET_MTIME;
	if (to_set & FUSE_SET_ATTR_CTIME)
		what |= CSV_SET_CTIME;
	to->mode = st->st_mode;
	to->uid = st->st_uid;
	to->gid = st->st_gid;
	to->atime = to_set & FUSE_SET_ATTR_ATIME_NOW ? now_of(r->m) : st->st_atim;
	to->mtime = to_set & FUSE_SET_ATTR_MTIME_NOW ? now_of(r->m) : st->st_mtim;
	to->ctime = st->st_ctim;
	r->u.set.what = what;
	r->u.set.truncate = to_set & FUSE_SET_ATTR_SIZE;
	r->u.set.size = (uint64_t)st->st_size;
}

void op_setattr(fuse_req_t req, fuse_ino_t node, struct stat *st, int to_set, struct fuse_file_info *fi)
{
	struct csv_freq *r = freq_new(req, setattr);

	if (!r)
		return;
	freq_set_node(r, node);
	r->reply = freq_reply_attr;
	r->handle = fi ? csv_handle_find(r->m->handles, fi->fh) : NULL;
	r->slow = true;
	decode(r, st, to_set);
	CSV_STOP("SETATTR", "decoded");
	once_start(r, setattr_rest);
}

/* ---- statfs --------------------------------------------------------------------------- */

void op_statfs(fuse_req_t req, fuse_ino_t node)
{
	struct csv_mount *m = freq_mount(req);
	struct statvfs st = { .f_bsize = CSV_BLOCK_SIZE, .f_frsize = CSV_BLOCK_SIZE, .f_namemax = CSV_NAME_MAX };
	uint64_t free_blocks = 0;
	enum csv_err err = csv_alloc_free_blocks(&m->fs, &free_blocks);

	if (err != CSV_OK) {
		fuse_reply_err(req, csv_err_errno(err));
		return;
	}
	st.f_blocks = m->fs.sb.blocks;
	st.f_bfree = st.f_bavail = free_blocks;
	/* An inode is a block like any other. */
	st.f_files = m->fs.sb.blocks;
	st.f_ffree = st.f_favail = free_blocks;
	fuse_reply_statfs(req, &st);
}
