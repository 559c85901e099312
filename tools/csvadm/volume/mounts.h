/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Mounts of this node, by what people call them. */
#ifndef CSV_TOOLS_MOUNTS_H
#define CSV_TOOLS_MOUNTS_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/*
 * The LUN of the mount whose volume or mount point `name` is; a mount point may be written in any way that leads there.  A
 * volume is found by name if csvlockd serves it.  run_dir NULL: CSV_RUN_DIR or /run/csvfs.  False: there is none.
 */
bool csv_mount_lun(const char *run_dir, const char *name, char *lun, size_t size);
/* The same for a mount point that is written as the kernel writes it. It does not look up the path. */
bool csv_mount_at(const char *dir, char *lun, size_t size);

#define CSV_MOUNT_DEVICE_SIZE 32
/* "MAJOR:MINOR" of what is mounted on `dir`; empty if unknown. Sends no request to csvfs. */
void csv_mount_device(const char *dir, char device[CSV_MOUNT_DEVICE_SIZE]);
/* Whether a process (0: the caller) has a csvfs mount of that device in its mount table. */
bool csv_mount_seen_by(pid_t pid, const char *device);

#endif
