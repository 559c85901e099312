/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: J6, L9 */
/* An outdated state continues after a merge: it misses a mount that writes, or lists byte ranges of a fenced one. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "tests/unit/machine_rig.h"

#define ALL 7u
#define UNKNOWN_SLOT 5u

static struct rig rig;

static int open_three(void **state)
{
	rig_open(&rig, 3);
	rig_mount_all(&rig);
	rig_forget(&rig);
	return 0;
}

static int close_rig(void **state)
{
	assert_true(rig_same(&rig, ALL));
	rig_close(&rig);
	return 0;
}

/* Every node loses quorum, so the state that continues is in doubt.  It is node 1's, and the others declare. */
static void split_and_merge(void)
{
	for (unsigned n = 0; n < rig.nnodes; n++)
		rig_group(&rig, 1u << n, false);
	rig_settle(&rig);
	rig_group(&rig, ALL, false);
	rig_settle(&rig);
}

static uint64_t take_comparison(unsigned node)
{
	const struct csv_msg *order = rig_take(&rig, node, CSV_MSG_DIRTY);

	assert_non_null(order);
	return order->seq;
}

static void answer(unsigned node, uint64_t seq, enum csv_err err)
{
	rig_record(&rig, node, &(struct csv_msg){ .type = CSV_MSG_DONE, .seq = seq, .err = err });
}

static void report(enum csv_msg_type type, unsigned node, uint32_t slot, uint32_t nodeid)
{
	rig_record(&rig, node,
		   &(struct csv_msg){ .type = type, .slot = { .slot = slot, .incarnation = 1, .nodeid = nodeid } });
}

static void fence(unsigned node, uint32_t slot)
{
	const struct csv_msg *order = rig_take(&rig, node, CSV_MSG_FENCE);

	assert_non_null(order);
	assert_int_equal(order->slot.slot, slot);
	rig_record(&rig, node,
		   &(struct csv_msg){
		       .type = CSV_MSG_FENCE_DONE, .seq = order->seq, .fence = { .slot = slot, .incarnation = 1 } });
}

/* Starts a declaration on node; the caller ends it with DECLARED. */
static void reattach(unsigned node, uint32_t slot)
{
	rig.again = true;
	rig_hello(&rig, node);
	rig_record(&rig, node,
		   &(struct csv_msg){ .type = CSV_MSG_REATTACH, .slot = { .slot = slot, .incarnation = 1 } });
}

/* ---- replay ---- */

/* Node 3's mount dies in a state of doubt, and node 1 fences it.  Returns the comparison that node 1 is asked for. */
static uint64_t fence_in_doubt(void)
{
	split_and_merge();
	rig_gone(&rig, 3);
	fence(1, 2);
	assert_null(rig_take(&rig, 1, CSV_MSG_REPLAY));
	return take_comparison(1);
}

static void test_no_comparison_without_doubt(void **state)
{
	rig_gone(&rig, 3);
	fence(1, 2);
	assert_null(rig_take(&rig, 1, CSV_MSG_DIRTY));
	assert_non_null(rig_take(&rig, 1, CSV_MSG_REPLAY));
}

static void test_comparison_allows_the_replay_and_no_grant(void **state)
{
	answer(1, fence_in_doubt(), CSV_OK);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 1);
	assert_int_equal(rig_view(&rig, 1).out, 0);
	assert_true(rig_view(&rig, 1).frozen);
	rig_timers(&rig, 1);
	answer(1, take_comparison(1), CSV_OK);
	assert_false(rig_view(&rig, 1).frozen);
}

static void test_unknown_mount_is_fenced_first(void **state)
{
	uint64_t seq = fence_in_doubt();

	report(CSV_MSG_DIRTY, 1, UNKNOWN_SLOT, 3);
	answer(1, seq, CSV_OK);
	rig_timers(&rig, 1);
	assert_null(rig_take(&rig, 1, CSV_MSG_REPLAY));
	fence(1, UNKNOWN_SLOT);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 2);
	assert_int_equal(rig_view(&rig, 1).out, 0);
}

