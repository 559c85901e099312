/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Who holds a file or device?  For the reason of CSV_BUSY only: looked up after
 * the fact in /proc and /sys, best effort, and empty where it cannot be seen.
 */
#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/bdev/bdev_impl.h"
#include "lib/host/mount_table.h"

static void process_name(const char *pid, char *buf, size_t size)
{
	char comm[32];
	bool known = csv_read_line(comm, sizeof(comm), "/proc/%.16s/comm", pid);

	snprintf(buf, size, "process %.16s (%s)", pid, known ? comm : "?");
}

/* True if an open file of the process (proc(5), fdinfo) holds an OFD lock on the inode `id` ("MAJ:MIN:INO"). */
static bool process_has_lock(const char *pid, const char *id)
{
	csv_dir_each(d, "/proc/%.16s/fdinfo", pid) {
		if (!isdigit((unsigned char)d.name[0]))
			continue;
		csv_line_each(l, "/proc/%.16s/fdinfo/%s", pid, d.name)
			if (strncmp(l.text, "lock:", 5) == 0 && strstr(l.text, "OFDLCK") && strstr(l.text, id))
				return true;
	}
	return false;
}

void csv_holder_of_file(int fd, char *buf, size_t size)
{
	struct stat st;
	char id[64];

	buf[0] = 0;
	if (fstat(fd, &st))
		return;
	snprintf(id, sizeof(id), " %02x:%02x:%lu ", major(st.st_dev), minor(st.st_dev), (unsigned long)st.st_ino);
	csv_dir_each(p, "/proc")
		if (!buf[0] && p.pid && process_has_lock(p.name, id))
			process_name(p.name, buf, size);
}

static void mount_of(dev_t rdev, char *buf, size_t size)
{
	struct csv_mount_table *table = csv_mount_table_read(0);
	const struct csv_mount_entry *m;

	while (!buf[0] && (m = csv_mount_table_next(table)))
		if (m->device == rdev)
			snprintf(buf, size, "the mount on %.63s", m->dir);
	csv_mount_table_free(table);
}

/* Device mapper, md and the like show up as holders (sysfs). */
static void stacked_on(dev_t rdev, char *buf, size_t size)
{
	csv_dir_each(d, "/sys/dev/block/%u:%u/holders", major(rdev), minor(rdev))
		if (!buf[0] && d.name[0] != '.')
			snprintf(buf, size, "the device %.60s", d.name);
}

/*
 * proc(5): the mode of the link in /proc/PID/fd tells how it was opened.  The file's filesystem must not be asked,
 * because it may be the mount that the caller is about to serve again.
 */
static bool is_open(int dir, const char *fd, dev_t rdev, bool writing)
{
	struct statx file;
	struct stat st;

	if (statx(dir, fd, AT_STATX_DONT_SYNC, STATX_TYPE, &file) || !S_ISBLK(file.stx_mode) ||
	    makedev(file.stx_rdev_major, file.stx_rdev_minor) != rdev)
		return false;
	return !writing || (!fstatat(dir, fd, &st, AT_SYMLINK_NOFOLLOW) && st.st_mode & S_IWUSR);
}

/* An O_EXCL opener leaves no mark; any other process with the device open is named as what it is. */
static void opener_of(dev_t rdev, bool writing, long but, char *buf, size_t size)
{
	csv_dir_each(p, "/proc") {
		if (buf[0] || !p.pid || p.pid == but)
			continue;
		csv_dir_each(d, "/proc/%s/fd", p.name)
			if (!buf[0] && is_open(d.fd, d.name, rdev, writing))
				process_name(p.name, buf, size);
	}
}

void csv_holder_of_device(const char *path, char *buf, size_t size)
{
	struct stat st;

	buf[0] = 0;
	if (stat(path, &st))
		return;
	mount_of(st.st_rdev, buf, size);
	if (!buf[0])
		stacked_on(st.st_rdev, buf, size);
	if (!buf[0])
		opener_of(st.st_rdev, false, 0, buf, size);
}

void csv_writer_of_device(const char *path, char *buf, size_t size)
{
	struct stat st;

	buf[0] = 0;
	if (!stat(path, &st))
		opener_of(st.st_rdev, true, getpid(), buf, size);
}
