/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What stays with the source, or comes back to it: to whom, and what several handoffs of one image do to each other. */
#include <stdlib.h>

#include "fs/journal/journal.h"
#include "fs/lease/lease_move.h"
#include "handoff_rig.h"

#define GATES csv_handoffs_gates(hr.hs[0])

/* ---- whose lease comes back ---- */

/* The handoff as both nodes have it, done by hand: the lease is at the other node. */
struct trip {
	unsigned from;
	struct ho_bundle *b[2]; /* by node */
};

static void go(struct trip *t, const char *id, unsigned from)
{
	t->from = from;
	for (unsigned n = 0; n < 2; n++)
		t->b[n] = handoff_bundle(id, from);
	assert_int_equal(csv_ho_job(hr.hs[!from], t->b[!from], CSV_HO_ARM), CSV_HO_JOB_OK);
	csv_ho_take_shares(hr.hs[from], t->b[from]);
	assert_int_equal(csv_ho_job(hr.hs[from], t->b[from], CSV_HO_COMMIT), CSV_HO_JOB_OK);
	csv_ho_committed(hr.hs[from], t->b[from]);
	assert_int_equal(csv_ho_job(hr.hs[!from], t->b[!from], CSV_HO_ACTIVATE), CSV_HO_JOB_OK);
}

static void end(struct trip *t)
{
	for (unsigned n = 0; n < 2; n++) {
		csv_ho_drop_shares(hr.hs[n], t->b[n]);
		free(t->b[n]);
	}
}

/*
 * A process that the image has left keeps it open; the image comes back to another one, leaves that as well, and is
 * taken back.  It is the second process whose lease this is: when the first one ends, nothing is given up.
 */
static void test_back_to_whom_it_left(void **state)
{
	struct csv_lease_ref *there, *later, *thief;
	struct trip t;

	go(&t, "first", 0);
	assert_int_equal(csv_lease_share(lr.nodes[1].ls, lr.image.ref, NULL, &there), CSV_OK);
	end(&t);
	go(&t, "second", 1);
	assert_int_equal(csv_lease_share(lr.nodes[0].ls, lr.image.ref, NULL, &later), CSV_OK);
	end(&t);
	assert_int_equal(close_lease(1, there), CSV_OK);
	go(&t, "third", 0);
	assert_int_equal(csv_ho_job(hr.hs[1], t.b[1], CSV_HO_RETURN), CSV_HO_JOB_OK);
	assert_int_equal(csv_ho_resume(hr.hs[0], t.b[0]), CSV_OK);
	end(&t);

	assert_int_equal(close_lease(0, hr.at_source), CSV_OK);
	hr.at_source = later; /* closed by the rig */
	assert_true(csv_lease_held(lr.nodes[0].ls, lr.image.ref, NULL));
	assert_int_equal(csv_journal_checkpoint(&lr.v.fs), CSV_OK);
	assert_int_equal(peek().mode, CSV_LEASE_EXCLUSIVE);
	assert_int_equal(open_lease(1, "vm2", &thief, NULL), CSV_LEASED);
}

/* ---- the gate ---- */

/* A write of the source: it waits at the gate, and goes when that opens. */
struct writer {
	struct csv_op op;
	_Atomic bool through;
};

static void write_run(struct csv_op *op)
{
	struct writer *w = csv_list_entry(op, struct writer, op);
	enum csv_err err = csv_gate_enter(GATES, op, lr.image.ref.ino, true);

	if (err == CSV_WAIT) {
		csv_op_park(op);
		return;
	}
	assert_int_equal(err, CSV_OK);
	csv_gate_leave(GATES);
	csv_op_done(op);
	w->through = true;
}

static void write_fail(struct csv_op *op, enum csv_err err)
{
}

static void write_start(struct writer *w)
{
	w->through = false;
	csv_op_init(&w->op, lr.nodes[0].locks, write_run, write_fail);
	write_run(&w->op);
}

/* The source's thread has done all that was ordered before. */
static void catch_up(void)
{
	unsigned before = lr.answers[CSV_HO_EV_IS_OTHER] + lr.answers[CSV_HO_EV_IS_SRC] + lr.answers[CSV_HO_EV_IS_DST];

	handoff_order(0, "look", CSV_HO_RESOLVE, CSV_HO_RESOLVING, CSV_HO_NONE);
	EVENTUALLY(lr.answers[CSV_HO_EV_IS_OTHER] + lr.answers[CSV_HO_EV_IS_SRC] + lr.answers[CSV_HO_EV_IS_DST] >
		   before);
}

/*
 * A handoff was kept, and its record stays for some seconds, for a VM that has its disks not open yet.  When it goes,
 * the next one has closed the gate, and committed.
 */
