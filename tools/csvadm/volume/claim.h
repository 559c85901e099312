/* SPDX-License-Identifier: GPL-2.0-or-later */
/* For commands that want a whole LUN to themselves while they change it. */
#ifndef CSV_TOOLS_CLAIM_H
#define CSV_TOOLS_CLAIM_H

#include "fs/disk/super.h"
#include "tools/csvadm/csvadm.h"

/*
 * Nobody has the LUN mounted, not even if its superblock (sb; NULL) or slots cannot be read: keys of csvfs at the target
 * tell.  A key of our own, *key, keeps mounts away from here on; 0: the device has no keys.  To be given back with
 * csv_unclaim(), after an error too.  takeover: keys that are there are preempted.  BUSY: somebody has it mounted.
 */
enum csv_err csv_claim(struct csv_call *c, struct csv_bdev *dev, const struct csv_super *sb, bool takeover, uint64_t *key);
/*
 * The same for a repair, which may find the keys of one that was cut, or of a dead lock=local mount: those of this host are
 * admitted under its lock, *lock, and preempted.  csv_unclaim_repair() gives both back, after an error too.
 */
enum csv_err csv_claim_repair(struct csv_call *c, struct csv_bdev *dev, const struct csv_super *sb, uint64_t *key, int *lock);
void csv_unclaim_repair(struct csv_bdev *dev, uint64_t key, int lock);
void csv_unclaim(struct csv_bdev *dev, uint64_t key);

/* What is done to a volume that is the command's alone; *sb is its superblock. */
typedef enum csv_err (*csv_claimed_fn)(struct csv_call *c, struct csv_bdev *dev, struct csv_super *sb);
/* Opens the LUN, claims it, calls change() and updates the spread copies. BUSY: somebody has it mounted. */
enum csv_err csv_on_claimed(struct csv_call *c, const char *lun, csv_claimed_fn change);

#endif
