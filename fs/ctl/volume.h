/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What is done to a volume as a whole while nodes have it mounted: quiesce.c (what giving way means for a node),
 * volume.c (the thread that does what administrators ask for), freeze.c.
 */
#ifndef CSV_CTL_VOLUME_H
#define CSV_CTL_VOLUME_H

#include "csv/ioctl.h"
#include "fs/mount.h"

/* How long a node waits for the others to stop writing, ms. */
#define CSV_QUIESCE_MS 30000u

/* ---- quiesce.c ---- */
/* All that this node has in memory is on the LUN, durably, and no transaction begins until csv_journal_resume(). Waits.
 */
enum csv_err csv_mount_quiesce(struct csv_mount *m);
/* csv_locks_quiesce_fn; arg: struct csv_mount. */
enum csv_err csv_mount_give_volume(void *arg);
/* Takes volume.0 (PR) as soon as it can be had, and learns what has changed; returns at once. */
enum csv_err csv_mount_refill(struct csv_mount *m);
/* Waits until none of these is under way: nothing lets the volume go any more (csv_volume_pin), or it is out. */
void csv_mount_refilled(struct csv_mount *m);

/* ---- spread.c ---- */
/* Updates stale spread copies of the superblock, unless the mount is read-only.  It waits, and only logs a failure. */
void csv_mount_spread(struct csv_mount *m);

/* ---- volume.c ---- */

/* What a request leaves for a successor that serves it again (C2).  It is zero at first. */
struct csv_volume_note {
	uint64_t old_size;	   /* GROW: when it began */
	uint64_t since, frozen_ms; /* THAW: its answer */
	_Atomic enum { CSV_THAW_NOT_YET, CSV_THAW_INTACT, CSV_THAW_BROKEN } thaw;
};

/* What an administrator asks for; answered by done(), once, in whatever thread. */
struct csv_volume_ask {
	struct csv_list link;
	struct csv_ioctl_volume io; /* in and out */
	bool repeated;              /* a process that has crashed may have done it */
	struct csv_volume_note *note; /* in shared memory */
	void (*done)(struct csv_volume_ask *ask);
};

struct csv_volops;
enum csv_err csv_volops_new(struct csv_mount *m, struct csv_volops **v);
/* The mount ends: a freeze of ours too; what is asked for from now on is refused. Any number of times. */
void csv_volops_stop(struct csv_volops *v);
void csv_volops_free(struct csv_volops *v);
void csv_volops_ask(struct csv_volops *v, struct csv_volume_ask *ask);
/* Has the thread run csv_mount_spread().  That counts in m->ops, as a request does. */
void csv_volops_spread(struct csv_volops *v);
#define CSV_UNMOUNTED "it is unmounted on the node that froze it"
/* Somebody writes to the LUN without volume.0, or the volume is out: a freeze is worth nothing any more. Does not
 * block. */
void csv_volops_broken(struct csv_volops *v, const char *why);
/* Any thread: take the mount out of the tree; the session ends when the last user has gone. */
void csv_mount_stop(struct csv_mount *m);
/* This process succeeds one that has crashed.  A freeze by that one has ended, and the thaw will say so. */
void csv_volops_crashed(struct csv_volops *v);

#endif
