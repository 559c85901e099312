/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/mount_table.h"

#include <libmount/libmount.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct csv_mount_table {
	struct libmnt_table *mounts;
	struct libmnt_iter *position;
	struct csv_mount_entry entry;
};

/* mnt_table_parse_mtab() would also merge mount(8)'s own records, and would obey variables of the environment. */
struct csv_mount_table *csv_mount_table_read(pid_t pid)
{
	struct csv_mount_table *table = calloc(1, sizeof(*table));
	char path[32] = "/proc/self/mountinfo";

	if (!table)
		return NULL;
	if (pid)
		snprintf(path, sizeof(path), "/proc/%d/mountinfo", (int)pid);
	table->mounts = mnt_new_table_from_file(path);
	table->position = mnt_new_iter(MNT_ITER_FORWARD);
	if (table->mounts && table->position)
		return table;
	csv_mount_table_free(table);
	return NULL;
}

static bool is_csvfs(struct libmnt_fs *fs)
{
	const char *type = mnt_fs_get_fstype(fs);

	return type && !strcmp(type, CSV_MOUNT_TYPE);
}

static bool is_replaced(struct libmnt_table *mounts, struct libmnt_fs *fs)
{
	struct libmnt_fs *over;

	return is_csvfs(fs) && !mnt_table_over_fs(mounts, fs, &over) && is_csvfs(over) &&
	       mnt_fs_streq_srcpath(over, mnt_fs_get_srcpath(fs));
}

const struct csv_mount_entry *csv_mount_table_next(struct csv_mount_table *table)
{
	struct libmnt_fs *fs;
	const char *source, *dir;

	do {
		if (!table || mnt_table_next_fs(table->mounts, table->position, &fs))
			return NULL;
	} while (is_replaced(table->mounts, fs));
	source = mnt_fs_get_source(fs);
	dir = mnt_fs_get_target(fs);
	table->entry = (struct csv_mount_entry){ .source = source ? source : "",
						 .dir = dir ? dir : "",
						 .csvfs = is_csvfs(fs),
						 .device = mnt_fs_get_devno(fs),
						 .id = (unsigned)mnt_fs_get_id(fs) };
	return &table->entry;
}

unsigned csv_mount_depth(const char *dir)
{
	struct csv_mount_table *table = csv_mount_table_read(0);
	struct libmnt_fs *fs;
	unsigned depth = 0;

	while (table && !mnt_table_next_fs(table->mounts, table->position, &fs))
		depth += is_csvfs(fs) && mnt_fs_streq_target(fs, dir);
	csv_mount_table_free(table);
	return depth;
}

void csv_mount_table_free(struct csv_mount_table *table)
{
	if (!table)
		return;
	mnt_free_iter(table->position);
	mnt_unref_table(table->mounts);
	free(table);
}
