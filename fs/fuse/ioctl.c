/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The ioctls of include/csv/ioctl.h, FITRIM, and those of chattr and lsattr. */
#include <errno.h>
#include <linux/fs.h>
#include <string.h>

#include "csv/direct.h"
#include "csv/ioctl.h"
#include "fs/clone/clone.h"
#include "fs/fuse/ops.h"
#include "fs/image/immutable.h"
#include "fs/request/cue.h"
#include "fs/view/view.h"

/* NULL: answered, with `error` unless that is 0. */
static struct csv_freq *new_ioctl(fuse_req_t req, int error, void (*reply)(struct csv_freq *r))
{
	struct csv_freq *r = error ? NULL : freq_new(req, NULL);

	if (error)
		fuse_reply_err(req, error);
	if (r)
		r->reply = reply;
	return r;
}

/* ---- FITRIM ---- */

static void reply_trim(struct csv_freq *r)
{
	struct fstrim_range out = {
		.start = r->u.trim.from << CSV_BLOCK_SHIFT,
		.len = r->u.trim.done << CSV_BLOCK_SHIFT,
		.minlen = r->u.trim.min << CSV_BLOCK_SHIFT,
	};

	fuse_reply_ioctl(freq_req(r), 0, &out, sizeof(out));
}

static int trim_error(fuse_req_t req, size_t in_size, size_t out_size)
{
	if (fuse_req_ctx(req)->uid)
		return EPERM;
	if (in_size != sizeof(struct fstrim_range) || out_size != in_size)
		return EINVAL;
	return freq_is_readonly(freq_mount(req)) ? EROFS : 0;
}

static void ioctl_trim(fuse_req_t req, const struct fstrim_range *range, size_t in_size, size_t out_size)
{
	struct csv_freq *r = new_ioctl(req, trim_error(req, in_size, out_size), reply_trim);

	if (r)
		trim_start(r, range->start, range->len, range->minlen);
}

/* ---- chattr and lsattr ---- */

static void reply_flags(struct csv_freq *r)
{
	struct fsxattr extended = { .fsx_xflags = r->u.flags.immutable ? FS_XFLAG_IMMUTABLE : 0 };
	long flags = r->u.flags.immutable ? FS_IMMUTABLE_FL : 0;
	int short_flags = (int)flags;
	size_t size = r->u.flags.reply_size;

	fuse_reply_ioctl(freq_req(r), 0,
			 size == sizeof(extended) ? &extended
			 : size == sizeof(int)	  ? (void *)&short_flags
						  : &flags,
			 size);
}

static enum csv_err get_flags_body(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_PR));
	r->u.flags.immutable = immutable_check(r, r->ref) == CSV_PERM;
	return CSV_OK;
}

static enum csv_err set_flags_body(struct csv_freq *r)
{
	TRY(freq_hold_ags(r));
	TRY(freq_hold_inode(r, CSV_EX));
	return immutable_set(r, r->u.flags.immutable);
}

static int flags_error(fuse_req_t req, const void *in, size_t in_size, size_t out_size, int *flags)
{
	if (!in_size)
		return out_size == sizeof(struct fsxattr) || out_size == sizeof(int) || out_size == sizeof(long)
			   ? 0
			   : EINVAL;
	if (in_size < sizeof(*flags) || out_size)
		return EINVAL;
	memcpy(flags, in, sizeof(*flags));
	if (*flags & ~FS_IMMUTABLE_FL)
		return EOPNOTSUPP;
	return fuse_req_ctx(req)->uid ? EPERM : freq_is_readonly(freq_mount(req)) ? EROFS : 0;
}

static void ioctl_flags(fuse_req_t req, fuse_ino_t node, const void *in, size_t in_size, size_t out_size)
{
	int flags = 0;
	struct csv_freq *r = new_ioctl(req, flags_error(req, in, in_size, out_size, &flags), reply_flags);

	if (!r)
		return;
	freq_set_node(r, node);
	r->u.flags.immutable = flags;
	r->u.flags.reply_size = out_size;
	r->body = in_size ? set_flags_body : get_flags_body;
	r->slow = true;
	freq_start(r);
}