static void test_unknown_mount_declares_first(void **state)
{
	struct csv_msg ask = { .type = CSV_MSG_IN_USE, .lock = { .res_type = CSV_RES_INODE, .res_id = 9 } };
	uint64_t seq = fence_in_doubt();

	report(CSV_MSG_DIRTY, 1, UNKNOWN_SLOT, 3);
	answer(1, seq, CSV_OK);
	reattach(3, UNKNOWN_SLOT);
	rig_lock(&rig, 3, csv_res(CSV_RES_INODE, 9), CSV_EX, CSV_LOCKF_DECLARE);
	rig_record(&rig, 3, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
	assert_non_null(rig_take(&rig, 3, CSV_MSG_ATTACHED));
	assert_null(rig_take(&rig, 1, CSV_MSG_REPLAY));
	answer(1, take_comparison(1), CSV_OK);
	assert_non_null(rig_take(&rig, 1, CSV_MSG_REPLAY));
	rig_record(&rig, 1, &ask);
	assert_int_equal(rig_take(&rig, 1, CSV_MSG_IN_USE_REPLY)->lock.mode, CSV_EX);
}

static void test_failed_comparison_goes_to_the_next_mount(void **state)
{
	answer(1, fence_in_doubt(), CSV_IO);
	rig_timers(&rig, 1);
	assert_null(rig_take(&rig, 1, CSV_MSG_REPLAY));
	assert_null(rig_take(&rig, 2, CSV_MSG_REPLAY));
	answer(2, take_comparison(2), CSV_OK);
	assert_non_null(rig_take(&rig, 2, CSV_MSG_REPLAY));
}

static void test_recoverer_finds_itself_fenced(void **state)
{
	answer(1, fence_in_doubt(), CSV_FENCED);
	assert_null(rig_take(&rig, 1, CSV_MSG_REPLAY));
	assert_non_null(rig_take(&rig, 1, CSV_MSG_FENCED));
	assert_int_equal(rig_obey(&rig, 2, CSV_OK), 4);
}

/* Node 3 had the only mount.  No live mount was there to fence it, so it may have worked with a minority since. */
static void test_return_to_a_deserted_volume(void **state)
{
	for (unsigned node = 1; node <= 2; node++)
		rig_record(&rig, node, &(struct csv_msg){ .type = CSV_MSG_DETACH });
	rig_lock(&rig, 3, csv_res(CSV_RES_INODE, 8), CSV_EX, 0);
	assert_non_null(rig_take(&rig, 3, CSV_MSG_GRANT));
	rig_group(&rig, 3, true);
	rig_settle(&rig);
	rig_restart(&rig, 3);
	rig_group(&rig, ALL, false);
	rig_settle(&rig);
	reattach(3, 2);
	rig_record(&rig, 3, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
	rig_lock(&rig, 3, csv_res(CSV_RES_INODE, 9), CSV_EX, 0);
	assert_null(rig_take(&rig, 3, CSV_MSG_GRANT));
	rig_timers(&rig, 1);
	answer(3, take_comparison(3), CSV_OK);
	assert_non_null(rig_take(&rig, 3, CSV_MSG_GRANT));
}

/* ---- byte ranges ---- */

static struct csv_msg range(uint32_t space, uint32_t type)
{
	return (struct csv_msg){ .type = CSV_MSG_BRL_SET,
				 .brl = { .ino = 7, .type = type, .space = space, .end = UINT64_MAX } };
}

static void set_range(unsigned node, uint32_t space, uint32_t type)
{
	struct csv_msg msg = range(space, type);

	rig_record(&rig, node, &msg);
}

static enum csv_err range_result(unsigned node)
{
	const struct csv_msg *result = rig_take(&rig, node, CSV_MSG_BRL_RESULT);

	return result ? (enum csv_err)result->err : CSV_WAIT;
}

/* The state lists node 1 as the holder.  The other side has fenced node 1 and given the range to node 2. */
static void merge_with_outdated_holder(uint32_t space)
{
	set_range(1, space, F_WRLCK);
	assert_int_equal(range_result(1), CSV_OK);
	rig_restart(&rig, 2);
	split_and_merge();
	set_range(3, CSV_BRL_FCNTL, F_WRLCK); /* waits for the thaw, and came before the declaration */
}

static void declare_on_node_2(uint32_t space)
{
	struct csv_msg declared = range(space, F_WRLCK);

	reattach(2, 1);
	declared.brl.declare = true;
	rig_record(&rig, 2, &declared);
	rig_record(&rig, 2, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
}

static void recover_node_1_and_thaw(void)
{
	report(CSV_MSG_OVER, 2, 0, 1);
	assert_int_equal(rig_obey(&rig, 2, CSV_OK), 2);
	rig_timers(&rig, 2);
	answer(2, take_comparison(2), CSV_OK);
	assert_false(rig_view(&rig, 2).frozen);
}

static void test_winner_keeps_its_range(void **state)
{
	merge_with_outdated_holder(CSV_BRL_FCNTL);
	declare_on_node_2(CSV_BRL_FCNTL);
	recover_node_1_and_thaw();
	assert_int_equal(range_result(3), CSV_LOCKED);
	assert_int_equal(range_result(2), CSV_WAIT); /* a declaration gets no answer */
}

static void test_winner_keeps_the_range_of_an_ended_mount(void **state)
{
	merge_with_outdated_holder(CSV_BRL_FCNTL);
	rig_gone(&rig, 1);
	declare_on_node_2(CSV_BRL_FCNTL);
	assert_int_equal(rig_obey(&rig, 3, CSV_OK), 2);
	rig_timers(&rig, 2);
	answer(2, take_comparison(2), CSV_OK);
	assert_int_equal(rig_take(&rig, 3, CSV_MSG_BRL_RESULT)->brl.nodeid, 2);
}

static void test_winner_keeps_its_delegation(void **state)
{
	merge_with_outdated_holder(CSV_BRL_DELEGATION);
	declare_on_node_2(CSV_BRL_DELEGATION);
	recover_node_1_and_thaw();
	assert_int_equal(range_result(3), CSV_WAIT);
	assert_non_null(rig_take(&rig, 2, CSV_MSG_BRL_RECALL));
}

static void test_winner_unlocks_before_the_thaw(void **state)
{
	merge_with_outdated_holder(CSV_BRL_FCNTL);
	declare_on_node_2(CSV_BRL_FCNTL);
	set_range(2, CSV_BRL_FCNTL, F_UNLCK);
	recover_node_1_and_thaw();
	assert_int_equal(range_result(2), CSV_OK);
	rig_forget(&rig);
	set_range(3, CSV_BRL_FCNTL, F_WRLCK);
	assert_int_equal(range_result(3), CSV_OK);
}

/* It is the declaring mount that was fenced. */
static void test_loser_takes_no_range(void **state)
{
	merge_with_outdated_holder(CSV_BRL_FCNTL);
	declare_on_node_2(CSV_BRL_FCNTL);
	report(CSV_MSG_OVER, 1, 1, 2);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 2);
	rig_timers(&rig, 1);
	answer(1, take_comparison(1), CSV_OK);
	assert_int_equal(rig_take(&rig, 3, CSV_MSG_BRL_RESULT)->brl.nodeid, 1);
}

static void declare_bytes(unsigned node, uint32_t type, uint64_t start, uint64_t end)
{
	struct csv_msg msg = range(CSV_BRL_FCNTL, type);

	reattach(node, node - 1);
	msg.brl.start = start;
	msg.brl.end = end;
	msg.brl.declare = true;
	rig_record(&rig, node, &msg);
	rig_record(&rig, node, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
}

static enum csv_err set_byte(unsigned node, uint32_t type, uint64_t byte)
{
	struct csv_msg msg = range(CSV_BRL_FCNTL, type);

	msg.brl.start = msg.brl.end = byte;
	rig_record(&rig, node, &msg);
	return range_result(node);
}

/*
 * Node 1 asked to turn its write lock into a larger shared one, and node 2 then got a shared lock.  Every csvlockd died
 * before node 1 had its answer, so node 1 declares the write lock.
 */
static void lose_downgrade(bool writer_first)
{
	for (unsigned node = 1; node <= rig.nnodes; node++)
		rig_restart(&rig, node);
	rig_group(&rig, ALL, false);
	rig_settle(&rig);
	if (writer_first)
		declare_bytes(1, F_WRLCK, 0, 99);
	declare_bytes(2, F_RDLCK, 50, 120);
	if (!writer_first)
		declare_bytes(1, F_WRLCK, 0, 99);
	declare_bytes(3, F_RDLCK, 500, 500);
	rig_timers(&rig, 1);
	for (unsigned round = 0; round < 3 && rig_view(&rig, 1).frozen; round++) {
		for (unsigned node = 1; node <= rig.nnodes; node++) {
			const struct csv_msg *order = rig_take(&rig, node, CSV_MSG_DIRTY);

			if (order)
				answer(node, order->seq, CSV_OK);
		}
	}
	assert_false(rig_view(&rig, 1).frozen);
	assert_int_equal(set_byte(3, F_RDLCK, 49), CSV_LOCKED);
	assert_int_equal(set_byte(1, F_UNLCK, 50), CSV_OK);
	assert_int_equal(set_byte(3, F_WRLCK, 50), CSV_LOCKED); /* node 2 still reads it */
	assert_int_equal(set_byte(2, F_UNLCK, 99), CSV_OK);
	assert_int_equal(set_byte(3, F_WRLCK, 99), CSV_LOCKED); /* node 1 does */
}

static void test_lost_downgrade_is_declared_first(void **state)
{
	lose_downgrade(true);
}

static void test_lost_downgrade_is_declared_last(void **state)
{
	lose_downgrade(false);
}

/* ---- a living mount returns ---- */

/* Node 3's request has reached nobody else, so the others have given the same lock to node 1, and not told it yet. */
static void test_grant_behind_a_hole_gives_way(void **state)
{
	struct csv_res res = csv_res(CSV_RES_INODE, 77);
	struct csv_msg request = { .type = CSV_MSG_LOCK,
				   .lock = { .res_type = res.type, .res_id = 77, .mode = CSV_EX } };

	rig.group[0] = rig.group[1] = 3;
	rig.group[2] = 4;
	rig_lock(&rig, 3, res, CSV_EX, 0);
	assert_non_null(rig_take(&rig, 3, CSV_MSG_GRANT));
	rig_record_unconfirmed(&rig, 1, &request);
	rig_group(&rig, 3, false);
	rig_group(&rig, 4, false);
	rig_settle(&rig);
	rig_group(&rig, ALL, false);
	rig_settle(&rig);
	assert_null(rig_take(&rig, 3, CSV_MSG_FENCED));
	assert_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	assert_non_null(rig_take(&rig, 3, CSV_MSG_BAST));
	rig_unlock(&rig, 3, res, CSV_NL);
	assert_int_equal(rig_take(&rig, 1, CSV_MSG_GRANT)->seq, request.seq);
}

/* The same without a view in between, and node 2 is slow to give the lock back. */
static void test_return_waits_for_what_is_given_back(void **state)
{
	struct csv_res res = csv_res(CSV_RES_INODE, 77);

	rig.group[0] = rig.group[1] = 3;
	rig.group[2] = 4;
	rig_lock(&rig, 3, res, CSV_EX, 0);
	rig_record_unconfirmed(
	    &rig, 2,
	    &(struct csv_msg){ .type = CSV_MSG_LOCK, .lock = { .res_type = res.type, .res_id = 77, .mode = CSV_EX } });
	rig_group(&rig, 3, false);
	rig_group(&rig, 4, false);
	rig_group(&rig, ALL, false);
	rig_hang_after_hello(&rig, 2);
	rig_go_on(&rig, 2);
	assert_null(rig_take(&rig, 3, CSV_MSG_FENCED));
	assert_null(rig_take(&rig, 2, CSV_MSG_GRANT));
	assert_int_equal(rig_view(&rig, 3).live, 7);
}

/* The same with a byte range, which node 1 reads already and wants to write. */
static void test_range_behind_a_hole_gives_way(void **state)
{
	struct csv_msg request = range(CSV_BRL_FCNTL, F_WRLCK);

	request.brl.start = 50;
	request.brl.end = 51;
	assert_int_equal(set_byte(1, F_RDLCK, 50), CSV_OK);
	rig.group[0] = rig.group[1] = 3;
	rig.group[2] = 4;
	assert_int_equal(set_byte(3, F_WRLCK, 51), CSV_OK);
	rig_record_unconfirmed(&rig, 1, &request);
	rig_group(&rig, 3, false);
	rig_group(&rig, 4, false);
	rig_settle(&rig);
	rig_group(&rig, ALL, false);
	rig_settle(&rig);
	assert_int_equal(rig_take(&rig, 1, CSV_MSG_BRL_RESULT)->err, CSV_LOCKED);
	assert_int_equal(set_byte(2, F_RDLCK, 51), CSV_LOCKED);
	assert_int_equal(set_byte(2, F_WRLCK, 50), CSV_LOCKED);
	assert_int_equal(set_byte(2, F_RDLCK, 50), CSV_OK);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, open_three, close_rig)
int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_no_comparison_without_doubt),
		TEST(test_comparison_allows_the_replay_and_no_grant),
		TEST(test_unknown_mount_is_fenced_first),
		TEST(test_unknown_mount_declares_first),
		TEST(test_failed_comparison_goes_to_the_next_mount),
		TEST(test_recoverer_finds_itself_fenced),
		TEST(test_return_to_a_deserted_volume),
		TEST(test_winner_keeps_its_range),
		TEST(test_winner_keeps_the_range_of_an_ended_mount),
		TEST(test_winner_keeps_its_delegation),
		TEST(test_winner_unlocks_before_the_thaw),
		TEST(test_loser_takes_no_range),
		TEST(test_lost_downgrade_is_declared_first),
		TEST(test_lost_downgrade_is_declared_last),
		TEST(test_grant_behind_a_hole_gives_way),
		TEST(test_return_waits_for_what_is_given_back),
		TEST(test_range_behind_a_hole_gives_way),
	};

	return cmocka_run_group_tests_name("an outdated state after a merge", tests, NULL, NULL);
}
