/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What a mount's device notes in shared memory about its sessions, so that a successor can end them after a crash (C4).
 * A crash can tear a field.  A torn relay is not reached, and a torn `writes_at` counts as another session.
 */
#ifndef CSV_LIB_BDEV_TRAIL_H
#define CSV_LIB_BDEV_TRAIL_H

#include "lib/bdev/guard.h"
#include "lib/shm/shm.h"

struct csv_bdev_trail {
	_Atomic bool relayed; /* a session through a relay may have writes, or a registration */
	unsigned nrelays;     /* that could take over */
	struct csv_relay relays[CSV_GUARD_RELAYS];
	/* a kernel disk only: */
	struct csv_bdev_geometry geo;
	_Atomic uint32_t paths; /* csv_survey_signature(), when no write was last in doubt */
	/* libiscsi only: */
	uint64_t isid;
	bool offers_chap, no_relays;
	_Atomic unsigned writes; /* that may be under way, in this session or a lost one */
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

/* As csv_bdev_guard.relay. */
static inline unsigned csv_bdev_trail_relay(const struct csv_bdev_trail *trail, unsigned index, struct csv_relay *relay)
{
	unsigned n = trail->nrelays < CSV_GUARD_RELAYS ? trail->nrelays : CSV_GUARD_RELAYS;

	if (n && relay) {
		*relay = trail->relays[index % n];
		relay->node[sizeof(relay->node) - 1] = relay->address[sizeof(relay->address) - 1] = 0;
	}
	return n;
}

#endif
