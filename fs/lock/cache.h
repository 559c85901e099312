/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The lock cache of one mount, as the mount itself sees it. Operations see fs/lock/hold.h. */
#ifndef CSV_LOCK_CACHE_H
#define CSV_LOCK_CACHE_H

#include "fs/fs.h"
#include "fs/lock/engine.h"
#include "fs/lock/hold.h"
#include "lib/base/histogram.h"
#include "lib/base/workq.h"

/* How long a just granted lock stays here although others want it, ms. */
#define CSV_LOCK_MIN_HOLD_MS 10u

/*
 * What a type of lock means when it goes down; NULL: nothing to do.  Both run in a worker, with no hold on the lock
 * left that the lower mode does not cover.
 */
struct csv_lock_row {
	enum csv_err (*flush)(struct csv_fs *fs,
			      struct csv_res res);	     /* EX -> lower: what changed is home and durable */
	void (*drop)(struct csv_fs *fs, struct csv_res res); /* -> NL: nothing of it stays in memory */
	/*
	 * Not cached: goes down as soon as nobody uses it, because others ask without queueing whether somebody does
	 * (an engine that is alone has nobody to ask: then it is cached).
	 */
	bool given_up;
};
extern const struct csv_lock_row csv_lock_rows[CSV_RES_TYPES];

/*
 * engine becomes the cache's and is closed with it, also on failure.  rows: NULL for csv_lock_rows.  fs and workq must
 * outlive the cache; set fs->locks to csv_locks_ctx() before csv_fs_open's first asserted use.
 */
enum csv_err csv_locks_new(struct csv_fs *fs, struct csv_workq *workq, struct csv_engine *engine,
			   const struct csv_lock_row *rows, struct csv_locks **locks);
/* Waits for the locks that are going down, and lets no other one start. After this, what their hooks use may be freed. */
void csv_locks_keep_all(struct csv_locks *locks);
/* No operation exists any more. Nothing is flushed and nothing unlocked: csv_fs_close() and DETACH do both at once. */
void csv_locks_free(struct csv_locks *locks);
struct csv_lockctx *csv_locks_ctx(struct csv_locks *locks);

/* Run in the worker before the row's flush, EX -> lower: what is pending in memory becomes journalled. Set before use.
 */
typedef enum csv_err (*csv_locks_flush_fn)(void *arg, struct csv_fs *fs, struct csv_res res);
void csv_locks_on_flush(struct csv_locks *locks, csv_locks_flush_fn fn, void *arg);
/* Runs in the worker after the row's flush, whichever mode is given up: the last step before others get the lock. */
void csv_locks_on_release(struct csv_locks *locks, csv_locks_flush_fn fn, void *arg);
/* Runs after that, with the mode that remains. */
typedef void (*csv_locks_demote_fn)(void *arg, struct csv_res res, enum csv_mode kept);
void csv_locks_on_demote(struct csv_locks *locks, csv_locks_demote_fn fn, void *arg);

/*
 * Run in the worker before volume.0 goes to NL, from whatever mode, and no operation of this node holds it: when it has
 * returned OK this node writes nothing to the LUN.  An error withdraws the volume.  Set before use.
 */
typedef enum csv_err (*csv_locks_quiesce_fn)(void *arg);
void csv_locks_on_quiesce(struct csv_locks *locks, csv_locks_quiesce_fn fn, void *arg);

/*
 * For what holds no operation: keeps a lock where it is until csv_locks_return().  False: this node does not have it in
 * EX. Waits while the lock is on its way down.
 */
bool csv_locks_borrow(struct csv_locks *locks, struct csv_res res);
void csv_locks_return(struct csv_locks *locks, struct csv_res res);

/* The volume is out (first call wins): parked operations fail, csv_hold() answers err, no lock goes down any more. */
void csv_locks_out(struct csv_locks *locks, enum csv_err err);
/*
 * csvlockd is lost (L3): no new hold is given and none asked for, operations park; requests on their way are forgotten.
 * thaw: the locks have been declared to the new csvlockd.
 */
void csv_locks_freeze(struct csv_locks *locks);
void csv_locks_thaw(struct csv_locks *locks);
/*
 * While the path to the LUN is lost, no inode or group lock is asked for: the operation would take it from a healthy
 * node, and then keep it while it waits to read what the lock covers.
 */
void csv_locks_path(struct csv_locks *locks, bool lost);
/*
 * Frozen: calls fn for each lock that this node has, also if it is on its way down.  This waits for no I/O.  The engine
 * hears of no release until the same thread calls csv_locks_declared().
 */
void csv_locks_declare(struct csv_locks *locks, void (*fn)(void *arg, struct csv_res res, enum csv_mode mode),
		       void *arg);
void csv_locks_declared(struct csv_locks *locks);
/* L13: each lock that the node holds or has requested, at one instant.  fn runs under the cache's mutex. */
typedef void (*csv_locks_list_fn)(void *arg, struct csv_res res, enum csv_mode mode, bool requested);
void csv_locks_list(struct csv_locks *locks, csv_locks_list_fn fn, void *arg);
/* Gives the inode's lock up if nothing here uses it, also while frozen. */
void csv_locks_yield_inode(struct csv_locks *locks, uint64_t ino);
/* In which mode this node has the lock, used or only cached (J6). */
enum csv_mode csv_locks_mode(struct csv_locks *locks, struct csv_res res);
/* For how long this node's queued request for the lock has been unanswered; 0: there is none. */
uint64_t csv_locks_pending_ms(struct csv_locks *locks, struct csv_res res);
/* Gives a cached lock up if no operation has named it since the previous call. True: it is on its way down. */
bool csv_locks_release_unused(struct csv_locks *locks, struct csv_res res);

struct csv_locks_stats {
	uint64_t requests; /* sent to the engine */
	uint64_t basts, demotions;
	uint64_t cached; /* locks in memory */
	uint64_t parked; /* operations */
	uint64_t waiters; /* those of them that wait for a lock */
	struct csv_histogram wait; /* from a request to its grant */
};
void csv_locks_stats(struct csv_locks *locks, struct csv_locks_stats *st);
/* Idle locks kept at most; beyond, those that nobody has used for longest go down. 0: default. */
void csv_locks_set_limit(struct csv_locks *locks, unsigned limit);

#endif
