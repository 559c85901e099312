/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Two mechanisms tell that a disk is in use. On a volume, a writer has the lease, and csvfs refuses to open a file for
 * writing that a named VM reads. Everywhere, QEMU holds shared locks on byte 100 + n for each permission n that it
 * uses, and on byte 200 + n for each that it denies to others (block/file-posix.c). csvadm takes the same locks, so
 * that no QEMU can start on the disk meanwhile.
 */
#include "tools/csvadm/vhd/guard.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "csv/disk.h"
#include "lib/base/clock.h"
#include "lib/base/try.h"
#include "lib/vm/image.h"
#include "tools/csvadm/vhd/hold.h"

enum { USES_READ = 100, USES_WRITE = 101, USES_RESIZE = 103, DENIES_WRITE = 201, DENIES_RESIZE = 203 };

/* csvfs learns of a close only after close(2) has returned, so a lease or lock outlasts its program by a moment. */
#define CLOSE_WAIT_NS 1000000000ull
#define RETRY_MS 20

static enum csv_err fail_errno(struct csv_why *why)
{
	return csv_fail(why, csv_err_from_errno(errno), "", "%s", strerror(errno));
}

bool csv_guard_on_volume(int fd)
{
	struct csv_ioctl_image image;

	return !csv_image_look(fd, &image, NULL);
}

static bool has_writer(const struct csv_ioctl_image *image)
{
	return image->image && image->lease_mode != CSV_LEASE_NONE && image->lease_alive;
}

/* Returns 0 or an errno. Both sides lock first and look for the other afterwards, so one of two rivals always loses. */
static int lock_like_qemu(int fd, bool write)
{
	/* csvfs takes the lease away from a handle that denies writing and does not write, so the order matters. */
	static const off_t reader[] = { USES_READ, DENIES_WRITE, DENIES_RESIZE, 0 };
	static const off_t writer[] = { USES_READ, USES_WRITE, USES_RESIZE, DENIES_WRITE, DENIES_RESIZE, 0 };
	struct flock rival = { .l_type = F_WRLCK, .l_start = USES_WRITE, .l_len = USES_RESIZE - USES_WRITE + 1 };

	for (const off_t *byte = write ? writer : reader; *byte; byte++) {
		struct flock lock = { .l_type = F_RDLCK, .l_start = *byte, .l_len = 1 };

		if (fcntl(fd, F_OFD_SETLK, &lock))
			return errno == EAGAIN || errno == EACCES ? EBUSY : errno;
	}
	if (write) {
		rival.l_start = USES_READ;
		rival.l_len = DENIES_RESIZE - USES_READ + 1;
	}
	if (fcntl(fd, F_OFD_GETLK, &rival))
		return errno;
	return rival.l_type == F_UNLCK ? 0 : EBUSY;
}

/* Opens the file that `held` refers to. Returns the descriptor, or -1 with errno. */
static int reopen(int held, int access)
{
	char name[32];

	snprintf(name, sizeof(name), "/proc/self/fd/%d", held);
	return open(name, access | O_CLOEXEC);
}

/* Each command that writes a disk takes care of its children itself. */
static int reopen_for_writing(int held)
{
	int reader = reopen(held, O_RDONLY), fd, error;

	if (reader < 0)
		return -1;
	if (csv_guard_on_volume(reader))
		ioctl(reader, CSV_IOC_CHAIN, &(uint32_t){ CSV_CHAIN_MAINTAIN });
	fd = reopen(held, O_RDWR);
	error = errno;
	close(reader);
	errno = error;
	return fd;
}

static int open_locked(int held, bool write)
{
	struct csv_ioctl_image image;
	int fd = write ? reopen_for_writing(held) : reopen(held, O_RDONLY);
	int error = fd < 0 ? errno : lock_like_qemu(fd, write);

	if (!error && !write && !csv_image_look(fd, &image, NULL) && has_writer(&image))
		error = EBUSY;
	if (!error)
		return fd;
	if (fd >= 0)
		close(fd);
	errno = error;
	return -1;
}

/* An O_PATH descriptor comes first, because opening a character device or a FIFO has effects of its own. */
static enum csv_err hold(const char *path, bool write, int *held, struct csv_why *why)
{
	struct stat st;

	if (write)
		TRY(csv_hold_path(path, held, why));
	else if ((*held = open(path, O_PATH | O_CLOEXEC)) < 0)
		return fail_errno(why);
	if (!fstat(*held, &st) && (S_ISREG(st.st_mode) || (S_ISBLK(st.st_mode) && !write)))
		return CSV_OK;
	close(*held);
	return csv_fail(why, CSV_INVAL, "give the path of a disk image", "not a regular file");
}

enum csv_err csv_guard_peek(const char *path, struct csv_vhd_file **f, struct csv_why *why)
{
	int held, fd;
	enum csv_err err = hold(path, false, &held, why);

	if (err)
		return err;
	fd = reopen(held, O_RDONLY);
	err = fd < 0 ? fail_errno(why) : csv_vhd_file_from_fd(fd, f, why);
	close(held);
	return err;
}

static enum csv_err fail_busy(const char *path, struct csv_why *why)
{
	struct csv_ioctl_image image;
	char real[PATH_MAX];

	if (realpath(path, real) && !csv_image_ask(real, CSV_IMAGE_INFO, &image, NULL) && has_writer(&image) &&
	    *image.lease_vm)
		return csv_fail(why, CSV_BUSY, "stop that first", "the disk is in use by %.63s on %.63s",
				image.lease_vm, image.lease_node);
	return csv_fail(why, CSV_BUSY, "stop that first", "the disk is in use by a VM or another program");
}

enum csv_err csv_guard_refuse_shared(int fd, struct csv_why *why)
{
	struct csv_ioctl_image image;

	if (csv_image_look(fd, &image, NULL) || image.lease_mode != CSV_LEASE_SHARED)
		return CSV_OK;
	return csv_fail(why, CSV_INVAL, "stop its VMs, and run csvadm vhd unshare first", "the disk is shared");
}

bool csv_guard_is_named(const char *path, int fd)
{
	struct stat named, opened;

	return !stat(path, &named) && !fstat(fd, &opened) && named.st_dev == opened.st_dev &&
	       named.st_ino == opened.st_ino;
}

/* csvfs itself can take a second to refuse an open, so the wait is limited by the clock. */
static int open_when_free(int held, bool write)
{
	uint64_t deadline = csv_mono_ns() + CLOSE_WAIT_NS;

	for (;;) {
		int fd = open_locked(held, write);

		if (fd >= 0 || errno != EBUSY || csv_mono_ns() > deadline)
			return fd;
		poll(NULL, 0, RETRY_MS);
	}
}

enum csv_err csv_guard_open(const char *path, bool write, struct csv_vhd_file **f, struct csv_why *why)
{
	int held, fd;
	enum csv_err err = hold(path, write, &held, why);

	if (err)
		return err;
	fd = open_when_free(held, write);
	if (fd < 0)
		err = errno == EBUSY ? fail_busy(path, why) : fail_errno(why);
	close(held);
	if (err)
		return err;
	/* `vhd compact` may have replaced the file, or `vhd merge` may have removed it, before the lock was free. */
	if (!csv_guard_is_named(path, fd))
		err = csv_fail(why, CSV_BUSY, "try again", "another program has just replaced or removed the file");
	else if (write)
		err = csv_guard_refuse_shared(fd, why);
	if (!err)
		return csv_vhd_file_from_fd(fd, f, why);
	close(fd);
	return err;
}
