/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/holders.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "lib/base/files.h"

dev_t csv_device_of(int at, const char *path)
{
	struct statx st;

	if (statx(at, path, AT_STATX_DONT_SYNC | AT_EMPTY_PATH | AT_NO_AUTOMOUNT, 0, &st))
		return 0;
	return makedev(st.stx_dev_major, st.stx_dev_minor);
}

bool csv_process_holds(pid_t pid, dev_t device)
{
	static const char *const links[] = { "cwd", "root", "exe" };
	char path[48];

	for (size_t i = 0; i < sizeof(links) / sizeof(links[0]); i++) {
		snprintf(path, sizeof(path), "/proc/%d/%s", (int)pid, links[i]);
		if (csv_device_of(AT_FDCWD, path) == device)
			return true;
	}
	csv_dir_each(e, "/proc/%d/fd", (int)pid)
		if (csv_device_of(e.fd, e.name) == device)
			return true;
	return false;
}

/* The permissions of a link in /proc/PID/fd are the access mode of its descriptor. */
bool csv_process_has_disk(pid_t pid, dev_t device)
{
	struct stat link;

	csv_dir_each(e, "/proc/%d/fd", (int)pid)
		if (csv_device_of(e.fd, e.name) == device && !fstatat(e.fd, e.name, &link, AT_SYMLINK_NOFOLLOW) &&
		    link.st_mode & S_IRUSR && link.st_mode & S_IWUSR)
			return true;
	return false;
}

/* MNT_EXPIRE only marks an idle mount, unless it has that mark already.  Any lookup removes the mark. */
bool csv_mount_is_busy(const char *dir)
{
	bool busy;

	if (!csv_device_of(AT_FDCWD, dir))
		return false;
	busy = umount2(dir, MNT_EXPIRE | UMOUNT_NOFOLLOW) && errno == EBUSY;
	csv_device_of(AT_FDCWD, dir);
	return busy;
}