/* ---- CSV_IOC_CHECKPOINT ---- */

static void reply_checkpoint(struct csv_freq *r)
{
	fuse_reply_ioctl(freq_req(r), 0, r->mem, offsetof(struct csv_ioctl_checkpoint, disk));
}

static bool checkpoint_is_sound(const struct csv_ioctl_checkpoint *io)
{
	bool sound = io->op <= CSV_CHECKPOINT_CREATE_ON_CUE && io->ndisks && io->ndisks <= CSV_CHECKPOINT_DISKS_MAX;

	for (unsigned i = 0; sound && i < io->ndisks; i++)
		sound = memchr(io->disk[i].name, 0, sizeof(io->disk[i].name)) &&
			memchr(io->disk[i].other, 0, sizeof(io->disk[i].other));
	return sound;
}

static void ioctl_checkpoint(fuse_req_t req, const struct csv_ioctl_checkpoint *ask, size_t in_size, size_t out_size)
{
	bool sound = in_size == sizeof(*ask) && out_size == sizeof(*ask) && checkpoint_is_sound(ask);
	bool refused = sound && ask->op == CSV_CHECKPOINT_CREATE_ON_CUE && fuse_req_ctx(req)->uid;
	struct csv_freq *r = new_ioctl(req, !sound ? EINVAL : refused ? EPERM : 0, reply_checkpoint);

	if (r)
		view_checkpoint_start(r, ask);
}

/* ---- CSV_IOC_IMAGE ---- */

static void reply_image(struct csv_freq *r)
{
	fuse_reply_ioctl(freq_req(r), 0, r->mem, sizeof(struct csv_ioctl_image));
}

/* A directory is asked about one of its names, a file about itself. */
static bool image_is_sound(const struct csv_ioctl_image *ask, bool dir)
{
	if (!memchr(ask->name, 0, sizeof(ask->name)) || ask->op > CSV_IMAGE_UNSHARE)
		return false;
	if (ask->op >= CSV_IMAGE_SHARE && !strcmp(ask->name, "."))
		return false;
	return dir ? *ask->name != 0 : !*ask->name && ask->op == CSV_IMAGE_INFO;
}

static void ioctl_image(fuse_req_t req, fuse_ino_t node, bool dir, const struct csv_ioctl_image *ask, size_t in_size,
			size_t out_size)
{
	bool sound = in_size == sizeof(*ask) && out_size == sizeof(*ask) && image_is_sound(ask, dir);
	bool refused = sound && ask->op != CSV_IMAGE_INFO && freq_is_readonly(freq_mount(req));
	struct csv_freq *r = new_ioctl(req, !sound ? EINVAL : refused ? EROFS : 0, reply_image);

	if (!r)
		return;
	r->ref = freq_ref(r->m, node);
	image_ioctl_start(r, ask);
}

/* ---- CSV_IOC_CHAIN ---- */

static void reply_chain(struct csv_freq *r)
{
	fuse_reply_ioctl(freq_req(r), 0, NULL, 0);
}

static void ioctl_chain(fuse_req_t req, uint64_t handle, const uint32_t *op, size_t in_size)
{
	struct csv_handle *h = csv_handle_find(freq_mount(req)->handles, handle);
	bool sound = h && in_size == sizeof(*op) && *op <= CSV_CHAIN_CHANGE;
	struct csv_freq *r = new_ioctl(req, sound ? 0 : EINVAL, reply_chain);

	if (r)
		chains_ioctl_start(r, h, *op);
}

/* ---- clones ---- */

static void reply_mem(struct csv_freq *r)
{
	fuse_reply_ioctl(freq_req(r), 0, r->mem, r->mem_len);
}

static void ioctl_token(fuse_req_t req, uint64_t handle, size_t out_size)
{
	struct csv_mount *m = freq_mount(req);
	struct csv_handle *h = csv_handle_find(m->handles, handle);

	if (!h || h->view_node || out_size != sizeof(h->id)) {
		fuse_reply_err(req, EINVAL);
		return;
	}
	clone_give_token(m, h, fuse_req_ctx(req)->uid);
	fuse_reply_ioctl(req, 0, &handle, sizeof(handle));
}

