/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Locks that are requested before an operation needs them, so that it does not wait for a message. */
#ifndef CSV_LOCK_AHEAD_H
#define CSV_LOCK_AHEAD_H

#include "fs/lock/hold.h"

/*
 * Requests those of the n inode locks that this node neither has nor is waiting for, and returns at once.  They are
 * cached when they are granted, and count towards the cache's limit.  Not with fs->meta held.
 */
void csv_locks_ahead(struct csv_locks *locks, const uint64_t *inodes, unsigned n, enum csv_mode mode);
/*
 * Like csv_hold(), but only if the lock can be given now.  It never waits and sends no request, so it may be called in
 * any lock order and with fs->meta held.  After false, the operation is as it was.
 */
bool csv_hold_cached(struct csv_op *op, struct csv_res res, enum csv_mode mode);

#endif
