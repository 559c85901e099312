/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A file that is created in the bare directory lies on the host's own disk, and the new mount hides it.  So the dead
 * mount stays until its replacement is ready, and the bare directory is immutable between umount(2) and mount(2).  An
 * extended attribute records that csvfs has set the flag, because the flag outlives a crash and a reboot.
 *
 * If the host's filesystem lacks the flag or attributes, one dead mount stays below the new one until that ends.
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

static void detach_dead(const char *dir, unsigned keep)
{
	for (unsigned n = csv_mount_depth(dir); n > keep && is_dead(dir); n--)
		umount2(dir, MNT_DETACH | UMOUNT_NOFOLLOW);
}

bool csv_dead_mount_prepare(const char *dir)
{
	bool stays = is_dead(dir) && !lock_bare(dir);

	detach_dead(dir, stays);
	return stays;
}

void csv_dead_mount_remove(const char *dir)
{
	detach_dead(dir, 0);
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
