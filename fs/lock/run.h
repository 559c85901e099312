/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Running an operation (hold.h) and waiting for its result.  Only a thread that may block calls these: not a worker, and
 * not one that holds fs->meta.
 */
#ifndef CSV_LOCK_RUN_H
#define CSV_LOCK_RUN_H

#include "fs/lock/hold.h"

/* The result of one operation, for the one thread that waits for it. */
struct csv_waiter {
	struct csv_flag over;
	enum csv_err err;
};
void csv_waiter_init(struct csv_waiter *w);
/* Any thread, once.  The waiter may be gone when this returns. */
void csv_waiter_wake(struct csv_waiter *w, enum csv_err err);
/*
 * Returns the result, and destroys the waiter.  From until_ns of CLOCK_MONOTONIC on, `op` is cancelled with TIMEOUT as
 * soon as it waits for a lock.  With UINT64_MAX it is never cancelled, and may be NULL.
 */
enum csv_err csv_waiter_wait(struct csv_waiter *w, struct csv_op *op, uint64_t until_ns);

/*
 * A body names its locks on each run.  If it returns WAIT while csv_op_waits(), it runs again in a worker when the locks
 * are there.  Whatever else it returns is the result.
 */
typedef enum csv_err (*csv_run_body)(struct csv_op *op, void *arg);

struct csv_run {
	struct csv_op op;
	csv_run_body body;
	void *arg;
	bool keep; /* the body may set it: after a success the holds stay until csv_op_done() */
	struct csv_waiter waiter;
};
/* The first run is in this thread.  Each start needs one wait, so several operations can run side by side. */
void csv_run_start(struct csv_run *run, struct csv_locks *locks, csv_run_body body, void *arg);
enum csv_err csv_run_wait(struct csv_run *run, uint64_t until_ns);
/* Both in one call. */
enum csv_err csv_run(struct csv_locks *locks, csv_run_body body, void *arg, uint64_t until_ns);

#endif
