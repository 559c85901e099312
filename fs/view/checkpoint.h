/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * One CSV_IOC_CHECKPOINT (rule V8).  It runs in a thread of the pool, and all these calls block.
 *
 *	checkpoint.c         checks the request; create and revert
 *	checkpoint_delete.c  the online merge
 *	checkpoint_switch.c  gives open views another container
 */
#ifndef CSV_VIEW_CHECKPOINT_H
#define CSV_VIEW_CHECKPOINT_H

#include "csv/ioctl.h"
#include "fs/request/cue.h"
#include "fs/view/view_int.h"

/* A file that the job writes besides the container.  It ends as a parent again, unless it leaves that role. */
struct ckpt_claim {
	struct chain_file *file;	     /* NULL: there is none, or the engine has closed it */
	struct csv_lease_ref *share; /* barred */
};

enum { CKPT_OTHER, CKPT_NAMED, CKPT_ABOVE, CKPT_CLAIMS };

struct ckpt_disk {
	struct ckpt_job *job;
	struct csv_iref top;	  /* the container when the job began */
	struct csv_rename names; /* `from` is the request's `name`, and `to` its `other` */

	struct csv_view *view;	     /* held and `changing`; NULL: not yet */
	struct csv_lease_ref *share; /* in the container's lease, so that the lease outlasts the job */
	char vm[CSV_VMNAME_MAX + 1];
	struct ckpt_claim claims[CKPT_CLAIMS];

	struct csv_vhd *child; /* create: prepared, and not pushed yet */
	struct chain_file *frozen; /* create: the container before the switch */
	unsigned layer;	       /* delete: the one to merge */
	bool merged;	       /* delete: an earlier run has done all but the exchange */

	struct csv_work work; /* these four: a step that runs for all disks at once */
	struct csv_flag done;
	enum csv_err err;
	struct csv_why why;
};

struct ckpt_job {
	struct csv_freq *r;
	struct csv_mount *m;
	struct csv_ioctl_checkpoint *io;
	struct csv_why why;
	bool needs_cue; /* a create that has yet to wait for it */
	struct cue cue;
	enum csv_err (*step)(struct ckpt_disk *d);
	unsigned ndisks;
	struct ckpt_disk disks[];
};

#define ckpt_each_disk(d, job) for (struct ckpt_disk *d = (job)->disks; d < (job)->disks + (job)->ndisks; d++)

/* ---- checkpoint.c ---- */

/* Makes d->why, or else the error's own text, the job's result.  Returns `err`. */
enum csv_err ckpt_report(struct ckpt_disk *d, enum csv_err err);
/* For a loop around a step that can say AGAIN: whether to repeat it, after a short wait. */
bool ckpt_tries_again(enum csv_err err, unsigned *tries);
/* BUSY if a handoff of the disk has begun. */
enum csv_err ckpt_check_resting(struct ckpt_disk *d);
/* Makes the file of the claim OTHER the view's successor.  BUSY: it has a view of its own. */
enum csv_err ckpt_reserve_successor(struct ckpt_disk *d, struct csv_iref file);
/* Records both files' present names, and the parents in the chain of v, which may be NULL. */
void ckpt_record_names(struct csv_mount *m, struct csv_view *v, struct csv_iref folder, const char *name,
		       const char *other);
/* Takes the lease of claim->file for the disk's VM. */
enum csv_err ckpt_take_lease(struct ckpt_disk *d, struct ckpt_claim *claim);

/* ---- checkpoint_delete.c ---- */

enum csv_err ckpt_delete(struct ckpt_job *job);

/* ---- checkpoint_switch.c ---- */

/* Runs a step for n disks at the same time, and returns the first error. */
enum csv_err ckpt_in_parallel(struct ckpt_disk *disks, unsigned n, enum csv_err (*step)(struct ckpt_disk *d));
/* Whether an open handle may write the view.  AGAIN: another one is just closing or has given up its share. */
enum csv_err ckpt_check_writers(struct ckpt_disk *d);
/* Exchanges the names of n disks in one transaction, durably. */
enum csv_err ckpt_exchange(struct ckpt_disk *disks, unsigned n);
/*
 * Holds the I/O of n disks, runs `flush` for each, exchanges their names, and makes the claim OTHER the container.
 * `apply` returns the engine's new disk without I/O.  Afterwards that claim has the old container's share, and no file.
 */
enum csv_err ckpt_switch(struct ckpt_disk *disks, unsigned n, enum csv_err (*flush)(struct ckpt_disk *d),
			 struct csv_vhd *(*apply)(struct ckpt_disk *d));
void ckpt_note_held(struct ckpt_job *job, uint64_t since_ns);

#endif
