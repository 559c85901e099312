/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Inside of volume.c, freeze.c and change.c. */
#ifndef CSV_CTL_VOLOPS_H
#define CSV_CTL_VOLOPS_H

#include "fs/ctl/volume.h"
#include "fs/lock/run.h"

/* EX on volume.0, this node's operations excluded: as long as it is held nobody writes to the LUN but us. */
struct csv_sole {
	struct csv_run run;
};

/* A freeze. Of the thread alone, but for `broken`. */
struct csv_freeze {
	bool frozen;
	struct csv_sole sole; /* held while frozen */
	int64_t since_sec;
	uint64_t began_ns, until_ns; /* monotonic */
	uint64_t bytes_written;	     /* of the device when it began */
	char ended[200]; /* why it ended without a thaw, which nobody has been told yet; empty: it did not */
};

struct csv_volops {
	struct csv_mount *m;
	pthread_t thread;
	pthread_mutex_t lock; /* covers what follows */
	pthread_cond_t wake;
	struct csv_list asks;
	struct csv_volume_ask spread; /* of csv_volops_spread() */
	bool stop, joined;
	char broken[160]; /* not empty: the freeze is over */
	struct csv_freeze freeze;
	_Atomic bool *unthawed; /* in shared memory: a freeze has begun, and nobody has been told of its end */
};

/*
 * The volume for ourselves, everything durable, in CSV_QUIESCE_MS: until csv_sole_give().  In the thread of volops.
 * TIMEOUT: some node has not stopped, all go on.
 */
enum csv_err csv_sole_take(struct csv_mount *m, struct csv_sole *s, struct csv_why *why);
void csv_sole_give(struct csv_mount *m, struct csv_sole *s);
/*
 * While it is held: the superblock that is on the LUN counts, whatever this node believes to have written.  A write that
 * was answered with an error may be there, and others may go by it already.
 */
enum csv_err csv_sole_look(struct csv_mount *m);

/* freeze.c; in the thread, without the lock. */
enum csv_err csv_freeze_begin(struct csv_volops *v, struct csv_ioctl_volume *io, struct csv_why *why);
enum csv_err csv_freeze_thaw(struct csv_volops *v, struct csv_volume_ask *ask, struct csv_why *why);
/* change.c; the same. What the superblock says becomes another thing, for all nodes. */
enum csv_err csv_change_size(struct csv_volops *v, struct csv_volume_ask *ask, struct csv_why *why);
enum csv_err csv_change_name(struct csv_volops *v, struct csv_ioctl_volume *io, struct csv_why *why);
enum csv_err csv_change_features(struct csv_volops *v, struct csv_ioctl_volume *io, struct csv_why *why);
enum csv_err csv_change_slots(struct csv_volops *v, struct csv_ioctl_volume *io, struct csv_why *why);
/* freeze.c: it ends without having been asked to; why is told to who thaws. */
void csv_freeze_end(struct csv_volops *v, const char *why);

#endif
