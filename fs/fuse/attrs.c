/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Attributes: getattr, setattr, statfs. */
#include <sys/statvfs.h>

#include "fs/fuse/attr_cache.h"
#include "fs/fuse/ops.h"
#include "fs/lease/lease.h"
#include "lib/base/bug.h"

/* Whether the times of the image in r->attr may be another node's.  A VM's processes have no use for them. */
static bool wants_writers_times(struct csv_freq *r)
{
	return r->attr.lease && r->m->handoffs && !csv_lease_held(r->m->leases, r->attr.ref, NULL) &&
	       !(freq_role(r) & CSV_PROGRAMS_OF_VM);
}

static enum csv_err getattr(struct csv_freq *r)
{
	struct csv_lease l;

	TRY(freq_hold_inode(r, CSV_PR));
	if (r->view.node)
		return stat_node(r);
	TRY(attr_cache_get(r, r->ref, CSV_ATTRS_GETATTR));
	if (!wants_writers_times(r))
		return CSV_OK;
	if (!r->slow) {
		r->slow = true;
		freq_again(r);
		return FREQ_LATER;
	}
	if (csv_lease_peek(&r->m->fs, r->attr.ref, r->attr.lease, &l) == CSV_OK && l.mode != CSV_LEASE_NONE &&
	    l.mtime.tv_sec > r->attr.mtime.tv_sec)
		r->attr.mtime = r->attr.ctime = l.mtime;
	return CSV_OK;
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
	struct csv_freq *r = freq_new(req, NULL);

	if (!r)
		return;
	freq_set_node(r, node);
	r->reply = freq_reply_attr;
	r->handle = fi ? csv_handle_find(r->m->handles, fi->fh) : NULL;
	decode(r, st, to_set);
	CSV_STOP("SETATTR", "decoded");
	setattr_start(r);
}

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
