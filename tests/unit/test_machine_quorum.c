/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The machine follows corosync's verdicts: late ones, stale ones, ones that change, and beside members of version 8. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "lockd/core/core.h"
#include "tests/unit/machine_rig.h"

#define INODE(n) csv_res(CSV_RES_INODE, n)
#define ALL 7u

static struct rig rig;

static void mount_all(void)
{
	rig_mount_all(&rig);
	rig_forget(&rig);
	rig.own_verdicts = true;
}

static int open_three(void **state)
{
	rig_open(&rig, 3);
	mount_all();
	return 0;
}

/* Node 2 speaks only version 8. */
static int open_mixed(void **state)
{
	rig_open_beating(&rig, 3);
	rig.versions[1][0] = rig.versions[1][1] = 8;
	for (unsigned node = 1; node <= 3; node++)
		rig_restart(&rig, node);
	rig_group(&rig, ALL, false);
	rig_settle(&rig);
	mount_all();
	return 0;
}

static int close_rig(void **state)
{
	assert_int_equal(rig.errors, 0);
	rig_close(&rig);
	return 0;
}

static void verdict(unsigned mask, bool quorate)
{
	rig_verdict(&rig, mask, 0, quorate);
	rig_settle(&rig);
}

static void regroup(unsigned mask, bool quorate)
{
	rig_group(&rig, mask, true);
	verdict(mask, quorate);
}

/* The volume is in doubt: a node is asked to compare the slot table, and answers. */
static void verify(void)
{
	unsigned asked = 0;

	rig_timers(&rig, 1);
	for (unsigned node = 1; node <= 3; node++) {
		const struct csv_msg *order = rig_take(&rig, node, CSV_MSG_DIRTY);

		if (order)
			rig_record(&rig, node, &(struct csv_msg){ .type = CSV_MSG_DONE, .seq = order->seq });
		asked += order != NULL;
	}
	assert_int_equal(asked, 1);
}

static void test_majority_without_quorum(void **state)
{
	regroup(3, false);
	rig_lock(&rig, 1, INODE(5), CSV_EX, 0);
	assert_true(csv_machine_formed(rig.m[0]));
	assert_false(csv_machine_quorate(rig.m[0]));
	assert_null(rig_take(&rig, 1, CSV_MSG_FENCE));
	assert_null(rig_take(&rig, 1, CSV_MSG_GRANT));
}

/* Others may have had quorum while this node was stopped, so the disk is compared before anything is granted. */
static void test_minority_with_quorum(void **state)
{
	regroup(1, true);
	rig_lock(&rig, 1, INODE(5), CSV_EX, 0);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 4);
	assert_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	verify();
	assert_non_null(rig_take(&rig, 1, CSV_MSG_GRANT));
}

/* Safety rules: L1 */
static void test_late_and_stale_verdicts(void **state)
{
	uint64_t before = rig.ring[0];

	rig_group(&rig, 3, true);
	rig_verdict(&rig, 1, before, true);
	verdict(2, true);
	assert_false(csv_machine_formed(rig.m[0]) || csv_machine_formed(rig.m[1]));
	assert_null(rig_take(&rig, 1, CSV_MSG_FENCE));
	verdict(1, true);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 2);
	assert_true(rig_same(&rig, 3));
}

static void test_verdict_before_its_ring(void **state)
{
	rig_verdict(&rig, 3, rig.rings + 1, true);
	rig_lock(&rig, 1, INODE(5), CSV_EX, 0);
	assert_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	rig_group(&rig, 3, true);
	rig_settle(&rig);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 2);
	assert_non_null(rig_take(&rig, 1, CSV_MSG_GRANT));
}

/* A node without csvlockd has left, for example. */
static void test_new_ring_of_the_same_group(void **state)
{
	rig_ring(&rig, ALL);
	rig_lock(&rig, 1, INODE(5), CSV_EX, 0);
	assert_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	verdict(ALL, true);
	assert_non_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	assert_true(rig_same(&rig, ALL));
}

/* The reports in HELLO's time are for a ring that has ended since. */
static void test_new_ring_while_forming(void **state)
{
	rig_group(&rig, ALL, false);
	verdict(3, true);
	rig_ring(&rig, ALL);
	verdict(4, true);
	assert_false(csv_machine_formed(rig.m[2]));
	verdict(3, true);
	assert_true(csv_machine_formed(rig.m[2]) && csv_machine_quorate(rig.m[2]));
}

static void test_one_verdict_changes_within_the_ring(void **state)
{
	verdict(4, false);
	rig_lock(&rig, 1, INODE(5), CSV_EX, 0);
	assert_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	for (unsigned node = 1; node <= 3; node++)
		assert_false(rig_view(&rig, node).quorate);
	verdict(4, true);
	verify();
	assert_non_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	assert_true(rig_same(&rig, ALL));
}

static void note_name(void *arg, const struct csv_msg_node *n)
{
	strcat(arg, n->name);
}

static void test_node_list_changes(void **state)
{
	char names[16] = "";

	rig_nodes(&rig, 1, 4);
	csv_machine_nodes(rig.m[0], note_name, names);
	assert_string_equal(names, "n1n2n3n4");
}

/* Only node 1 knows that two nodes are no majority any more. Both must treat the state alike. */
static void test_node_lists_differ(void **state)
{
	rig_nodes(&rig, 1, 5);
	regroup(3, true);
	assert_true(rig_same(&rig, 3));
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 2);
	verify();
	assert_true(rig_same(&rig, 3));
}

static void report_dirty(unsigned node, uint32_t slot, uint32_t incarnation, uint32_t nodeid)
{
	struct csv_msg msg = { .type = CSV_MSG_DIRTY };

	msg.slot = (struct csv_msg_slot){ .slot = slot, .incarnation = incarnation, .nodeid = nodeid };
	rig_record(&rig, node, &msg);
}

