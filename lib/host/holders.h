/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Which processes use a filesystem, by the kernel's record of their open files.  A filesystem has the same device number
 * in all mount namespaces.  Nothing here sends it a request, so it may hang or be dead.
 */
#ifndef CSV_LIB_HOLDERS_H
#define CSV_LIB_HOLDERS_H

#include <sys/types.h>

/* The device of the file at `path`, which is relative to `at` as for statx(2), or of `at` if it is empty; 0: none. */
dev_t csv_device_of(int at, const char *path);
/* Whether the process has an open file there, or its working directory, its root or its program. */
bool csv_process_holds(pid_t pid, dev_t device);
/* Whether it has a file there open for reading and writing, as QEMU has each writable disk. */
bool csv_process_has_disk(pid_t pid, dev_t device);
/* Whether umount(2) would fail with EBUSY.  That also covers loop devices, mappings and mounts below `dir`. */
bool csv_mount_is_busy(const char *dir);

#endif
