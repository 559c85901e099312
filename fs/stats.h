/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What a mount counts for csvadm top and csvadm metrics (lib/client/stats.h).
 *
 * A request is counted once: for the disk of its handle, or among the other files.  The volume's figures are the sum,
 * and are computed when somebody asks.  Counting takes two readings of the clock and four relaxed additions.
 */
#ifndef CSV_FS_STATS_H
#define CSV_FS_STATS_H

#include <pthread.h>

#include "lib/base/clock.h"
#include "lib/base/list.h"
#include "lib/client/stats.h"

/* A closed disk keeps its counters for the next open, until this many others have been closed after it. */
#define CSV_STATS_CLOSED_MAX 1024u
/* It is reported for this long, so that a collector sees its last requests. */
#define CSV_STATS_LINGER_NS (300 * 1000000000ull)

struct csv_disk_stats;

struct csv_stats {
	uint64_t started_ns;
	struct csv_io_counters other[CSV_STATS_OPS]; /* files that are no images */
	struct csv_histogram fence, replay;
	uint64_t recovery_errors;
	pthread_mutex_t lock;         /* covers what follows, and all of a disk but its counters */
	struct csv_list open, closed; /* disks; closed: the oldest first */
	unsigned nclosed;
	struct csv_io_counters forgotten[CSV_STATS_OPS]; /* the sum of the disks that were dropped from `closed` */
};

/* The part of a handle that ties it to a disk. Zero: it belongs to none. */
struct csv_stats_user {
	struct csv_io_counters *_Atomic io; /* the disk's */
	struct csv_disk_stats *disk;
	struct csv_list link;
	uint32_t pid;
};

/* A request that is being timed. Zero: it is not. */
struct csv_io_timer {
	struct csv_io_counters *io;
	uint64_t started_ns;
	uint64_t *waiting; /* the disk's count, if csv_io_begin_wait() has raised it */
	uint64_t bytes; /* what it has transferred; its owner sets this before csv_io_end() */
};

void csv_stats_init(struct csv_stats *s);
void csv_stats_destroy(struct csv_stats *s);

/*
 * From now on the handle's requests count for this VM (as csv_vm_of() names it) and image.  Does nothing if the handle
 * has a disk already.  Without memory they count among the other files.
 */
void csv_stats_open(struct csv_stats *s, struct csv_stats_user *u, const char *vm, uint32_t pid, uint64_t ino);
/* The handle's disk goes on in another image, with the same counters. */
void csv_stats_move(struct csv_stats *s, struct csv_stats_user *u, uint64_t ino);
/* The handle has no request left. */
void csv_stats_close(struct csv_stats *s, struct csv_stats_user *u);

void csv_io_begin(struct csv_io_timer *t, struct csv_stats *s, struct csv_stats_user *u, enum csv_stats_op op);
/* The same for a request that waits for another try. */
void csv_io_begin_wait(struct csv_io_timer *t, struct csv_stats *s, struct csv_stats_user *u, enum csv_stats_op op);
/* Call it before the reply, after which the handle may go. Does nothing if the timer is not running. */
void csv_io_end(struct csv_io_timer *t, bool failed);

/*
 * Fills in the counters of *volume, which is zero, and returns the disks, which the caller frees.  Their paths are
 * looked up below `mount`.  NULL: no memory.
 */
struct csv_stats_disk *csv_stats_read(struct csv_stats *s, const char *mount, struct csv_stats_volume *volume,
				      uint32_t *ndisks);

/* For a reload.  A disk is added as closed, and each of its handles joins it under the name in its record. */
const struct csv_stats_disk *csv_stats_disk_of(const struct csv_stats_user *u);
void csv_stats_each_disk(struct csv_stats *s,
			 void (*fn)(void *arg, const struct csv_stats_disk *record, uint64_t closed_ns), void *arg);
enum csv_err csv_stats_add_disk(struct csv_stats *s, const struct csv_stats_disk *record, uint64_t closed_ns);
void csv_stats_join(struct csv_stats *s, struct csv_stats_user *u, const char *name, uint32_t pid, uint64_t ino);

#endif
