/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Delegations of plain files that are locked often (fs/lock/turns.c). */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "ranges_rig.h"

#define MS 1000000ull

static unsigned answered; /* records of rr.sent */

static struct csv_msg_brl *last_sent(void)
{
	return &rr.sent[rr.nsent - 1].brl;
}

/* csvlockd answers all that was sent, and requests for a turn with `turn`.  Returns the number of those. */
static unsigned answer_all(enum csv_err turn)
{
	unsigned turns = 0;

	for (; answered < rr.nsent; answered++) {
		bool is_turn = rr.sent[answered].brl.space == CSV_BRL_DELEGATION && rr.sent[answered].brl.wait;

		turns += is_turn;
		range_answer(answered, is_turn ? turn : CSV_OK);
	}
	rr.nsent = answered = 0;
	return turns;
}

/* Its result; -1: it waits for csvlockd. */
static int set(uint32_t type)
{
	static struct range_ask a;

	range_prepare(&a, 1, type, 0, 99, false);
	a.q.plain = true;
	csv_range_set(rr.ranges, &a.q);
	return a.err;
}

static unsigned lock_and_unlock(enum csv_err turn)
{
	assert_int_equal(set(F_WRLCK), -1);
	assert_int_equal(answer_all(turn), 0);
	assert_int_equal(set(F_UNLCK), -1);
	return answer_all(turn);
}

static void take_turn(void)
{
	assert_int_equal(lock_and_unlock(CSV_OK), 0); /* once is no habit */
	assert_int_equal(lock_and_unlock(CSV_OK), 1);
}

static void test_many_locks_need_two_reports(void **state)
{
	take_turn();
	for (unsigned i = 0; i < 1000; i++) {
		assert_int_equal(set(F_WRLCK), CSV_OK);
		assert_int_equal(set(F_UNLCK), CSV_OK);
	}
	assert_int_equal(rr.nsent, 1);
	range_answer(answered++, CSV_OK);
	assert_int_equal(rr.nsent, 2);
	assert_int_equal(last_sent()->type, F_UNLCK);
	answer_all(CSV_OK);
}

static void test_recalled_turn_lasts_and_reports_first(void **state)
{
	take_turn();
	csv_ranges_recall(rr.ranges, 5, 1);
	for (unsigned i = 0; i < 5; i++)
		assert_int_equal(set(i % 2 ? F_UNLCK : F_WRLCK), CSV_OK);
	rr.now_ns += 9 * MS;
	assert_true(csv_ranges_end_turns(rr.ranges));
	assert_int_equal(rr.nsent, 1);
	rr.now_ns += MS;
	assert_false(csv_ranges_end_turns(rr.ranges));
	assert_int_equal(rr.nsent, 3);
	assert_int_equal(rr.sent[1].brl.type, F_WRLCK);
	assert_int_equal(last_sent()->space, CSV_BRL_DELEGATION);
	assert_int_equal(last_sent()->type, F_UNLCK);
	/* This unlock lets the other node in.  The turn after that is asked for at the first chance. */
	assert_int_equal(set(F_UNLCK), -1);
	assert_int_equal(answer_all(CSV_OK), 0);
	assert_int_equal(lock_and_unlock(CSV_OK), 1);
}

static void test_old_turn_goes_back_at_once(void **state)
{
	take_turn();
	rr.now_ns += 10 * MS;
	csv_ranges_recall(rr.ranges, 5, 1);
	assert_int_equal(rr.nsent, 1);
	assert_int_equal(last_sent()->space, CSV_BRL_DELEGATION);
	answer_all(CSV_OK);
}

static void test_refused_handle_asks_less_often(void **state)
{
	unsigned asked = 0;

	for (unsigned i = 0; i < 300; i++)
		asked += lock_and_unlock(CSV_LOCKED);
	assert_int_equal(asked, 8); /* at each power of two */
}

#define T(name) cmocka_unit_test_setup_teardown(name, ranges_up, ranges_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_many_locks_need_two_reports),
		T(test_recalled_turn_lasts_and_reports_first),
		T(test_old_turn_goes_back_at_once),
		T(test_refused_handle_asks_less_often),
	};

	return cmocka_run_group_tests_name("turns", tests, NULL, NULL);
}
