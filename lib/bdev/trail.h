/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What a mount's device notes in shared memory about its sessions, so that a successor can end them after a crash (C4).
 * A crash can tear a field.  A torn relay is not reached, and a torn `writes_at` counts as another session.
 */
#ifndef CSV_LIB_BDEV_TRAIL_H
#define CSV_LIB_BDEV_TRAIL_H

#include "lib/bdev/bdev.h"
#include "lib/shm.h"

struct csv_bdev_trail {
	_Atomic bool relayed; /* a session through a relay may have writes, or a registration */
	uint32_t isid; /* libiscsi: for the successor's direct sessions; a kernel disk: of the last relayed one, or 0 */
	/* libiscsi only: */
	char writes_at[144]; /* the session that has carried writes last */
	struct csv_relay relay;
	unsigned choice;
};

/* NULL: no memory.  Only a device that is opened with CSV_BDEV_EXCLUSIVE has one. */
static inline struct csv_bdev_trail *csv_bdev_trail_open(void)
{
	return csv_shm_map("lun", sizeof(struct csv_bdev_trail), NULL);
}

static inline void csv_bdev_trail_close(struct csv_bdev_trail *trail)
{
	csv_shm_unmap(trail, sizeof(*trail));
}

#endif
