/* SPDX-License-Identifier: GPL-2.0-or-later */
/* ioctl CSV_IOC_IMAGE (include/csv/ioctl.h): the image flag and the lease of a file, for administrators. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "csv/ioctl.h"
#include "fs/data/share.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/ops/bodies.h"
#include "fs/relation/relation.h"
#include "fs/view/view.h"

#define EXTENTS_AT_ONCE 1000u /* looked up without letting others change metadata */

static struct csv_ioctl_image *image_of(struct csv_freq *r)
{
	return r->mem;
}

static enum csv_err find(struct csv_freq *r)
{
	const char *name = image_of(r)->name;
	enum csv_err err;

	TRY(freq_hold_inode(r, CSV_PR));
	r->victim = r->ref;
	err = *name ? csv_lookup(&r->ctx, r->ref, name, &r->victim) : CSV_OK;
	return err == CSV_NOENT && image_of(r)->op == CSV_IMAGE_INFO ? view_lookup(r, r->ref, name, &r->victim) : err;
}

/* From *lblk on, at most EXTENTS_AT_ONCE; fs->meta shared. */
static enum csv_err count_some(struct csv_freq *r, uint64_t *lblk, uint64_t end, uint64_t *count)
{
	struct csv_buf *inode;
	enum csv_err err = csv_inode_get(&r->m->fs, r->victim, &inode);

	if (err)
		return err;
	for (unsigned i = 0; !err && *lblk < end && i < EXTENTS_AT_ONCE; i++) {
		struct csv_map map;

		err = csv_map_lookup(&r->m->fs, inode, *lblk, end - *lblk, &map);
		if (!err) {
			*count += map.kind != CSV_MAP_HOLE;
			*lblk += map.len;
		}
	}
	csv_buf_put(&r->m->fs, inode);
	return err;
}

/* inode PR: the map stands still, others may work on other files between two looks. */
static enum csv_err count_extents(struct csv_freq *r, uint64_t *count)
{
	uint64_t end = (r->attr.size + CSV_BLOCK_SIZE - 1) >> CSV_BLOCK_SHIFT, lblk = 0;
	enum csv_err err = CSV_OK;

	*count = 0;
	while (!err && lblk < end) {
		csv_fs_lock_shared(&r->m->fs);
		err = count_some(r, &lblk, end, count);
		csv_fs_unlock(&r->m->fs);
	}
	return err;
}

/* Each writer of a shared image holds lease.I, so the lock is free exactly if there is none. */
static enum csv_err probe_sharers(struct csv_freq *r, struct csv_ioctl_image *out)
{
	enum csv_err err = csv_hold_noqueue(&r->op, csv_res(CSV_RES_LEASE, r->attr.ref.ino), CSV_EX);

	if (err != CSV_OK && err != CSV_BUSY)
		return err;
	out->lease_mode = CSV_LEASE_SHARED;
	out->lease_alive = err == CSV_BUSY;
	return CSV_OK;
}

static enum csv_err lease_info(struct csv_freq *r, struct csv_ioctl_image *out)
{
	bool shared = r->attr.flags & CSV_INODE_SHARED;
	struct csv_lease l;

	if (!r->attr.lease)
		return CSV_OK;
	if (shared && out->lease_mode != CSV_LEASE_SHARED) /* an earlier run of the request may have asked */
		TRY(probe_sharers(r, out));
	TRY(image_lease_now(r, &l));
	out->lease_epoch = l.epoch;
	if (shared && !csv_lease_alive(r->m->leases, &l))
		return CSV_OK;
	out->lease_mode = l.mode;
	out->lease_run = l.run;
	out->lease_nodeid = l.nodeid;
	out->lease_since = l.since_sec;
	out->lease_alive = csv_lease_alive(r->m->leases, &l);
	memcpy(out->lease_vm, l.vm, sizeof(out->lease_vm));
	memcpy(out->lease_node, l.node, sizeof(out->lease_node));
	return CSV_OK;
}

static enum csv_err info(struct csv_freq *r)
{
	struct csv_ioctl_image *out = image_of(r);

	TRY(find(r));
	TRY(freq_hold(r, CSV_RES_INODE, r->victim.ino, CSV_PR));
	TRY(freq_missing(r));
	TRY(freq_getattr(r, r->victim));
	if (!S_ISREG(r->attr.mode))
		return S_ISDIR(r->attr.mode) ? CSV_ISDIR : CSV_INVAL;
	out->image = !!(r->attr.flags & CSV_INODE_IMAGE);
	TRY(lease_info(r, out));
	return count_extents(r, &out->extents);
}

