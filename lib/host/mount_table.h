/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The kernel's mount table, parsed by libmount.
 *
 * Reading it never looks up a mount point, so it works while a volume hangs.  libmount's search and match functions
 * resolve paths, which is why its table is not handed out.  Compare `dir` with strcmp().
 */
#ifndef CSV_LIB_MOUNT_TABLE_H
#define CSV_LIB_MOUNT_TABLE_H

#include <stddef.h>
#include <sys/types.h>

#define CSV_MOUNT_TYPE "fuse.csvfs"

struct csv_mount_entry {
	const char *source; /* for csvfs, the LUN. The strings are unescaped, and never NULL */
	const char *dir;
	bool csvfs;
	dev_t device; /* the same in every mount namespace, and for bind mounts */
	unsigned id;  /* mnt_id in /proc/PID/fdinfo; it differs between namespaces */
};

struct csv_mount_table;

/*
 * Reads the mounts that a process sees; pid 0 is the caller.  NULL: the process is gone, or memory is short.  The other
 * functions take NULL as an empty table.
 */
struct csv_mount_table *csv_mount_table_read(pid_t pid);
/*
 * The next entry in the kernel's order, or NULL.  Of several mounts on one directory, the last is on top.  The entry is
 * valid until the next call.  A csvfs mount directly below another one of its LUN is left out (dead_mount.h).
 */
const struct csv_mount_entry *csv_mount_table_next(struct csv_mount_table *table);
void csv_mount_table_free(struct csv_mount_table *table);
/* The number of csvfs mounts that the caller has on a directory, also those that the table leaves out. */
unsigned csv_mount_depth(const char *dir);

static inline void csv_mount_table_drop(struct csv_mount_table **table)
{
	csv_mount_table_free(*table);
	*table = NULL;
}

/* Declares `m` and walks the mounts that a process sees.  The table is freed however the loop is left. */
#define csv_mount_each(m, pid) \
	for (struct csv_mount_table *m##_table __attribute__((cleanup(csv_mount_table_drop))) = csv_mount_table_read(pid); \
	     m##_table; csv_mount_table_drop(&m##_table)) \
		for (const struct csv_mount_entry *m; (m = csv_mount_table_next(m##_table));)

#endif
