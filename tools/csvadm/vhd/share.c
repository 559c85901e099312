/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm vhd share and unshare. The holes are filled under the exclusive lease, and the flag is set last, so a killed
 * command leaves an ordinary image. Running it again continues the work.
 */
#include "tools/csvadm/vhd/share.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <sys/param.h>

#include "csv/disk.h"
#include "lib/base/reserve.h"
#include "lib/vm/image.h"
#include "tools/csvadm/vhd/children.h"
#include "tools/csvadm/vhd/describe.h"
#include "tools/csvadm/vhd/draft.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/vhd/guard.h"
#include "tools/csvadm/vhd/hold.h"
#include "tools/csvadm/vhd/meter.h"
#include "tools/csvadm/volume/clones.h"

#define SECTOR 512
#define PIECE (4 << 20)
#define CLOSE_TRIES 50 /* csvfs learns of a close only after close(2) has returned */
#define RETRY_MS 20

static enum csv_err fail_errno(struct csv_why *why)
{
	return csv_fail(why, csv_err_from_errno(errno), errno == ENOSPC ? "free some space" : "", "%s",
			strerror(errno));
}

/* ---- the flag ---- */

static enum csv_err set_flag(const char *path, uint32_t op, struct csv_why *why)
{
	struct csv_ioctl_image image;
	enum csv_err err = CSV_BUSY;

	for (unsigned i = 0; err == CSV_BUSY && i < CLOSE_TRIES; i++) {
		poll(NULL, 0, i ? RETRY_MS : 0);
		csv_why_init(why);
		err = csv_image_ask(path, op, &image, why);
	}
	return err ? err : csv_draft_sync_name(path, why);
}

/* This comes before the long work, and so also finds a caller who is not the owner, and a csvfs that is too old. */
static enum csv_err make_exclusive(const char *path, struct csv_why *why)
{
	enum csv_err err = set_flag(path, CSV_IMAGE_UNSHARE, why);

	if (err != CSV_INVAL)
		return err;
	csv_why_init(why);
	return csv_fail(why, CSV_NOTSUP, "upgrade csvfs on this node, and mount the volume again",
			"the running csvfs does not support shared disks");
}

/* ---- holes ---- */

/* csvfs reports space that is allocated but was never written as a hole too. */
static enum csv_err write_zeros(int fd, off_t size, const struct csv_vhd_progress *progress, struct csv_why *why)
{
	void *zeros = calloc(1, PIECE);
	enum csv_err err = zeros ? CSV_OK : CSV_NOMEM;

	for (off_t at = 0, end = 0; !err && at < size;) {
		ssize_t n;

		if (at == end) {
			at = lseek(fd, at, SEEK_HOLE);
			end = at < 0 || at >= size ? at : lseek(fd, at, SEEK_DATA);
			if (at >= 0 && end < 0 && errno == ENXIO)
				end = size;
		}
		n = end < 0 ? -1 : pwrite(fd, zeros, end - at < PIECE ? (size_t)(end - at) : PIECE, at);
		if (n < 0)
			err = fail_errno(why);
		else if (!progress->step(progress->arg, (uint64_t)(at += n), (uint64_t)size))
			err = CSV_INTR;
	}
	free(zeros);
	return err;
}

/* Writes each block that a clone may also have, which gives the file its own. */
static enum csv_err unshare_blocks(int fd, off_t size, const struct csv_vhd_progress *progress, struct csv_why *why)
{
	struct csv_extents map;
	void *data = malloc(PIECE);
	enum csv_err err = csv_extents_read(fd, 0, &map);

	err = !data ? CSV_NOMEM : err == CSV_NOTSUP ? CSV_OK : err;
	for (const struct csv_ioctl_extent *e = map.at; !err && map.count && e < map.at + map.count; e++) {
		off_t end = e->first < CSV_RETIRED_FIRST ? MIN(size, (off_t)((e->first + e->len) * CSV_BLOCK_SIZE)) : 0;

		for (off_t at = (off_t)(e->first * CSV_BLOCK_SIZE), n; !err && e->flags & CSV_EXTENT_SHARED && at < end;
		     at += n) {
			n = MIN(end - at, PIECE);
			if (pread(fd, data, (size_t)n, at) != n || pwrite(fd, data, (size_t)n, at) != n)
				err = fail_errno(why);
			else if (!progress->step(progress->arg, (uint64_t)at, (uint64_t)size))
				err = CSV_INTR;
		}
	}
	free(map.at);
	free(data);
	return err;
}

static enum csv_err fill(const char *path, struct csv_why *why)
{
	struct csv_vhd_file *file;
	struct csv_meter meter;
	struct stat st;
	enum csv_err err = csv_guard_open(path, true, &file, why);
	int fd;

