/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Replaces the mount of a csvfs that has died, so that no program writes into the bare directory in between. */
#ifndef CSV_HOST_DEAD_MOUNT_H
#define CSV_HOST_DEAD_MOUNT_H

/* Detaches the dead mounts on `dir`.  The bare directory then refuses new files.  Returns a copy of one, or -1. */
int csv_dead_mount_detach(const char *dir);
/* Call this after mount(2).  If that has failed, the copy covers the directory again. */
void csv_dead_mount_settle(const char *dir, int dead, bool mounted);
/* Makes the bare directory writable again, also below a mount.  `dir` is a resolved path. */
void csv_dead_mount_unlock(const char *dir);

#endif
