/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Operations of a handoff's jobs: with one lock for each of some files of the bundle.  Their thread waits for them. */
#ifndef CSV_LOCK_HANDOFF_OP_H
#define CSV_LOCK_HANDOFF_OP_H

#include "fs/handoff/handoff_int.h"
#include "fs/lock/run.h"

#define HO_RES_USE CSV_RES_TYPES /* as the type of an operation's locks: use.I */

struct ho_op {
	struct csv_run run;
	struct csv_handoffs *hs;
	struct ho_bundle *b;
	unsigned first, end;	/* files that it is about */
	enum csv_res_type type; /* of one lock a file */
	enum csv_mode mode;
	enum csv_err (*fn)(struct ho_op *j); /* with all locks held */
	struct csv_lease lease[CSV_HO_FILES_MAX];
};

/* About the files from `first` on, before `end`: asks for its locks, and runs when they are there. NULL: no memory. */
struct ho_op *csv_ho_op_new(struct csv_handoffs *hs, struct ho_bundle *b, unsigned first, unsigned end,
			    enum csv_res_type type, enum csv_mode mode, enum csv_err (*fn)(struct ho_op *j));
/* Its end; j may be NULL, and is freed. TIMEOUT: its locks were not there by until_ns of CLOCK_MONOTONIC. */
enum csv_err csv_ho_op_await(struct ho_op *j, uint64_t until_ns);

/* One operation for the whole bundle. */
enum csv_err csv_ho_run_until(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_res_type type, enum csv_mode mode,
			      enum csv_err (*fn)(struct ho_op *j), uint64_t until_ns);
enum csv_err csv_ho_run(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_res_type type, enum csv_mode mode,
			enum csv_err (*fn)(struct ho_op *j));
/*
 * An operation for each file, side by side: one that needs several locks waits for them in turn, and gives up meanwhile
 * what it got too early (L7).  The first error; what the others have done stays done.
 */
enum csv_err csv_ho_run_each(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_res_type type, enum csv_mode mode,
			     enum csv_err (*fn)(struct ho_op *j));
/* Its two halves: j[] has room for the bundle's files. */
void csv_ho_begin_each(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_res_type type, enum csv_mode mode,
		       enum csv_err (*fn)(struct ho_op *j), struct ho_op **j);
enum csv_err csv_ho_await_each(const struct ho_bundle *b, struct ho_op **j, uint64_t until_ns);
/* The lease blocks of its files into j->lease[], by a holder of lease.I. */
enum csv_err csv_ho_read_leases(struct ho_op *j);

#endif
