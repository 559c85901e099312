/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/mounts.h"

#include <fcntl.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/mountfile.h"

struct wanted {
	const char *name;
	char *lun;
	size_t size;
	bool yes;
};

static bool take(struct wanted *w, const char *lun)
{
	w->yes = (size_t)snprintf(w->lun, w->size, "%s", lun) < w->size;
	return w->yes;
}

static void on_mount(void *arg, const struct csv_mountfile *f)
{
	struct wanted *w = arg;

	if (!w->yes && !strcmp(f->volume, w->name))
		take(w, f->lun);
}

/* The kernel knows each mount of csvfs, also those that nobody remembers; the last one at a place is on top. */
static void by_place(struct wanted *w, const char *path)
{
	FILE *mounts = setmntent("/proc/self/mounts", "r");
	struct mntent *m;

	while (mounts && (m = getmntent(mounts)))
		if (!strcmp(m->mnt_type, "fuse.csvfs") && !strcmp(m->mnt_dir, path))
			take(w, m->mnt_fsname);
	if (mounts)
		endmntent(mounts);
}

bool csv_mount_lun(const char *run_dir, const char *name, char *lun, size_t size)
{
	struct wanted w = { .name = name, .lun = lun, .size = size };
	char *path = realpath(name, NULL);

	if (path)
		by_place(&w, path);
	free(path);
	if (!w.yes)
		csv_mountfile_each(run_dir, on_mount, &w);
	return w.yes;
}

void csv_mount_device(const char *dir, char device[CSV_MOUNT_DEVICE_SIZE])
{
	struct statx st;

	*device = 0;
	if (!statx(AT_FDCWD, dir, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, 0, &st))
		snprintf(device, CSV_MOUNT_DEVICE_SIZE, "%u:%u", st.stx_dev_major, st.stx_dev_minor);
}

bool csv_mount_seen_by(const char *pid, const char *device)
{
	char path[300], number[CSV_MOUNT_DEVICE_SIZE], *line = NULL;
	bool seen = false;
	size_t size = 0;
	FILE *table;

	snprintf(path, sizeof(path), "/proc/%s/mountinfo", pid);
	table = fopen(path, "re");
	if (!table)
		return false;
	while (!seen && getline(&line, &size, table) > 0)
		seen = sscanf(line, "%*s %*s %31s", number) == 1 && !strcmp(number, device) &&
		       strstr(line, " - fuse.csvfs ");
	free(line);
	fclose(table);
	return seen;
}
