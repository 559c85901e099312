/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A file that is created in the bare directory lies on the host's own disk, and the new mount hides it.  So the dead
 * mount stays until its replacement is ready.  Linux 6.1 cannot swap two mounts in one step, so the bare directory is
 * immutable between the two calls, if its filesystem has that flag.
 */
#include "fs/fuse/dead_mount.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/statvfs.h>
#include <unistd.h>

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

/* Returns whether the flag has changed. */
static bool set_immutable(int fd, bool on)
{
	int flags;

	if (ioctl(fd, FS_IOC_GETFLAGS, &flags) || (bool)(flags & FS_IMMUTABLE_FL) == on)
		return false;
	flags ^= FS_IMMUTABLE_FL;
	return ioctl(fd, FS_IOC_SETFLAGS, &flags) == 0;
}

int csv_dead_mount_detach(const char *dir)
{
	int bare;

	if (!is_dead(dir))
		return -1;
	bare = open_bare(dir);
	if (bare >= 0 && !set_immutable(bare, true)) { /* An administrator's own flag stays. */
		close(bare);
		bare = -1;
	}
	for (unsigned i = 0; i < STACKED_MAX && is_dead(dir); i++)
		umount2(dir, MNT_DETACH | UMOUNT_NOFOLLOW);
	return bare;
}

void csv_dead_mount_replaced(int bare)
{
	if (bare < 0)
		return;
	set_immutable(bare, false);
	close(bare);
}
