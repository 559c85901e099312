/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Replaces the mount of a csvfs that has died, so that no program writes into the bare directory in between. */
#ifndef CSV_FUSE_DEAD_MOUNT_H
#define CSV_FUSE_DEAD_MOUNT_H

/* Detaches the dead mounts on `dir`, if it has any.  Returns a descriptor for csv_dead_mount_replaced(), or -1. */
int csv_dead_mount_detach(const char *dir);
/* Call this after the new mount, whether that has succeeded or not. */
void csv_dead_mount_replaced(int bare);

#endif
