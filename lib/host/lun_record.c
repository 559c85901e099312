/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/lun_record.h"

#include <limits.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/try.h"
#include "lib/host/mount_table.h"
#include "lib/host/statedir.h"

bool csv_lun_same(const char *a, const char *b)
{
	struct stat x, y;

	if (!strcmp(a, b))
		return true;
	if (stat(a, &x) || stat(b, &y))
		return false;
	return S_ISBLK(x.st_mode) ? S_ISBLK(y.st_mode) && x.st_rdev == y.st_rdev
				  : x.st_dev == y.st_dev && x.st_ino == y.st_ino;
}

/* Only the parent is resolved, because the caller may be the csvfs that would have to answer for the directory. */
static bool is_directory(char *listed, const char *dir)
{
	char parent[PATH_MAX], *slash;

	for (size_t n = strlen(listed); n > 1 && listed[n - 1] == '/'; n--)
		listed[n - 1] = 0;
	if (!strcmp(listed, dir))
		return true;
	slash = strrchr(listed, '/');
	if (!slash || !strrchr(dir, '/') || strcmp(slash, strrchr(dir, '/')) != 0)
		return false;
	*slash = 0;
	return realpath(listed, parent) && strlen(parent) == (size_t)(strrchr(dir, '/') - dir) &&
	       !strncmp(parent, dir, strlen(parent));
}

bool csv_lun_record_find_line(const char *dir, struct csv_mountfile *f)
{
	FILE *fstab = setmntent("/etc/fstab", "re");
	char line[3 * PATH_MAX];
	bool found = false;
	struct mntent e;

	memset(f, 0, sizeof(*f));
	while (fstab && !found && getmntent_r(fstab, &e, line, sizeof(line)))
		found = (!strcmp(e.mnt_type, "csvfs") || !strcmp(e.mnt_type, CSV_MOUNT_TYPE)) &&
			is_directory(e.mnt_dir, dir);
	if (found) {
		snprintf(f->lun, sizeof(f->lun), "%s", e.mnt_fsname);
		snprintf(f->dir, sizeof(f->dir), "%s", dir);
	}
	if (fstab)
		endmntent(fstab);
	return found;
}

bool csv_lun_record_read(struct csv_mountfile *f)
{
	char state[CSV_STATE_PATH_MAX];
	struct csv_mountfile stored;

	if (csv_mountfile_read(csv_state_path("", state), f->dir, &stored))
		return false;
	*f = stored;
	return true;
}

enum csv_err csv_lun_record_write(struct csv_mountfile *f)
{
	char state[CSV_STATE_PATH_MAX];

	f->pid = getpid(); /* a mount file needs one */
	mkdir(csv_state_path("", state), 0755);
	TRY(csv_mountfile_write(state, f));
	return csv_sync_dir(state) && csv_sync_dir(csv_state_path("mounts", state)) ? CSV_OK : CSV_IO;
}

void csv_lun_record_remove(const char *dir)
{
	char state[CSV_STATE_PATH_MAX];

	csv_mountfile_remove(csv_state_path("", state), dir);
}

static void remove_if_of(void *lun, const struct csv_mountfile *f)
{
	if (csv_lun_same(f->lun, lun))
		csv_lun_record_remove(f->dir);
}

void csv_lun_record_forget(const char *lun)
{
	char state[CSV_STATE_PATH_MAX], name[PATH_MAX];

	snprintf(name, sizeof(name), "%s", lun);
	csv_mountfile_each(csv_state_path("", state), remove_if_of, name);
}
