/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the host records about a mount, for csvlockd and for later mounts. */
#ifndef CSV_CTL_REMEMBER_H
#define CSV_CTL_REMEMBER_H

#include "fs/mount.h"

/* So that csvlockd mounts it again if this process dies: once the kernel has the mount, until it is gone. */
void csv_mount_remember(struct csv_mount *m);
/* Updates the file, unless somebody has given the mount up. */
void csv_mount_refresh(struct csv_mount *m);
/* The same for a successor that has no mount yet, if the file names it as the keeper. */
void csv_mount_succeed(const struct csv_mount_opts *opts, const struct csv_keeper_ops *keeper);
/* J9: keeps csvlockd from mounting the volume again when this process has ended. */
void csv_mount_note_rollback(const struct csv_mount *m);
/* False: the mount has no file, or a later mount has replaced it. */
bool csv_mount_read_file(const struct csv_mount *m, struct csv_mountfile *f);
/* Notes that this process is about to exit so that the volume is mounted again.  False as above. */
bool csv_mount_note_mend(struct csv_mount *m, unsigned mends);
void csv_mount_forget(struct csv_mount *m);
/* The directory has the file of an earlier mount, which no process serves. */
bool csv_mount_is_down(const struct csv_mount *m);

/* ctl/same_lun.c.  FOREIGN: the directory's line in /etc/fstab, or the mount that this one replaces, had another LUN. */
enum csv_err csv_mount_check_lun(const struct csv_mount *m, struct csv_why *why);
/* Stores what later mounts need for that check, and the initiator name. */
void csv_mount_record_lun(const struct csv_mount *m);

#endif
