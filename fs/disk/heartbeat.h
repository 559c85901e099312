/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Heartbeat blocks (L3, L13).  Each has one writer, and a block that is not valid says nothing. */
#ifndef CSV_DISK_HEARTBEAT_H
#define CSV_DISK_HEARTBEAT_H

#include "csv/err.h"
#include "lib/lock/filter.h"

struct csv_bdev;
struct csv_super;

struct csv_beat {
	uint32_t incarnation;	       /* of the writer; 0: the block is not valid */
	uint64_t count;		       /* grows with each write */
	uint64_t view;		       /* the writer's, if that has quorum; else 0 */
	uint64_t heard[CSV_SLOTS_MAX]; /* each slot's `view`, read before the filter was made; all 0: there is none */
	uint64_t wanted[CSV_BEAT_WANTED]; /* inodes for whose locks the writer waits; 0 ends the list */
	struct csv_filter filter;
	bool restarting; /* the writer's successor waits for the writes of the crashed process */
};

/* Reads those of the first `slots` slots in one request. */
enum csv_err csv_beats_read(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slots, struct csv_beat *beats);
/* It need not be durable, so it is not flushed. */
enum csv_err csv_beat_write(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, const struct csv_beat *beat);

#endif
