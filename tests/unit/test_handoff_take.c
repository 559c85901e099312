/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The destination takes up as soon as the commit is durable, and writes nothing to a lease before lease.I has come. */
#include <stdlib.h>

#include "csv/timeouts.h"
#include "fs/journal/journal.h"
#include "fs/lease/lease_move.h"
#include "fs/lock/run.h"
#include "handoff_rig.h"
#include "lib/base/thread.h"

#define LEASE csv_res(CSV_RES_LEASE, lr.image.ref.ino)

static bool is_waiting(unsigned n)
{
	struct csv_locks_stats st;

	csv_locks_stats(lr.nodes[n].locks, &st);
	return st.parked > 0;
}

static void *fetch(void *arg)
{
	csv_ho_secure(hr.hs[1], hr.bundle[1]);
	return NULL;
}

/* The order to take up brings the epochs that the source has told. */
static void take_up_ahead(void)
{
	assert_int_equal(handoff_job(1, CSV_HO_ARM), CSV_HO_JOB_OK);
	assert_int_equal(handoff_job(0, CSV_HO_COMMIT), CSV_HO_JOB_OK);
	hr.bundle[1]->file[0].epoch = hr.bundle[0]->file[0].epoch;
	assert_int_equal(handoff_job(1, CSV_HO_ACTIVATE), CSV_HO_JOB_OK);
	assert_non_null(hr.bundle[1]->ahead);
}

static void test_ahead_of_the_lock(void **state)
{
	struct csv_lease l;
	pthread_t thread;

	take_up_ahead();
	assert_true(csv_lease_held(lr.nodes[1].ls, lr.image.ref, &l));
	assert_int_equal(l.epoch, 2);
	assert_int_equal(l.slot, 1);
	assert_string_equal(l.vm, "vm1");
	assert_false(csv_hold_pinned(lr.nodes[1].locks, LEASE));
	assert_int_equal(peek().slot, 0); /* durable in the source's journal, and nowhere else */

	assert_int_equal(pthread_create(&thread, NULL, fetch, NULL), 0);
	EVENTUALLY(is_waiting(1));
	assert_int_equal(fake_lockd_mode(lr.lockd, 1, LEASE), CSV_NL);
	csv_ho_committed(hr.hs[0], hr.bundle[0]);
	pthread_join(thread, NULL);
	assert_true(csv_hold_pinned(lr.nodes[1].locks, LEASE));
	assert_int_equal(peek().slot, 1);
	assert_false(peek().run);
	assert_int_equal(csv_ho_mark_run(hr.hs[1], &hr.bundle[1]->file[0]), CSV_OK);
	assert_int_equal(csv_journal_checkpoint(lr.nodes[1].fs), CSV_OK);
	assert_true(peek().run);
}

/* The commit was found on disk after a recovery, and nobody has told the epochs: the blocks are read behind the lock.
 */
static void test_found_on_disk(void **state)
{
	assert_int_equal(handoff_job(1, CSV_HO_ARM), CSV_HO_JOB_OK);
	handoff_commit();
	assert_int_equal(handoff_job(1, CSV_HO_ACTIVATE), CSV_HO_JOB_OK);
	assert_null(hr.bundle[1]->ahead);
	assert_int_equal(hr.bundle[1]->file[0].epoch, 2);
	assert_true(csv_hold_pinned(lr.nodes[1].locks, LEASE));
}

/* It cannot be: somebody else stands in the block.  Nothing of the attempt is left, and the next one can succeed. */
static void test_somebody_elses(void **state)
{
	assert_int_equal(handoff_job(1, CSV_HO_ARM), CSV_HO_JOB_OK);
	assert_int_equal(handoff_job(0, CSV_HO_COMMIT), CSV_HO_JOB_OK);
	hr.bundle[1]->file[0].epoch = hr.bundle[0]->file[0].epoch;
	hr.bundle[1]->src.incarnation++;
	assert_int_equal(handoff_job(1, CSV_HO_ACTIVATE), CSV_HO_JOB_NO);
	assert_int_equal(hr.bundle[1]->err, CSV_STALE);
	assert_null(hr.bundle[1]->ahead);
	assert_false(csv_lease_held(lr.nodes[1].ls, lr.image.ref, NULL));
	csv_ho_committed(hr.hs[0], hr.bundle[0]);
	assert_int_equal(handoff_job(1, CSV_HO_ACTIVATE), CSV_HO_JOB_OK);
	csv_ho_secure(hr.hs[1], hr.bundle[1]);
	assert_true(csv_hold_pinned(lr.nodes[1].locks, LEASE));
}

