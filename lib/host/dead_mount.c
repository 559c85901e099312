/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A file that is created in the bare directory lies on the host's own disk, and the new mount hides it.  So the dead
 * mount stays until its replacement is ready, and returns if that fails.  Linux 6.1 cannot swap two mounts in one step,
 * so the bare directory is immutable in between, if its filesystem has that flag.  An extended attribute records that
 * csvfs has set the flag, because the flag outlives a crash and a reboot.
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

/* An administrator's own flag gets no mark, so it stays. */
static void lock_bare(const char *dir)
{
	int bare = open_bare(dir), flags;

	if (bare < 0)
		return;
	if (!ioctl(bare, FS_IOC_GETFLAGS, &flags) && !(flags & FS_IMMUTABLE_FL) &&
	    !fsetxattr(bare, CSV_XATTR_LOCKED, "", 0, 0))
		set_flags(bare, flags | FS_IMMUTABLE_FL);
	close(bare);
}

int csv_dead_mount_detach(const char *dir)
{
	int dead;

	if (!is_dead(dir))
		return -1;
	dead = open_tree(AT_FDCWD, dir, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
	lock_bare(dir);
	for (unsigned i = 0; i < STACKED_MAX && is_dead(dir); i++)
		umount2(dir, MNT_DETACH | UMOUNT_NOFOLLOW);
	return dead;
}

void csv_dead_mount_settle(const char *dir, int dead, bool mounted)
{
	if (mounted || (dead >= 0 && !move_mount(dead, "", AT_FDCWD, dir, MOVE_MOUNT_F_EMPTY_PATH)))
		csv_dead_mount_unlock(dir);
	if (dead >= 0)
		close(dead);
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
