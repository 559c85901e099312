/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * UNMAP: what is free goes back to the LUN.
 *
 * A discard is a write like any other: it may be late, and what it meets is gone.  So blocks that are being discarded
 * are not free yet: they stay in the allocator's pending list until the LUN has answered, and their group's lock is not
 * given away before (J2).
 */
#ifndef CSV_META_DISCARD_H
#define CSV_META_DISCARD_H

#include "fs/fs.h"
#include "lib/base/list.h"

/* Shorter runs are left for csv_trim_start(), which meets them when their neighbours are free, too: 64 KiB. */
#define CSV_DISCARD_MIN 16u

/* From now on, freed space is discarded in pieces with rests between them, so that the LUN has time for other I/O. */
enum csv_err csv_discard_pace(struct csv_fs *fs);
/* Blocks until nothing of the group is being discarded; the caller has seen to it that nothing new begins. */
void csv_discard_wait_ag(struct csv_fs *fs, uint32_t ag);
/* Blocks until all discards that have begun are answered, or dropped if there is a backlog. No thread of the device's. */
void csv_discard_settle(struct csv_fs *fs);
/* For the end: blocks until all is done, at most CSV_DISCARD_END_MS; then only until nothing is under way. */
#define CSV_DISCARD_END_MS 3000u
void csv_discard_end(struct csv_fs *fs);

/* fn runs, in any thread, once all discards are answered that had begun before the call; at once if there are none. */
struct csv_discard_wait {
	struct csv_list link;
	uint64_t upto;
	void (*fn)(struct csv_discard_wait *w);
};
void csv_discard_wait_async(struct csv_fs *fs, struct csv_discard_wait *w);

/*
 * Discards free runs of a group of at least `min` blocks in [from, to), counted in blocks from the group's start; not
 * more than some at once: *next is where to go on, 0 behind the last, and written before anything is under way.  The group is held EX until done() has run, which is in
 * any thread and gets the number of blocks discarded.
 * OK: done() will run, or has; NOTSUP: the LUN takes no discards; IO, DAMAGED, ...: nothing is under way.
 */
struct csv_trim {
	void (*done)(struct csv_trim *t, uint64_t blocks);
};
enum csv_err csv_trim_start(struct csv_fs *fs, struct csv_trim *t, uint32_t ag, uint64_t from, uint64_t to,
			    uint64_t min, uint64_t *next);

#endif
