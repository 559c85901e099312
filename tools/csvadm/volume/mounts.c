/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/volume/mounts.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "lib/host/mount_table.h"
#include "lib/host/mountfile.h"

struct wanted {
	const char *name;
	char *lun;
	size_t size;
	bool yes;
};

static void on_mount(void *arg, const struct csv_mountfile *f)
{
	struct wanted *w = arg;

	if (!w->yes && !strcmp(f->volume, w->name))
		w->yes = (size_t)snprintf(w->lun, w->size, "%s", f->lun) < w->size;
}

/* The kernel knows each mount of csvfs, also those that nobody remembers; the last one at a place is on top. */
bool csv_mount_at(const char *dir, char *lun, size_t size)
{
	bool found = false;

	csv_mount_each(m, 0)
		if (m->csvfs && !strcmp(m->dir, dir))
			found = (size_t)snprintf(lun, size, "%s", m->source) < size;
	return found;
}

bool csv_mount_lun(const char *run_dir, const char *name, char *lun, size_t size)
{
	struct wanted w = { .name = name, .lun = lun, .size = size };
	char *path = realpath(name, NULL);

	w.yes = path && csv_mount_at(path, lun, size);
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

bool csv_mount_seen_by(pid_t pid, const char *device)
{
	char number[CSV_MOUNT_DEVICE_SIZE];

	csv_mount_each(m, pid) {
		snprintf(number, sizeof(number), "%u:%u", major(m->device), minor(m->device));
		if (m->csvfs && !strcmp(number, device))
			return true;
	}
	return false;
}
