/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * volume.0, which stands before all that an operation may hold: PR as long as this node may write to the LUN, EX for
 * who needs the volume to himself (a snapshot of the array, another size).  LOCKING.md, "The whole volume".
 */
#ifndef CSV_LOCK_VOLUME_H
#define CSV_LOCK_VOLUME_H

#include "fs/lock/hold.h"

#define CSV_VOLUME_RES csv_res(CSV_RES_VOLUME, 0)

/*
 * For every operation that changes anything on the LUN, on each run, before it does: as csv_hold(PR).  With OK the
 * journal takes operations again and the superblock in memory is the present one.
 */
enum csv_err csv_volume_hold(struct csv_op *op);
/*
 * The same beyond an operation, for a thread that may wait, and not a worker: nobody gets the volume for himself until
 * csv_volume_unpin().  Counted.  WITHDRAWN, FENCED, IO, NOMEM: it is not pinned.  TIMEOUT: nor is it, at until_ns of
 * CLOCK_MONOTONIC; UINT64_MAX: it waits as long as it takes.
 */
enum csv_err csv_volume_pin(struct csv_locks *locks, uint64_t until_ns);
void csv_volume_unpin(struct csv_locks *locks);
/* Whether somebody on this or another node waits for the lock, which may be pinned here. */
bool csv_volume_is_wanted(struct csv_locks *locks);

#endif