/* It has looked while the source committed.  That counts for a moment only: then what has happened since is seen. */
static void test_looked_before(void **state)
{
	assert_int_equal(handoff_job(1, CSV_HO_ARM), CSV_HO_JOB_OK);
	hr.bundle[1]->armed = true;
	csv_ho_look_ahead(hr.hs[1], hr.bundle[1]);
	assert_true(hr.bundle[1]->looked_ns > 0);
	assert_int_equal(handoff_job(0, CSV_HO_COMMIT), CSV_HO_JOB_OK);
	hr.bundle[1]->file[0].epoch = hr.bundle[0]->file[0].epoch;
	hr.bundle[1]->src.incarnation++; /* a look would find somebody else */
	lr.ahead_ns = 1000000000;
	assert_int_equal(handoff_job(1, CSV_HO_ACTIVATE), CSV_HO_JOB_NO);
	lr.ahead_ns = 0;
	assert_int_equal(handoff_job(1, CSV_HO_ACTIVATE), CSV_HO_JOB_OK);
	csv_ho_committed(hr.hs[0], hr.bundle[0]);
	csv_ho_secure(hr.hs[1], hr.bundle[1]);
}

/* The destination goes out before the lock has come: what it took up ends without one. */
static void test_out_before_the_lock(void **state)
{
	take_up_ahead();
	csv_fs_withdraw(lr.nodes[1].fs, CSV_FENCED, "test");
	csv_locks_out(lr.nodes[1].locks, CSV_FENCED);
	csv_ho_secure(hr.hs[1], hr.bundle[1]);
	csv_ho_drop_shares(hr.hs[1], hr.bundle[1]);
	assert_false(csv_lease_held(lr.nodes[1].ls, lr.image.ref, NULL));
	csv_ho_committed(hr.hs[0], hr.bundle[0]);
}

static enum csv_err write_body(struct csv_op *op, void *gates)
{
	enum csv_err err = csv_gate_enter(gates, op, lr.image.ref.ino, true);

	if (err == CSV_OK)
		csv_gate_leave(gates);
	return err;
}

static unsigned waiting(unsigned n)
{
	struct csv_locks_stats st;

	csv_locks_stats(lr.nodes[n].locks, &st);
	return (unsigned)st.parked;
}

static void arm_and_write(struct csv_run *write)
{
	handoff_order(1, "handoff", CSV_HO_ARM, CSV_HO_PREPARING, CSV_HO_NONE);
	EVENTUALLY(lr.answers[CSV_HO_EV_ARMED] == 1);
	csv_run_start(write, lr.nodes[1].locks, write_body, csv_handoffs_gates(hr.hs[1]));
}

static void let_the_limit_pass(void)
{
	lr.ahead_ns = 2 * CSV_HANDOFF_MS * 1000000ull;
	csv_gates_tick(csv_handoffs_gates(hr.hs[1]));
}

static void test_write_without_a_commit_is_late(void **state)
{
	struct csv_run write;

	arm_and_write(&write);
	let_the_limit_pass();
	assert_int_equal(csv_run_wait(&write, UINT64_MAX), CSV_BUSY);
}

/* The disk is the destination's already, so an error would cost the VM.  The source is slow to give the lock up. */
static void test_write_outlasts_a_slow_activation(void **state)
{
	struct csv_run write;
	unsigned before;

	arm_and_write(&write);
	before = waiting(1);
	assert_int_equal(handoff_job(0, CSV_HO_COMMIT), CSV_HO_JOB_OK);
	handoff_order(1, "handoff", CSV_HO_ACTIVATE, CSV_HO_ACTIVATING, CSV_HO_NONE);
	EVENTUALLY(waiting(1) > before);
	let_the_limit_pass();
	csv_ho_committed(hr.hs[0], hr.bundle[0]);
	assert_int_equal(csv_run_wait(&write, UINT64_MAX), CSV_OK);
}

#define T(name) cmocka_unit_test_setup_teardown(name, handoff_rig_up, handoff_rig_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_ahead_of_the_lock),
		T(test_found_on_disk),
		T(test_somebody_elses),
		T(test_looked_before),
		T(test_out_before_the_lock),
		T(test_write_without_a_commit_is_late),
		T(test_write_outlasts_a_slow_activation),
	};

	return cmocka_run_group_tests_name("handoff_take", tests, NULL, NULL);
}
