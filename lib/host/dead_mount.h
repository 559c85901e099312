/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Replaces the mount of a csvfs that has died, so that no program writes into the bare directory in between. */
#ifndef CSV_HOST_DEAD_MOUNT_H
#define CSV_HOST_DEAD_MOUNT_H

/*
 * Makes the bare directory refuse new files, and detaches the dead mounts on `dir`.  True: the directory cannot be
 * locked, so one dead mount stays.  Mount on top of it, and call csv_dead_mount_remove() after the unmount.
 */
bool csv_dead_mount_prepare(const char *dir);
void csv_dead_mount_remove(const char *dir);
/* Makes the bare directory writable again, also below a mount.  `dir` is a resolved path. */
void csv_dead_mount_unlock(const char *dir);

#endif
