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

const struct csv_mount_entry *csv_mount_table_next(struct csv_mount_table *table)
{
	struct libmnt_fs *fs;
	const char *source, *dir, *type;

	if (!table || mnt_table_next_fs(table->mounts, table->position, &fs))
		return NULL;
	source = mnt_fs_get_source(fs);
	dir = mnt_fs_get_target(fs);
	type = mnt_fs_get_fstype(fs);
	table->entry = (struct csv_mount_entry){ .source = source ? source : "",
						 .dir = dir ? dir : "",
						 .csvfs = type && !strcmp(type, CSV_MOUNT_TYPE),
						 .device = mnt_fs_get_devno(fs),
						 .id = (unsigned)mnt_fs_get_id(fs) };
	return &table->entry;
}

void csv_mount_table_free(struct csv_mount_table *table)
{
	if (!table)
		return;
	mnt_free_iter(table->position);
	mnt_unref_table(table->mounts);
	free(table);
}
