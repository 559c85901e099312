/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/ending.h"

#include <ctype.h>
#include <dirent.h>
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
	char path[300], *arg = NULL;
	bool found = false;
	size_t size = 0;
	FILE *f;

	snprintf(path, sizeof(path), "/proc/%s/cmdline", pid);
	f = fopen(path, "re");
	while (f && !found && getdelim(&arg, &size, 0, f) > 0)
		found = !strcmp(arg, word);
	if (f)
		fclose(f);
	free(arg);
	return found;
}

/* The kernel ends the connection when the last mount and its last user are gone. /dev/fuse then reports POLLERR. */
static bool connection_has_ended(int pidfd, int fuse_fd)
{
	struct pollfd p = { .fd = (int)syscall(SYS_pidfd_getfd, pidfd, fuse_fd, 0) };
	bool ended = p.fd >= 0 && poll(&p, 1, 0) > 0 && p.revents & POLLERR;

	if (p.fd >= 0)
		close(p.fd);
	return ended;
}

static bool is_same_lun(const struct statx *a, const struct statx *b)
{
	if (S_ISBLK(a->stx_mode) && S_ISBLK(b->stx_mode))
		return a->stx_rdev_major == b->stx_rdev_major && a->stx_rdev_minor == b->stx_rdev_minor;
	return a->stx_dev_major == b->stx_dev_major && a->stx_dev_minor == b->stx_dev_minor && a->stx_ino == b->stx_ino;
}

/* What the open descriptors of a csvfs say about it. */
struct descriptors {
	bool has_lun, has_fuse, connection_ended;
};

/* file: the LUN's status, or NULL if it has none or is of no interest. */
static struct descriptors read_descriptors(pid_t pid, int pidfd, const struct statx *file)
{
	struct descriptors d = { 0 };
	struct dirent *e;
	char path[32];
	DIR *fds;

	snprintf(path, sizeof(path), "/proc/%d/fd", (int)pid);
	fds = opendir(path);
	while (fds && (e = readdir(fds))) {
		struct statx st;

		if (statx(dirfd(fds), e->d_name, AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO, &st))
			continue;
		d.has_lun |= file && is_same_lun(file, &st);
		if (!d.connection_ended && S_ISCHR(st.stx_mode) &&
		    makedev(st.stx_rdev_major, st.stx_rdev_minor) == FUSE_DEVICE) {
			d.has_fuse = true;
			d.connection_ended = connection_has_ended(pidfd, atoi(e->d_name));
		}
	}
	if (fds)
		closedir(fds);
	return d;
}

bool csv_process_has_connection(pid_t pid, int pidfd)
{
	struct descriptors d = read_descriptors(pid, pidfd, NULL);

	return d.has_fuse && !d.connection_ended;
}

static bool is_ending(const char *pid, int pidfd, const char *lun, const struct statx *file)
{
	struct descriptors d = read_descriptors(atoi(pid), pidfd, file);

	return d.connection_ended && (d.has_lun || csv_process_has_argument(pid, lun));
}

void csv_wait_for_ending_csvfs(const char *lun, int timeout_ms)
{
	struct statx st;
	const struct statx *file = statx(AT_FDCWD, lun, 0, STATX_TYPE | STATX_INO, &st) ? NULL : &st;
	DIR *proc = opendir("/proc");
	struct dirent *e;

	while (proc && (e = readdir(proc))) {
		struct pollfd p = { .events = POLLIN };

		if (!isdigit((unsigned char)*e->d_name) || !csv_process_is_csvfs(e->d_name))
			continue;
		p.fd = (int)syscall(SYS_pidfd_open, atoi(e->d_name), 0);
		if (p.fd < 0)
			continue;
		if (is_ending(e->d_name, p.fd, lun, file))
			poll(&p, 1, timeout_ms);
		close(p.fd);
	}
	if (proc)
		closedir(proc);
}
