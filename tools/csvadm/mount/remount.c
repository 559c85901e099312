/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvfs checks the options, the kernel gets the flags, and only then does csvfs adopt them. So a refusal changes
 * nothing. */
#include "tools/csvadm/mount/remount.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

#include "csv/ioctl.h"

static enum csv_err failed(struct csv_call *c, const char *dir, int error)
{
	if (error == EBUSY)
		return csv_fail(&c->why, CSV_BUSY, "close them first (csvadm handle list, fuser -vm)",
				"%s has files that are open for writing, or open and removed", dir);
	if (error == ENOTTY)
		return csv_fail(&c->why, CSV_NOTSUP, "unmount the volume and mount it again with the new options",
				"%s is not served by a csvfs that can change its options", dir);
	return csv_fail(&c->why, csv_err_from_errno(error), "", "cannot remount %s: %s", dir, strerror(error));
}

static enum csv_err ask_csvfs(struct csv_call *c, const char *dir, int fd, const char *options,
			      struct csv_ioctl_remount *io)
{
	if ((size_t)snprintf(io->options, sizeof(io->options), "%s", options) >= sizeof(io->options))
		return csv_fail(&c->why, CSV_USAGE, "give fewer", "the mount options are too long");
	if (ioctl(fd, CSV_IOC_REMOUNT, io))
		return failed(c, dir, errno);
	if (!io->err)
		return CSV_OK;
	io->hint[sizeof(io->hint) - 1] = io->why[sizeof(io->why) - 1] = 0;
	return csv_fail(&c->why, io->err < CSV_ERR_COUNT ? (enum csv_err)io->err : CSV_INTERNAL, io->hint, "%s",
			io->why);
}

static enum csv_err remount_open(struct csv_call *c, const char *dir, int fd, const char *options, bool fake)
{
	struct csv_ioctl_remount io = { 0 };
	enum csv_err err = ask_csvfs(c, dir, fd, options, &io);

	if (err || fake)
		return err;
	/* Without any atime flag, the kernel would keep the old ones. noatime and strictatime override this one. */
	if (mount(NULL, dir, NULL, MS_REMOUNT | MS_RELATIME | io.flags, NULL))
		return failed(c, dir, errno);
	io.apply = 1;
	err = ask_csvfs(c, dir, fd, options, &io);
	/* As on other filesystems, a remount makes earlier writes durable. */
	return err || fsync(fd) == 0 ? err : failed(c, dir, errno);
}

enum csv_err csv_remount(struct csv_call *c, const char *dir, const char *options, bool fake)
{
	int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	enum csv_err err;

	if (fd < 0)
		return failed(c, dir, errno);
	err = remount_open(c, dir, fd, options, fake);
	close(fd);
	return err;
}