/* Node 1's mount ends with its fence orders unanswered. The next mounter finds that node 2 has mounted anew. */
static void test_later_life_while_nobody_recovers(void **state)
{
	regroup(1, true);
	assert_non_null(rig_take(&rig, 1, CSV_MSG_FENCE));
	rig_gone(&rig, 1);
	rig_hello(&rig, 1);
	report_dirty(1, 1, 2, 2);
	assert_int_equal(rig_view(&rig, 1).incarnation[1], 2);
}

/* Node 2 is in the ring, and its mount may still replay for a group whose state is lost. */
static void test_replay_waits_for_a_found_mount(void **state)
{
	report_dirty(1, 5, 1, 2);
	regroup(3, true);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 1);
	rig_timers(&rig, 1);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 3);
	assert_int_equal(rig_view(&rig, 1).out, 0);
}

/* Node 3 was recovered and returns while node 2 attaches to its slot. Node 1 has not confirmed that yet. */
static void test_return_to_a_slot_that_is_being_taken(void **state)
{
	regroup(3, true);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 2);
	rig_gone(&rig, 2);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 2);
	rig_restart(&rig, 3);
	regroup(ALL, true);
	rig_hello(&rig, 2);
	rig_hang(&rig, 1);
	rig_record(&rig, 2, &(struct csv_msg){ .type = CSV_MSG_ATTACH, .slot = { .slot = 2, .incarnation = 2 } });
	rig.again = true;
	rig_hello(&rig, 3);
	rig_record(&rig, 3, &(struct csv_msg){ .type = CSV_MSG_REATTACH, .slot = { .slot = 2, .incarnation = 1 } });
	rig_record(&rig, 3, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
	assert_non_null(rig_take(&rig, 3, CSV_MSG_FENCED));
	assert_null(rig_take(&rig, 2, CSV_MSG_ATTACHED));
	rig_go_on(&rig, 1);
	assert_non_null(rig_take(&rig, 2, CSV_MSG_ATTACHED));
	assert_true(rig_same(&rig, ALL));
}

/* Version 8 counts a majority and orders a fence. Node 1 keeps the same state, but waits for its corosync. */
static void test_mixed_holds_the_fence(void **state)
{
	regroup(3, false);
	assert_int_equal(csv_machine_version(rig.m[0]), 8);
	assert_true(rig_same(&rig, 3));
	assert_null(rig_take(&rig, 1, CSV_MSG_FENCE));
	assert_false(csv_machine_quorate(rig.m[0]));
	verdict(1, true);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 2);
	assert_true(rig_same(&rig, 3));
}

/* An order that was held must not outlive its state, or keep the csvfs from declaring itself. */
static void test_mixed_drops_the_held_fence(void **state)
{
	regroup(3, false);
	regroup(1, false);
	regroup(4, true);
	regroup(5, true);
	assert_true(rig_same(&rig, 5));
	assert_null(rig_take(&rig, 1, CSV_MSG_FENCE));
	assert_non_null(rig_take(&rig, 1, CSV_MSG_FENCED));
}

static void test_mixed_holds_grants_and_votes(void **state)
{
	verdict(1, false);
	rig_lock(&rig, 1, INODE(5), CSV_EX, 0);
	assert_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	rig_hang(&rig, 3);
	for (unsigned i = 0; i <= RIG_SILENT; i++) {
		rig_timers(&rig, 1);
		rig_timers(&rig, 2);
	}
	rig_go_on(&rig, 3);
	assert_false(rig.evicted[2]);
	verdict(1, true);
	assert_non_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	assert_true(rig_same(&rig, ALL));
}

/* The version rises when the old node leaves and falls when it returns, with an operation queued each time. */
static void test_mixed_old_node_returns(void **state)
{
	rig_group(&rig, 5, true);
	rig_lock(&rig, 1, INODE(5), CSV_EX, 0);
	verdict(5, true);
	assert_int_equal(csv_machine_version(rig.m[0]), CSV_GROUP_VERSION);
	assert_int_equal(rig_obey(&rig, 1, CSV_OK), 2);
	assert_non_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	rig_restart(&rig, 2);
	rig_group(&rig, ALL, false);
	rig_lock(&rig, 1, INODE(6), CSV_EX, 0);
	verdict(ALL, true);
	assert_int_equal(csv_machine_version(rig.m[0]), 8);
	assert_non_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	assert_true(rig_same(&rig, ALL));
}

#define WITH(open, test) cmocka_unit_test_setup_teardown(test, open, close_rig)

int main(void)
{
	const struct CMUnitTest tests[] = {
		WITH(open_three, test_majority_without_quorum),
		WITH(open_three, test_minority_with_quorum),
		WITH(open_three, test_late_and_stale_verdicts),
		WITH(open_three, test_verdict_before_its_ring),
		WITH(open_three, test_new_ring_of_the_same_group),
		WITH(open_three, test_new_ring_while_forming),
		WITH(open_three, test_one_verdict_changes_within_the_ring),
		WITH(open_three, test_node_list_changes),
		WITH(open_three, test_node_lists_differ),
		WITH(open_three, test_later_life_while_nobody_recovers),
		WITH(open_three, test_replay_waits_for_a_found_mount),
		WITH(open_three, test_return_to_a_slot_that_is_being_taken),
		WITH(open_mixed, test_mixed_holds_the_fence),
		WITH(open_mixed, test_mixed_drops_the_held_fence),
		WITH(open_mixed, test_mixed_holds_grants_and_votes),
		WITH(open_mixed, test_mixed_old_node_returns),
	};

	return cmocka_run_group_tests_name("quorum", tests, NULL, NULL);
}
