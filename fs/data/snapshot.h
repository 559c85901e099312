/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Copying the map of a file as it was at one instant, while the file is being written (S4).
 *
 * The map is divided into units.  A change waits until its units have been copied, and the copier takes those first.  So
 * a guest waits for a few extents, and not for all of them.  Reads never wait.
 *
 *	new -> the caller waits for the changes in flight -> start -> (next, copy, done)... -> free
 */
#ifndef CSV_DATA_SNAPSHOT_H
#define CSV_DATA_SNAPSHOT_H

#include "fs/data/io.h"

struct csv_snapshot;

/* From now on no change of the file is admitted.  The file has no other snapshot.  NULL: no memory. */
struct csv_snapshot *csv_snapshot_new(struct csv_file *f);
/* No change is in flight, and the file has `size` bytes.  NOMEM. */
enum csv_err csv_snapshot_start(struct csv_snapshot *s, uint64_t size);
/* The blocks to copy next.  False: all have been copied. */
bool csv_snapshot_next(struct csv_snapshot *s, uint64_t *first, uint64_t *count);
/* Of those, all before the block `end` have been copied. */
void csv_snapshot_done(struct csv_snapshot *s, uint64_t first, uint64_t end);
bool csv_snapshot_is_awaited(struct csv_snapshot *s);
/* Admits all changes again.  Returns the longest time for which one has waited, in nanoseconds.  NULL is allowed. */
uint64_t csv_snapshot_free(struct csv_snapshot *s);

/* Whether these bytes may change.  The caller holds their span, so that the copier can wait for it. */
bool csv_snapshot_admits(struct csv_file *f, uint64_t off, uint64_t len);

struct csv_snapshot_wait {
	struct csv_list link;
	uint64_t off, len, since_ns;
	void (*admitted)(struct csv_snapshot_wait *w); /* in any thread, perhaps at once; it must not block */
};
/* The waiter holds no cluster lock, because the copier may need it. */
void csv_snapshot_wait(struct csv_file *f, struct csv_snapshot_wait *w);

#endif
