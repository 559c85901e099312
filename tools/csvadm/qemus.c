/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A descriptor's fdinfo gives the number of its mount, and the process's mountinfo gives that mount's device.  Mount
 * numbers differ between namespaces, and libvirt runs each QEMU in one of its own, but the device is the same in all.
 */
#include "tools/csvadm/qemus.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "csv/limits.h"
#include "lib/mount_table.h"
#include "lib/mountfile.h"
#include "lib/number.h"
#include "lib/program.h"

struct search {
	void (*fn)(void *arg, pid_t pid, const char *name);
	void *arg;
};

static FILE *open_proc(pid_t pid, const char *name)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "/proc/%d/%s", (int)pid, name);
	return fopen(path, "re");
}

static bool mount_has_device(pid_t pid, unsigned mount, dev_t device)
{
	struct csv_mount_table *table = csv_mount_table_read(pid);
	const struct csv_mount_entry *m;
	bool found = false;

	while (!found && (m = csv_mount_table_next(table)))
		found = m->id == mount && m->device == device;
	csv_mount_table_free(table);
	return found;
}

static bool uses_device(pid_t pid, dev_t device)
{
	char path[NAME_MAX + 16];
	bool found = false;
	struct dirent *e;
	DIR *dir;

	snprintf(path, sizeof(path), "/proc/%d/fdinfo", (int)pid);
	dir = opendir(path);
	while (dir && !found && (e = readdir(dir))) {
		unsigned mount;
		FILE *f;

		snprintf(path, sizeof(path), "fdinfo/%s", e->d_name);
		f = open_proc(pid, path);
		if (!f)
			continue;
		found =
		    fscanf(f, "pos: %*s flags: %*s mnt_id: %u", &mount) == 1 && mount_has_device(pid, mount, device);
		fclose(f);
	}
	if (dir)
		closedir(dir);
	return found;
}

static void search_volume(void *arg, const struct csv_mountfile *mount)
{
	const struct search *s = arg;
	struct dirent *e;
	struct statx st;
	DIR *proc;

	/* With no fields asked for, the kernel answers without a request to csvfs. */
	if (statx(AT_FDCWD, mount->dir, AT_STATX_DONT_SYNC, 0, &st) || !(st.stx_attributes & STATX_ATTR_MOUNT_ROOT))
		return;
	proc = opendir("/proc");
	while (proc && (e = readdir(proc))) {
		char name[CSV_VMNAME_MAX + 1];
		uint64_t pid;

		if (!csv_number(e->d_name, 1, INT_MAX, &pid) || !csv_program_is_qemu((pid_t)pid) ||
		    !uses_device((pid_t)pid, makedev(st.stx_dev_major, st.stx_dev_minor)))
			continue;
		csv_program_guest_name((pid_t)pid, name);
		s->fn(s->arg, (pid_t)pid, name);
	}
	if (proc)
		closedir(proc);
}

void csv_qemus_each(const char *run_dir, void (*fn)(void *arg, pid_t pid, const char *name), void *arg)
{
	struct search s = { .fn = fn, .arg = arg };

	csv_mountfile_each(run_dir, search_volume, &s);
}
