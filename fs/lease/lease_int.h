/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Inside of leases: lease.c (table, open), lease_close.c (close, times), lease_move.c (handoff), lease_lun.c, lun_watch.c (pass-through disks). */
#ifndef CSV_LOCK_LEASE_INT_H
#define CSV_LOCK_LEASE_INT_H

#include "fs/lease/lease.h"
#include "lib/base/invariant.h"
#include "lib/shm/shm_rows.h"

enum lease_state {
	LEASE_TAKING, /* owner takes it */
	LEASE_HELD,   /* ours: block written and durable, lease.I pinned */
	LEASE_GIVING, /* owner gives it back; lease.I pinned */
	LEASE_GONE,   /* handed to another mount: shares are left, without meaning */
};

/* HELD: the LUN that the image stands for is looked after (lun_watch.c). */
struct lun_watch {
	struct csv_claim claim;
	unsigned round;	   /* in which it was looked at last */
	enum csv_err told; /* what was logged last; OK: nothing */
};

/*
 * The lease of one image as this mount has it, from the first open to the last close.
 * TAKING and GIVING belong to one operation (owner) and its fields to that alone; all
 * else is covered by csv_leases.mutex.  invariants.c states what always holds.
 */
struct lease_image {
	struct csv_list link;
	struct csv_leases *ls;
	struct csv_iref image;
	enum lease_state state;
	struct csv_op *owner;
	unsigned shares;
	bool barred;		 /* HELD: csv_lease_bar() */
	bool late;		 /* HELD ahead of lease.I, which is not pinned yet: the block must not be written */
	uint8_t taken_by[16];	 /* GONE: the handoff that has taken it away, and may bring it back */
	struct csv_lease l;	 /* as written last */
	bool times;		 /* l.mtime, l.ctime are later than the inode's: into it at the end */
	struct lun_watch *watch; /* NULL: no LUN, or nobody has taken it yet */
	uint32_t row;		 /* in shared memory */
	struct csv_list waiters; /* operations that wait for the end of TAKING or GIVING */
	struct lease_lun *lun;	 /* TAKING, GIVING: the owner has sent for the LUN that this stands for */
	/* TAKING */
	bool written; /* the transaction has ended, lease.I is pinned, the commit is on its way or over */
	enum csv_err commit_err;
	struct csv_commit_wait commit;
	unsigned tries;
};

struct csv_lease_ref {
	struct lease_image *im;
};

struct lease_waiter {
	struct csv_list link;
	struct csv_op *op;
};

struct csv_leases {
	struct csv_leases_cfg cfg;
	pthread_mutex_t mutex;
	pthread_cond_t wake;
	pthread_t retry;
	bool stop;
	struct csv_list images;
	struct csv_rows *rows;
	struct csv_list retries; /* struct lease_waiter: operations that run again a little later */
	/* lun_watch.c */
	pthread_t watcher;
	bool watching; /* there is that thread */
	pthread_cond_t watch_wake;
	unsigned watch_round;
	uint64_t watched; /* commands are under way for the LUN of this inode; 0: for none */
};

static inline struct csv_res lease_res(const struct lease_image *im)
{
	return csv_res(CSV_RES_LEASE, im->image.ino);
}
/* invariants.c; with the mutex. */
const char *csv_lease_violation(const struct lease_image *im);
/* lease_rows.c; with the mutex.  After each change: checks the invariants, and writes what a successor needs. */
void csv_lease_changed(struct lease_image *im);
enum csv_err csv_lease_rows_open(struct csv_leases *ls);
/* By inode; one that is GONE is not found. */
struct lease_image *csv_lease_find(struct csv_leases *ls, uint64_t ino);
struct lease_image *csv_lease_image_new(struct csv_leases *ls, struct csv_iref image);
/* TAKING or GIVING is over: those who waited for it run again. Called with the mutex. */
void csv_lease_wake(struct lease_image *im);
void csv_lease_image_free(struct lease_image *im); /* off the list; nobody waits */
/*
 * lease_lun.c: the right at the LUN that the image stands for, if any, under im->l.epoch.  By the owner of TAKING or GIVING,
 * with inode.I held; WAIT: comes again.  A right that cannot be given back stays, and is logged.
 */
enum csv_err csv_lease_take_lun(struct lease_image *im);
enum csv_err csv_lease_release_lun(struct lease_image *im);
void csv_lease_lun_free(struct lease_image *im);
/* lun_watch.c: asks each LUN once, and takes those again that the target has forgotten.  Blocks. */
void csv_luns_look(struct csv_leases *ls);
void csv_lun_forget(struct lease_image *im); /* with the mutex */
void csv_luns_stop(struct csv_leases *ls);   /* sets ls->stop */
/* lease_move.c: in a transaction of its own the block names nobody any more.  lease.I EX, volume.0 PR. */
enum csv_err csv_lease_let_go(struct csv_leases *ls, const struct csv_lease *l);

#endif
