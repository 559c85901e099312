/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Names of open files: FUSE tells csvfs inode numbers only, but the process that has one open has its path in /proc.
 * Nothing here touches the mount itself (L5): fdinfo has the inode number, and the link of a descriptor is the kernel's
 * memory.
 */
#include "lib/vm/openpath.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/vm/view_name.h"

static bool has_inode(uint32_t pid, const char *fd, uint64_t ino)
{
	unsigned long long found;

	csv_line_each(l, "/proc/%u/fdinfo/%.200s", pid, fd)
		if (sscanf(l.text, "ino:\t%llu", &found) == 1)
			return found == ino;
	return false;
}

/*
 * A checkpoint changes the inode number of a view, and the kernel may keep the old one.  The node id stays.  FUSE puts
 * it into the first two words of a file handle, without asking csvfs.
 */
static bool has_node(uint32_t pid, const char *fd, uint64_t node)
{
	union {
		struct file_handle head;
		char room[sizeof(struct file_handle) + MAX_HANDLE_SZ];
	} handle = { .head.handle_bytes = MAX_HANDLE_SZ };
	char link[64 + 256];
	uint32_t words[2];
	int mount_id;

	snprintf(link, sizeof(link), "/proc/%u/fd/%.200s", pid, fd);
	if (name_to_handle_at(AT_FDCWD, link, &handle.head, &mount_id, AT_SYMLINK_FOLLOW))
		return false;
	memcpy(words, handle.head.f_handle, sizeof(words));
	return ((uint64_t)words[0] << 32 | words[1]) == node;
}

static bool path_of(uint32_t pid, const char *fd, const char *mount, char *path, size_t size)
{
	char link[64 + 256], target[4096];
	size_t len = strlen(mount);
	ssize_t n;

	snprintf(link, sizeof(link), "/proc/%u/fd/%.200s", pid, fd);
	n = readlink(link, target, sizeof(target) - 1);
	if (n <= 0)
		return false;
	target[n] = 0;
	if (strncmp(target, mount, len) || target[len] != '/')
		return false;
	return snprintf(path, size, "%s", target + len + 1) < (int)size;
}

void csv_open_path(uint32_t pid, uint64_t ino, uint64_t view_node, const char *mount, char *path, size_t size)
{
	path[0] = 0;
	csv_dir_each(e, "/proc/%u/fdinfo", pid) {
		if (e.name[0] != '.' && path_of(pid, e.name, mount, path, size) &&
		    (view_node ? has_node(pid, e.name, view_node) : has_inode(pid, e.name, ino)))
			break;
		path[0] = 0;
	}
	if (view_node && csv_view_stem(path))
		path[csv_view_stem(path)] = 0;
}
