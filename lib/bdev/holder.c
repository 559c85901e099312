/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Who holds a file or device?  For the reason of CSV_BUSY only: looked up after
 * the fact in /proc and /sys, best effort, and empty where it cannot be seen.
 */
#include <ctype.h>
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "lib/bdev/bdev_impl.h"
#include "lib/host/mount_table.h"

static void process_name(const char *pid, char *buf, size_t size)
{
	char path[64], comm[32] = "?";
	FILE *f;

	snprintf(path, sizeof(path), "/proc/%.16s/comm", pid);
	f = fopen(path, "re");
	if (f) {
		if (!fgets(comm, sizeof(comm), f))
			comm[0] = 0;
		fclose(f);
	}
	comm[strcspn(comm, "\n")] = 0;
	snprintf(buf, size, "process %.16s (%s)", pid, comm);
}

/* True if the open file described in `path` (proc(5), fdinfo) holds an OFD lock on the inode `id` ("MAJ:MIN:INO"). */
static bool fdinfo_has_lock(const char *path, const char *id)
{
	char line[256];
	bool found = false;
	FILE *f = fopen(path, "re");

	if (!f)
		return false;
	while (!found && fgets(line, sizeof(line), f))
		found = strncmp(line, "lock:", 5) == 0 && strstr(line, "OFDLCK") && strstr(line, id);
	fclose(f);
	return found;
}

static bool process_has_lock(const char *pid, const char *id)
{
	char path[300];
	struct dirent *d;
	bool found = false;
	DIR *dir;

	snprintf(path, sizeof(path), "/proc/%.16s/fdinfo", pid);
	dir = opendir(path);
	if (!dir)
		return false;
	while (!found && (d = readdir(dir))) {
		snprintf(path, sizeof(path), "/proc/%.16s/fdinfo/%s", pid, d->d_name);
		found = isdigit((unsigned char)d->d_name[0]) && fdinfo_has_lock(path, id);
	}
	closedir(dir);
	return found;
}

void csv_holder_of_file(int fd, char *buf, size_t size)
{
	struct dirent *d;
	struct stat st;
	char id[64];
	DIR *dir;

	buf[0] = 0;
	dir = opendir("/proc");
	if (!dir)
		return;
	if (fstat(fd, &st) == 0) {
		snprintf(id, sizeof(id), " %02x:%02x:%lu ", major(st.st_dev), minor(st.st_dev),
			 (unsigned long)st.st_ino);
		while (!buf[0] && (d = readdir(dir)))
			if (isdigit((unsigned char)d->d_name[0]) && process_has_lock(d->d_name, id))
				process_name(d->d_name, buf, size);
	}
	closedir(dir);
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
	char path[64];
	struct dirent *d;
	DIR *dir;

	snprintf(path, sizeof(path), "/sys/dev/block/%u:%u/holders", major(rdev), minor(rdev));
	dir = opendir(path);
	if (!dir)
		return;
	while (!buf[0] && (d = readdir(dir)))
		if (d->d_name[0] != '.')
			snprintf(buf, size, "the device %.60s", d->d_name);
	closedir(dir);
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
	struct dirent *p, *d;
	DIR *proc = opendir("/proc"), *dir;
	char path[300];

	if (!proc)
		return;
	while (!buf[0] && (p = readdir(proc))) {
		if (!isdigit((unsigned char)p->d_name[0]) || strtol(p->d_name, NULL, 10) == but)
			continue;
		snprintf(path, sizeof(path), "/proc/%.16s/fd", p->d_name);
		dir = opendir(path);
		while (dir && !buf[0] && (d = readdir(dir)))
			if (is_open(dirfd(dir), d->d_name, rdev, writing))
				process_name(p->d_name, buf, size);
		if (dir)
			closedir(dir);
	}
	closedir(proc);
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
