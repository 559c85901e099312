/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/vm/badge.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define BADGE_FD 1000 /* above those that programs use, and below the usual limit */
#define PREFIX "csvfs-vm:"
#define LINK_START "/memfd:" PREFIX
#define LINK_END " (deleted)"

void csv_badge_wear(const char *vm)
{
	char name[sizeof(PREFIX) + CSV_VMNAME_MAX], other[CSV_VMNAME_MAX + 1];
	int fd;

	if (fcntl(BADGE_FD, F_GETFD) >= 0 && !csv_badge_read(getpid(), other))
		return;
	snprintf(name, sizeof(name), PREFIX "%s", vm);
	fd = memfd_create(name, MFD_ALLOW_SEALING);
	if (fd < 0)
		return;
	fcntl(fd, F_ADD_SEALS, F_SEAL_GROW | F_SEAL_SEAL);
	if (fd != BADGE_FD) {
		dup2(fd, BADGE_FD);
		close(fd);
	}
}

/* A user can give any file such a path in a mount namespace, but cannot put it on the device of memfds. */
static bool is_roots_memfd(const char *link)
{
	int fd = memfd_create("", MFD_CLOEXEC);
	struct statx badge;
	struct stat own;
	bool is = fd >= 0 && !fstat(fd, &own) && !statx(AT_FDCWD, link, AT_STATX_DONT_SYNC, STATX_UID, &badge) &&
		  makedev(badge.stx_dev_major, badge.stx_dev_minor) == own.st_dev && badge.stx_uid == 0;

	if (fd >= 0)
		close(fd);
	return is;
}

bool csv_badge_read(pid_t thread, char vm[CSV_VMNAME_MAX + 1])
{
	char link[48], text[sizeof(LINK_START LINK_END) + CSV_VMNAME_MAX];
	ssize_t length;

	snprintf(link, sizeof(link), "/proc/%d/fd/%d", (int)thread, BADGE_FD);
	length = readlink(link, text, sizeof(text)) - (ssize_t)strlen(LINK_START LINK_END);
	if (length <= 0 || length > CSV_VMNAME_MAX || memcmp(text, LINK_START, strlen(LINK_START)) != 0 ||
	    !is_roots_memfd(link))
		return false;
	snprintf(vm, CSV_VMNAME_MAX + 1, "%.*s", (int)length, text + strlen(LINK_START));
	return true;
}
