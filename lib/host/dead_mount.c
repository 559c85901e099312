/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A file that is created in the bare directory lies on the host's own disk, and the new mount hides it.  So the dead
 * mount stays until its replacement is ready, and the bare directory is immutable between umount(2) and mount(2).  An
 * extended attribute records that csvfs has set the flag, because the flag outlives a crash and a reboot.
 *
 * If the host's filesystem lacks the flag or attributes, the new mount is made on top of the dead one, and then moved
 * beneath it.  That needs Linux 6.5.  An older kernel leaves the directory open between two system calls.
 */
#include "lib/host/dead_mount.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/statvfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/attributes.h"
#include "lib/host/mount_table.h"

#ifndef MOVE_MOUNT_BENEATH
#define MOVE_MOUNT_BENEATH 0x200
#endif

#define STACKED_MAX 16 /* dead mounts on one directory */

static bool is_dead(const char *dir)
{
	struct statvfs st;

	return statvfs(dir, &st) && errno == ENOTCONN;
}

/* A clone of the parent's mount lacks the mounts below it.  `dir` is a resolved path. */
static int open_bare(const char *dir)
{
	const char *name = strrchr(dir, '/') + 1;
	char parent[PATH_MAX];
	int tree, bare;

	snprintf(parent, sizeof(parent), "%.*s", (int)(name - dir), dir);
	tree = open_tree(AT_FDCWD, parent, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
	if (tree < 0)
		return -1;
	bare = openat(tree, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	close(tree);
	return bare;
}

static bool set_flags(int fd, int flags)
{
	return ioctl(fd, FS_IOC_SETFLAGS, &flags) == 0;
}

/* An administrator's own flag gets no mark, so it stays.  False: the directory is not immutable. */
static bool lock_bare(const char *dir)
{
	int bare = open_bare(dir), flags;
	bool locked;

	if (bare < 0)
		return false;
	locked = !ioctl(bare, FS_IOC_GETFLAGS, &flags) &&
		 ((flags & FS_IMMUTABLE_FL) ||
		  (!fsetxattr(bare, CSV_XATTR_LOCKED, "", 0, 0) && set_flags(bare, flags | FS_IMMUTABLE_FL)));
	close(bare);
	return locked;
}

static bool detach_top(const char *dir)
{
	return umount2(dir, MNT_DETACH | UMOUNT_NOFOLLOW) == 0;
}

bool csv_dead_mount_prepare(const char *dir)
{
	unsigned stacked = 0;

	if (!is_dead(dir))
		return false;
	if (lock_bare(dir)) {
		for (unsigned i = 0; i < STACKED_MAX && is_dead(dir); i++)
			detach_top(dir);
		return false;
	}
	csv_mount_each(m, 0)
		stacked += m->csvfs && !strcmp(m->dir, dir);
	for (; stacked > 1 && is_dead(dir); stacked--)
		detach_top(dir);
	return is_dead(dir);
}

bool csv_dead_mount_remove_below(const char *dir)
{
	int fresh = open_tree(AT_FDCWD, dir, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC), error;
	bool done;

	if (fresh < 0)
		return false;
	done = detach_top(dir);
	if (done && !move_mount(fresh, "", AT_FDCWD, dir, MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_BENEATH))
		done = detach_top(dir);
	else if (done)
		done = detach_top(dir) && !move_mount(fresh, "", AT_FDCWD, dir, MOVE_MOUNT_F_EMPTY_PATH);
	error = errno;
	close(fresh);
	errno = error;
	return done;
}

void csv_dead_mount_unlock(const char *dir)
{
	int bare = open_bare(dir), flags;

	if (bare < 0)
		return;
	if (fgetxattr(bare, CSV_XATTR_LOCKED, NULL, 0) >= 0 && !ioctl(bare, FS_IOC_GETFLAGS, &flags) &&
	    set_flags(bare, flags & ~FS_IMMUTABLE_FL))
		fremovexattr(bare, CSV_XATTR_LOCKED);
	close(bare);
}