static void ioctl_clone(fuse_req_t req, const struct csv_ioctl_clone *ask, size_t in_size, size_t out_size)
{
	bool sound = in_size == sizeof(*ask) && out_size == sizeof(*ask) && ask->count <= CSV_CLONE_FILES_MAX &&
		     !(ask->flags & ~(CSV_CLONE_THIN | CSV_CLONE_SETTLE | CSV_CLONE_ON_CUE));
	int error = !sound ? EINVAL : freq_is_readonly(freq_mount(req)) ? EROFS : 0;
	struct csv_freq *r;

	if (!error && ask->flags & CSV_CLONE_ON_CUE && fuse_req_ctx(req)->uid)
		error = EPERM;
	r = new_ioctl(req, error, reply_mem);
	if (r)
		clone_start(r, ask);
}

static void ioctl_cue(fuse_req_t req, const struct csv_ioctl_cue *ask, size_t in_size, size_t out_size)
{
	bool sound = in_size == sizeof(*ask) && out_size == sizeof(*ask) && ask->op <= CSV_CUE_GIVE;
	struct csv_freq *r = new_ioctl(req, !sound ? EINVAL : fuse_req_ctx(req)->uid ? EPERM : 0, reply_mem);

	if (r)
		cue_start(r, ask);
}

static void ioctl_extents(fuse_req_t req, uint64_t handle, const struct csv_ioctl_extents *ask, size_t in_size,
			  size_t out_size)
{
	struct csv_handle *h = csv_handle_find(freq_mount(req)->handles, handle);
	bool sound = h && !h->view_node && in_size == sizeof(*ask) && out_size == sizeof(*ask) &&
		     !(ask->flags & ~(CSV_EXTENTS_COUNTED | CSV_EXTENTS_SPACE));
	struct csv_freq *r = new_ioctl(req, sound ? 0 : EINVAL, reply_mem);

	if (r)
		clone_extents_start(r, h, ask);
}

void op_ioctl(fuse_req_t req, fuse_ino_t node, unsigned cmd, void *arg, struct fuse_file_info *fi, unsigned flags,
	      const void *in, size_t in_size, size_t out_size)
{
	bool dir = flags & FUSE_IOCTL_DIR;

	if (cmd == FITRIM)
		ioctl_trim(req, in, in_size, out_size);
	else if (cmd == FS_IOC_GETFLAGS || cmd == FS_IOC_SETFLAGS || cmd == FS_IOC_FSGETXATTR)
		ioctl_flags(req, node, in, in_size, out_size);
	else if (cmd == CSV_IOC_IMAGE)
		ioctl_image(req, node, dir, in, in_size, out_size);
	else if (cmd == CSV_IOC_VOLUME && dir)
		op_ioctl_volume(req, in, in_size, out_size);
	else if (cmd == CSV_IOC_REMOUNT && dir)
		op_ioctl_remount(req, in, in_size, out_size);
	else if (cmd == CSV_IOC_CHECKPOINT && dir)
		ioctl_checkpoint(req, in, in_size, out_size);
	else if (cmd == CSV_IOC_CHAIN && !dir)
		ioctl_chain(req, fi->fh, in, in_size);
	else if (cmd == CSV_IOC_TOKEN && !dir)
		ioctl_token(req, fi->fh, out_size);
	else if (cmd == CSV_IOC_CLONE && dir)
		ioctl_clone(req, in, in_size, out_size);
	else if (cmd == CSV_IOC_CUE && dir)
		ioctl_cue(req, in, in_size, out_size);
	else if (cmd == CSV_IOC_EXTENTS && !dir)
		ioctl_extents(req, fi->fh, in, in_size, out_size);
	else if (cmd == CSV_IOC_QUEUE)
		op_ioctl_queue(req, dir ? NULL : csv_handle_find(freq_mount(req)->handles, fi->fh), in, in_size);
	else
		fuse_reply_err(req, ENOTTY);
}