/* A lease that a living mount has is not pulled from under it: such a file is open, or just being closed. */
static enum csv_err unleased(struct csv_freq *r)
{
	struct csv_fs *fs = &r->m->fs;
	struct csv_lease l;
	enum csv_err err;

	csv_fs_lock_shared(fs);
	err = csv_lease_read(fs, r->attr.ref, r->attr.lease, &l);
	csv_fs_unlock(fs);
	return err ? err : csv_lease_alive(r->m->leases, &l) ? CSV_BUSY : CSV_OK;
}

static uint32_t flags_after(uint32_t op, uint32_t flags)
{
	switch (op) {
	case CSV_IMAGE_MARK:
		return flags | CSV_INODE_IMAGE;
	case CSV_IMAGE_SHARE:
		return flags | CSV_INODE_IMAGE | CSV_INODE_SHARED;
	case CSV_IMAGE_UNSHARE:
		return flags & ~CSV_INODE_SHARED;
	default:
		return 0;
	}
}

/* A write into a hole, or to a clone's block, would stop the other nodes' I/O. */
static enum csv_err check_written(struct csv_freq *r)
{
	uint64_t hole;
	bool shares;

	r->noent = ENXIO;
	TRY(csv_share_has_shared(&r->m->fs, r->attr.ref, &shares));
	TRY(csv_map_seek(&r->m->fs, r->attr.ref, 0, false, &hole));
	return hole < r->attr.size || shares ? CSV_NOENT : CSV_OK;
}

/* Nobody may have the file open, on any node: an open without a lease would go on writing beside the first holder. */
static enum csv_err change(struct csv_freq *r)
{
	uint32_t flags;

	TRY(find(r));
	TRY(freq_hold(r, CSV_RES_INODE, r->victim.ino, CSV_EX));
	/* V9: a child opens only a parent that has a lease and is not shared. */
	if (image_of(r)->op == CSV_IMAGE_UNMARK || image_of(r)->op == CSV_IMAGE_SHARE) {
		TRY(freq_missing(r));
		TRY(csv_getattr(&r->ctx, r->victim, &r->attr));
		TRY(relation_check_childless(r));
	}
	/* Wait for this answer first. A request for the lease would stay queued behind its holder after a refusal. */
	TRY(csv_hold_noqueue(&r->op, csv_res(CSV_RES_OPEN, r->victim.ino), CSV_EX));
	TRY(reap_hold_lease(r, r->victim.ino));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, r->victim, &r->attr));
	if (!S_ISREG(r->attr.mode))
		return S_ISDIR(r->attr.mode) ? CSV_ISDIR : CSV_INVAL;
	if (r->ctx.uid != 0 && r->ctx.uid != r->attr.uid)
		return CSV_PERM;
	if (image_of(r)->op == CSV_IMAGE_SHARE)
		TRY(check_written(r));
	flags = flags_after(image_of(r)->op, r->attr.flags);
	if (flags != r->attr.flags) {
		if (r->attr.lease)
			TRY(unleased(r));
		r->attr.flags = flags;
		TRY(csv_setattr(&r->ctx, r->victim, CSV_SET_FLAGS, &r->attr, &r->tid));
	}
	freq_next(r, info);
	return FREQ_LATER;
}

/* The flag that new files and directories inherit. Files that exist already stay as they are. */
static enum csv_err directory(struct csv_freq *r)
{
	struct csv_ioctl_image *image = image_of(r);
	bool asks = image->op == CSV_IMAGE_INFO, mark = image->op == CSV_IMAGE_MARK;

	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, asks ? CSV_PR : CSV_EX));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	image->image = !!(r->attr.flags & CSV_INODE_IMAGE_INHERIT);
	if (asks)
		return CSV_OK;
	if (r->ctx.uid != 0 && r->ctx.uid != r->attr.uid)
		return CSV_PERM;
	if (image->image == mark)
		return CSV_OK;
	image->image = mark;
	r->attr.flags ^= CSV_INODE_IMAGE_INHERIT;
	return csv_setattr(&r->ctx, r->ref, CSV_SET_FLAGS, &r->attr, &r->tid);
}

void image_ioctl_start(struct csv_freq *r, const struct csv_ioctl_image *ask)
{
	r->body = !strcmp(ask->name, ".") ? directory : ask->op == CSV_IMAGE_INFO ? info : change;
	r->mem = calloc(1, sizeof(*ask));
	r->slow = true;
	if (!r->mem) {
		freq_end(r, CSV_NOMEM);
		return;
	}
	memcpy(image_of(r)->name, ask->name, sizeof(ask->name));
	image_of(r)->op = ask->op;
	freq_start(r);
}