	if (err)
		return err;
	fd = csv_vhd_file_fd(file);
	csv_meter_begin(&meter, "filling");
	/* All space is reserved first, so that it is contiguous and a full volume shows at once. */
	if (fstat(fd, &st) || csv_reserve(fd, 0, 0, (uint64_t)st.st_size))
		err = fail_errno(why);
	if (!err)
		err = unshare_blocks(fd, st.st_size, &meter.progress, why);
	if (!err)
		err = write_zeros(fd, st.st_size, &meter.progress, why);
	if (!err && fsync(fd))
		err = fail_errno(why);
	file->ops->close(file);
	return csv_meter_end(err, "the disk is not shared yet", why);
}

static bool is_ready(const char *path, const struct csv_ioctl_image *image)
{
	int fd = image->lease_mode == CSV_LEASE_SHARED ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	bool ready = fd >= 0 && lseek(fd, 0, SEEK_HOLE) == lseek(fd, 0, SEEK_END);

	if (fd >= 0)
		close(fd);
	return ready;
}

static enum csv_err resolve(const char *path, char real[PATH_MAX], struct csv_ioctl_image *image, struct csv_why *why)
{
	int held;
	enum csv_err err = csv_hold_path(path, &held, why);

	if (err)
		return err;
	if (!realpath(path, real))
		err = fail_errno(why);
	else if (!csv_guard_is_named(real, held))
		err = csv_fail(why, CSV_BUSY, "try again", "another program has just replaced the file");
	close(held);
	return err ? err : csv_image_ask(real, CSV_IMAGE_INFO, image, why);
}

enum csv_err csv_share(const char *path, struct csv_why *why)
{
	struct csv_ioctl_image image = { 0 };
	char real[PATH_MAX];
	enum csv_err err = resolve(path, real, &image, why);

	if (err || is_ready(real, &image))
		return err;
	err = make_exclusive(real, why);
	if (!err && !image.image)
		err = set_flag(real, CSV_IMAGE_MARK, why);
	if (!err)
		err = fill(real, why);
	return err ? err : set_flag(real, CSV_IMAGE_SHARE, why);
}

/* ---- commands ---- */

enum csv_err csv_share_check(enum csv_vhd_format format, enum csv_vhd_type type, struct csv_why *why)
{
	if (format == CSV_VHD_RAW || (format == CSV_VHD_VHD && type == CSV_VHD_FIXED))
		return CSV_OK;
	return csv_fail(why, CSV_INVAL, "use a raw disk or a fixed VHD; csvadm vhd convert makes one",
			"a %s %s cannot be shared", csv_vhd_type_name(type), csv_format_title(format));
}

static enum csv_err check_disk(struct csv_call *c, enum csv_vhd_format format)
{
	struct csv_chain chain;
	struct stat st;
	enum csv_err err;

	if (stat(c->what, &st))
		return fail_errno(&c->why);
	if (!st.st_size || st.st_size % SECTOR)
		return csv_fail(&c->why, CSV_INVAL, "give it a size that is a multiple of 512",
				"the file has %lld bytes, and a shared disk cannot grow", (long long)st.st_size);
	err = csv_chain_open(&chain, c->what, format, CSV_CHAIN_PEEK | CSV_CHAIN_ALONE, &c->why);
	if (!err)
		err = csv_share_check(chain.top.format, chain.top.type, &c->why);
	if (!err && format != CSV_VHD_RAW)
		err = csv_children_refuse(c, &chain, 0);
	return csv_chain_close(&chain, err, &c->why);
}

enum csv_err csv_cmd_vhd_share(struct csv_call *c)
{
	struct csv_ioctl_image image;
	enum csv_vhd_format format = CSV_VHD_RAW;
	const char *given = csv_value(c, "--format");
	char real[PATH_MAX];
	enum csv_err err;

	c->what = c->argv[1];
	err = resolve(c->what, real, &image, &c->why);
	if (!err)
		err = csv_format_choose(c, c->what, "--format", given, true, &format);
	if (!err)
		err = check_disk(c, format);
	if (!err)
		err = csv_share(real, &c->why);
	return err ? err : csv_describe_disk(c, c->what, format);
}

enum csv_err csv_cmd_vhd_unshare(struct csv_call *c)
{
	struct csv_ioctl_image image = { 0 };
	char real[PATH_MAX];
	enum csv_err err;

	c->what = c->argv[1];
	err = resolve(c->what, real, &image, &c->why);
	if (!err && (image.lease_mode == CSV_LEASE_SHARED || image.lease_alive))
		err = set_flag(real, CSV_IMAGE_UNSHARE, &c->why);
	return err ? err : csv_describe_file(c, c->what);
}
