/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Requests on an open file: read, write, fsync, fallocate, lseek, copy_file_range. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "fs/fuse/ops.h"
#include "fs/fuse/slot.h"
#include "fs/fuse/wire.h"
#include "lib/base/bug.h"

/* NULL: a crash has taken the handle (K4), and the request is answered with that error. */
static struct csv_handle *find_handle(fuse_req_t req, const struct fuse_file_info *fi, int error)
{
	struct csv_handle *h = csv_handle_find(freq_mount(req)->handles, fi->fh);

	if (!h)
		fuse_reply_err(req, error);
	return h;
}

/* The device transfers the data in the request's slot. */
static const struct iovec *data_in_slot(struct csv_freq *r, size_t size)
{
	CSV_ASSERT(size <= SLOT_DATA_MAX);
	r->data.one = (struct iovec){ slot_data(freq_slot(r)), size };
	return &r->data.one;
}

/*
 * O_DIRECT wants multiples of a sector, as on other filesystems.  Programs find the alignment out by trying: one that
 * is told that single bytes will do takes that for a lie and goes by the page, and QEMU then refuses a fixed VHD, whose
 * footer makes its size a multiple of 512 only.
 */
#define DIRECT_ALIGN 512u

static bool misaligned(const struct fuse_file_info *fi, off_t off, size_t size)
{
	return fi->flags & O_DIRECT && ((uint64_t)off | size) % DIRECT_ALIGN;
}

static void reply_read(struct csv_freq *r)
{
	fuse_reply_buf(freq_req(r), slot_data(freq_slot(r)), r->u.io.result);
}

/*
 * A misaligned read at or beyond the end of the file returns 0 bytes, as on ext4: that is where a loop of aligned reads
 * ends up.  At offset 0 it fails even in an empty file, because QEMU probes the alignment there.
 */
void op_read(fuse_req_t req, fuse_ino_t node, size_t size, off_t off, struct fuse_file_info *fi)
{
	bool only_at_end = misaligned(fi, off, size);
	struct csv_handle *h;
	struct csv_freq *r;

	if (only_at_end && off == 0) {
		fuse_reply_err(req, EINVAL);
		return;
	}
	h = find_handle(req, fi, EIO);
	if (!h)
		return;
	r = freq_new_in_slot(req);
	r->reply = reply_read;
	image_read(r, h, data_in_slot(r, only_at_end ? 1 : size), 1, (uint64_t)off, only_at_end ? IMAGE_IO_AT_END : 0);
}

static void reply_write(struct csv_freq *r)
{
	fuse_reply_write(freq_req(r), r->u.io.result);
	CSV_STOP("WRITE", "answered");
}

/*
 * The flags are those of the moment: fcntl(2) changes O_APPEND.  The kernel does not sync after direct writes.  O_SYNC
 * has the bit of O_DSYNC too.
 *
 * A write with O_DIRECT may be asynchronous, and the kernel turns a short one of those into EIO (fuse_get_res_by_io).
 * QEMU would pass that to the guest, whereas it pauses the guest for ENOSPC.
 */
static unsigned write_flags(const struct fuse_file_info *fi)
{
	return (fi->flags & O_APPEND ? IMAGE_IO_APPEND : 0) | (fi->flags & O_DSYNC ? IMAGE_IO_SYNC : 0) |
	       (fi->flags & O_DIRECT ? IMAGE_IO_WHOLE : 0) | (wire_write_kills_suid() ? IMAGE_IO_KILL_SUID : 0);
}

void op_write(fuse_req_t req, fuse_ino_t node, const char *buf, size_t size, off_t off, struct fuse_file_info *fi)
{
	struct csv_handle *h;
	struct csv_freq *r;

	if (misaligned(fi, off, size)) {
		fuse_reply_err(req, EINVAL);
		return;
	}
	h = find_handle(req, fi, EIO);
	if (!h)
		return;
	r = freq_new_in_slot(req);
	r->reply = reply_write;
	CSV_ASSERT(slot_data(freq_slot(r)) == buf);
	image_write(r, h, data_in_slot(r, size), 1, (uint64_t)off, write_flags(fi));
}

void op_fsync(fuse_req_t req, fuse_ino_t node, int datasync, struct fuse_file_info *fi)
{
	struct csv_handle *h = find_handle(req, fi, EIO);

	if (h)
		image_flush(freq_new_in_slot(req), h, datasync);
}

void op_fallocate(fuse_req_t req, fuse_ino_t node, int mode, off_t off, off_t len, struct fuse_file_info *fi)
{
	struct csv_handle *h = find_handle(req, fi, EBADF);
	struct csv_freq *r;

	if (!h)
		return;
	if (off < 0 || len <= 0) {
		fuse_reply_err(req, EINVAL);
		return;
	}
	r = freq_new(req, NULL);
	if (r)
		image_fallocate(r, h, mode, (uint64_t)off, (uint64_t)len);
}

static void reply_seek(struct csv_freq *r)
{
	fuse_reply_lseek(freq_req(r), (off_t)r->u.seek.found);
}

void op_lseek(fuse_req_t req, fuse_ino_t node, off_t off, int whence, struct fuse_file_info *fi)
{
	struct csv_handle *h = find_handle(req, fi, EIO);
	struct csv_freq *r;

	if (!h)
		return;
	if ((whence != SEEK_DATA && whence != SEEK_HOLE) || off < 0) {
		fuse_reply_err(req, off < 0 ? ENXIO : EINVAL);
		return;
	}
	r = freq_new(req, NULL);
	if (!r)
		return;
	r->reply = reply_seek;
	r->noent = ENXIO;
	image_seek(r, h, (uint64_t)off, whence);
}

void op_copy_file_range(fuse_req_t req, fuse_ino_t node_in, off_t off_in, struct fuse_file_info *fi_in,
			fuse_ino_t node_out, off_t off_out, struct fuse_file_info *fi_out, size_t len, int flags)
{
	struct csv_mount *m = freq_mount(req);
	struct csv_handle *from = csv_handle_find(m->handles, fi_in->fh), *to = csv_handle_find(m->handles, fi_out->fh);
	struct csv_freq *r;

	if (!from || !to || flags) {
		fuse_reply_err(req, flags ? EINVAL : EBADF);
		return;
	}
	r = freq_new(req, NULL);
	if (!r)
		return;
	r->reply = reply_write;
	image_copy(r, from, (uint64_t)off_in, to, (uint64_t)off_out, len);
}
