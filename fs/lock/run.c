/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/lock/run.h"

#include "lib/base/log.h"

#define CANCEL_NS 10000000u /* between two tries to cancel an operation that is just being run */

void csv_waiter_init(struct csv_waiter *w)
{
	csv_flag_init(&w->over);
}

void csv_waiter_wake(struct csv_waiter *w, enum csv_err err)
{
	w->err = err;
	csv_flag_raise(&w->over);
}

enum csv_err csv_waiter_wait(struct csv_waiter *w, struct csv_op *op, uint64_t until_ns)
{
	CSV_ASSERT(op || until_ns == UINT64_MAX);
	/* One that is just being run cannot be cancelled, but may park again. */
	for (; !csv_flag_wait(&w->over, until_ns); until_ns += CANCEL_NS)
		csv_op_cancel(op, CSV_TIMEOUT);
	csv_flag_destroy(&w->over);
	return w->err;
}

static void end(struct csv_op *op, enum csv_err err)
{
	struct csv_run *run = csv_list_entry(op, struct csv_run, op);

	if (err != CSV_OK || !run->keep)
		csv_op_done(op);
	csv_waiter_wake(&run->waiter, err);
}

static void attempt(struct csv_op *op)
{
	struct csv_run *run = csv_list_entry(op, struct csv_run, op);
	enum csv_err err = run->body(op, run->arg);

	if (err == CSV_WAIT && csv_op_waits(op))
		csv_op_park(op);
	else
		end(op, err);
}

void csv_run_start(struct csv_run *run, struct csv_locks *locks, csv_run_body body, void *arg)
{
	*run = (struct csv_run){ .body = body, .arg = arg };
	csv_waiter_init(&run->waiter);
	csv_op_init(&run->op, locks, attempt, end);
	attempt(&run->op);
}

enum csv_err csv_run_wait(struct csv_run *run, uint64_t until_ns)
{
	return csv_waiter_wait(&run->waiter, &run->op, until_ns);
}

enum csv_err csv_run(struct csv_locks *locks, csv_run_body body, void *arg, uint64_t until_ns)
{
	struct csv_run run;

	csv_run_start(&run, locks, body, arg);
	return csv_run_wait(&run, until_ns);
}