static void test_old_one_goes_under_the_next(void **state)
{
	static struct writer first, late;

	handoff_order(0, "old", CSV_HO_WATCH, CSV_HO_PREPARED, CSV_HO_NONE);
	handoff_order(0, "old", CSV_HO_EXPECT, CSV_HO_PREPARED, CSV_HO_NONE);
	handoff_order(0, "old", CSV_HO_RESUME, CSV_HO_DONE, CSV_HO_KEPT);
	handoff_order(0, "old", CSV_HO_DECIDED, CSV_HO_DONE, CSV_HO_KEPT);
	catch_up();
	write_start(&first);
	assert_true(first.through);
	handoff_order(0, "new", CSV_HO_WATCH, CSV_HO_PREPARED, CSV_HO_NONE);
	handoff_order(0, "new", CSV_HO_COMMIT, CSV_HO_COMMITTING, CSV_HO_NONE);
	EVENTUALLY(lr.answers[CSV_HO_EV_COMMITTED] == 1);
	lr.ahead_ns = 10000000000ull;
	catch_up();
	catch_up(); /* what is over goes behind an order */
	write_start(&late);
	assert_false(late.through);
	handoff_order(0, "new", CSV_HO_REVOKE, CSV_HO_ACTIVE, CSV_HO_MOVED);
	EVENTUALLY(late.through);
}

/* The VM has closed its disk before the plan came, and the commit that was expected never does. */
static void test_expected_in_vain(void **state)
{
	static struct writer w;

	assert_int_equal(close_lease(0, hr.at_source), CSV_OK);
	handoff_order(0, "new", CSV_HO_WATCH, CSV_HO_PREPARED, CSV_HO_NONE);
	handoff_order(0, "new", CSV_HO_EXPECT, CSV_HO_PREPARED, CSV_HO_NONE);
	catch_up();
	write_start(&w);
	assert_false(w.through);
	lr.ahead_ns = 2000000000ull;
	EVENTUALLY(w.through);
	assert_int_equal(open_lease(0, "vm1", &hr.at_source, NULL), CSV_OK);
}

/* ---- csvlockd ---- */

/* Nobody may know of this commit any more: what the destination then reads must stay true. */
static void test_lost_before_the_commit(void **state)
{
	hr.bundle[0]->until_ns = UINT64_MAX - 1;
	assert_int_equal(handoff_job(0, CSV_HO_COMMIT), CSV_HO_JOB_NO);
	assert_int_equal(hr.bundle[0]->err, CSV_NOTCONN);
	hr.bundle[0]->named = true;
	assert_int_equal(handoff_job(0, CSV_HO_COMMIT), CSV_HO_JOB_OK);
	csv_ho_committed(hr.hs[0], hr.bundle[0]);
}

/* The order to commit has waited here while csvlockd died: it is the lost one's. */
static void test_lost_while_the_commit_waits(void **state)
{
	sem_t answering, go_on;

	sem_init(&answering, 0, 0);
	sem_init(&go_on, 0, 0);
	lr.go_on = &go_on;
	lr.answering = &answering;
	handoff_order(0, "new", CSV_HO_WATCH, CSV_HO_PREPARED, CSV_HO_NONE);
	handoff_order(0, "look", CSV_HO_RESOLVE, CSV_HO_RESOLVING, CSV_HO_NONE);
	sem_wait(&answering);
	handoff_order(0, "new", CSV_HO_COMMIT, CSV_HO_COMMITTING, CSV_HO_NONE);
	csv_handoffs_lost(hr.hs[0]);
	sem_post(&go_on);
	EVENTUALLY(lr.answers[CSV_HO_EV_COMMITTED] + lr.answers[CSV_HO_EV_FAILED] == 1);
	assert_int_equal(lr.answers[CSV_HO_EV_FAILED], 1);
	handoff_order(0, "new", CSV_HO_RESUME, CSV_HO_DONE, CSV_HO_KEPT);
	catch_up();
}

/* It died between an order's files and the order: the next one's files are not added to them. */
static void test_lost_within_an_order(void **state)
{
	struct csv_msg file = { .type = CSV_MSG_HO_FILE };

	file.ho_file.ino = lr.plain.ref.ino;
	file.ho_file.gen = lr.plain.ref.gen;
	assert_true(csv_handoffs_record(hr.hs[0], &file));
	csv_handoffs_lost(hr.hs[0]);
	handoff_order(0, "new", CSV_HO_WATCH, CSV_HO_PREPARED, CSV_HO_NONE);
	handoff_order(0, "new", CSV_HO_COMMIT, CSV_HO_COMMITTING, CSV_HO_NONE);
	EVENTUALLY(lr.answers[CSV_HO_EV_COMMITTED] + lr.answers[CSV_HO_EV_FAILED] == 1);
	assert_int_equal(lr.answers[CSV_HO_EV_COMMITTED], 1);
}

#define T(name) cmocka_unit_test_setup_teardown(name, handoff_rig_up, handoff_rig_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_back_to_whom_it_left),	T(test_old_one_goes_under_the_next), T(test_expected_in_vain),
		T(test_lost_before_the_commit), T(test_lost_while_the_commit_waits), T(test_lost_within_an_order),
	};

	return cmocka_run_group_tests_name("handoff: the source", tests, NULL, NULL);
}
