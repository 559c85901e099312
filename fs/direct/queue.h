/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A guest's virtio-blk queue as a front end of fs/image (docs/internals/DIRECT.md).  A busy one has its own loop. */
#ifndef CSV_DIRECT_QUEUE_H
#define CSV_DIRECT_QUEUE_H

#include "fs/direct/ring.h"
#include "fs/mount.h"

struct csv_handle;
struct queue;

struct queue_caller {
	struct csv_handle *handle; /* it stays open until queue_close() */
	uint32_t thread;
	uint64_t number;	   /* a crash in a guest's request counts against this one (K5) */
	/* These two outlive a crash.  The flag is false when the request arrives. */
	struct ring_record *record;
	_Atomic bool *recorded;
};

/* process: a pidfd of the caller, which has the descriptors. */
enum csv_err queue_open(struct csv_mount *m, int process, const struct csv_ioctl_queue *ask,
			const struct csv_queue_ring *ring, const struct queue_caller *caller, struct queue **q);
/*
 * Serves until the caller's `stop` (OK), a broken ring (PROTO), CSV_QUEUE_NO_WAIT (NOSPC, ROFS), spoiled memory (STALE), or
 * queue_interrupt() (INTR).  After the last it can run again.  AGAIN: it is idle, and has to run again when queue_fd() is
 * readable.
 */
enum csv_err queue_run(struct queue *q);
int queue_fd(const struct queue *q);
/* Any thread.  It ends the present run, or else the next one. */
void queue_interrupt(struct queue *q);
void queue_close(struct queue *q);

#endif
