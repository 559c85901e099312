/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A LUN that the array exports write-protected, such as a snapshot.  It cannot get a UUID of its own, so its mount
 * claims nothing that the original needs: it uses lock=local, and takes neither a key nor the host's lock on the UUID.
 */
#ifndef CSV_CTL_PROTECTED_H
#define CSV_CTL_PROTECTED_H

#include "fs/mount.h"

/* Asks the target.  False for a device that speaks no SCSI, or does not answer. */
bool csv_lun_is_protected(struct csv_bdev *dev);
/* BUSY if the LUN has a mount's key.  It is then the original, which this host may only read, and it changes. */
enum csv_err csv_protected_refuse_keys(struct csv_mount *m, struct csv_why *why);

#endif
