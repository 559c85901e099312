/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/volume/ending.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "lib/base/files.h"

#define FUSE_DEVICE makedev(10, 229)

bool csv_process_is_csvfs(const char *pid)
{
	char path[300], exe[PATH_MAX];
	ssize_t n;

	snprintf(path, sizeof(path), "/proc/%s/exe", pid);
	n = readlink(path, exe, sizeof(exe) - 1);
	if (n <= 0)
		return false;
	exe[n] = 0;
	return !strcmp(basename(exe), "csvfs") || !strcmp(basename(exe), "csvfs (deleted)");
}

bool csv_process_has_argument(const char *pid, const char *word)
{
	csv_argument_each(a, atoi(pid))
		if (!strcmp(a.text, word))
			return true;
	return false;
}

enum connection { CONNECTION_NONE, CONNECTION_OPEN, CONNECTION_ENDED };

/*
 * The kernel ends the connection when the last mount and its last user are gone. /dev/fuse then reports POLLERR, but it
 * also does so until it is mounted. Only in that case does a write fail with EPERM; otherwise the kernel rejects one
 * byte as too short. The write comes first, because the mount may happen between the two calls.
 */
static enum connection connection_of(int pidfd, int fuse_fd)
{
	struct pollfd p = { .fd = (int)syscall(SYS_pidfd_getfd, pidfd, fuse_fd, 0) };
	enum connection state = CONNECTION_OPEN;

	if (p.fd < 0)
		return state;
	if (write(p.fd, "", 1) < 0 && errno == EPERM)
		state = CONNECTION_NONE;
	else if (poll(&p, 1, 0) > 0 && p.revents & POLLERR)
		state = CONNECTION_ENDED;
	close(p.fd);
	return state;
}

static bool is_same_lun(const struct statx *a, const struct statx *b)
{
	if (S_ISBLK(a->stx_mode) && S_ISBLK(b->stx_mode))
		return a->stx_rdev_major == b->stx_rdev_major && a->stx_rdev_minor == b->stx_rdev_minor;
	return a->stx_dev_major == b->stx_dev_major && a->stx_dev_minor == b->stx_dev_minor && a->stx_ino == b->stx_ino;
}

/* What the open descriptors of a csvfs say about it. */
struct descriptors {
	bool has_lun;
	enum connection connection;
};

/* file: the LUN's status, or NULL if it has none or is of no interest. */
static struct descriptors read_descriptors(pid_t pid, int pidfd, const struct statx *file)
{
	struct descriptors d = { 0 };

	csv_dir_each(e, "/proc/%d/fd", (int)pid) {
		struct statx st;

		if (statx(e.fd, e.name, AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO, &st))
			continue;
		d.has_lun |= file && is_same_lun(file, &st);
		if (d.connection != CONNECTION_ENDED && S_ISCHR(st.stx_mode) &&
		    makedev(st.stx_rdev_major, st.stx_rdev_minor) == FUSE_DEVICE) {
			enum connection state = connection_of(pidfd, atoi(e.name));

			if (state != CONNECTION_NONE)
				d.connection = state;
		}
	}
	return d;
}

bool csv_process_has_connection(pid_t pid, int pidfd)
{
	return read_descriptors(pid, pidfd, NULL).connection == CONNECTION_OPEN;
}

static bool is_ending(const char *pid, int pidfd, const char *lun, const struct statx *file)
{
	struct descriptors d = read_descriptors(atoi(pid), pidfd, file);

	return d.connection == CONNECTION_ENDED && (d.has_lun || csv_process_has_argument(pid, lun));
}

void csv_wait_for_ending_csvfs(const char *lun, int timeout_ms)
{
	struct statx st;
	const struct statx *file = statx(AT_FDCWD, lun, 0, STATX_TYPE | STATX_INO, &st) ? NULL : &st;

	csv_dir_each(e, "/proc") {
		struct pollfd p = { .events = POLLIN };

		if (!e.pid || !csv_process_is_csvfs(e.name))
			continue;
		p.fd = (int)syscall(SYS_pidfd_open, e.pid, 0);
		if (p.fd < 0)
			continue;
		if (is_ending(e.name, p.fd, lun, file))
			poll(&p, 1, timeout_ms);
		close(p.fd);
	}
}
