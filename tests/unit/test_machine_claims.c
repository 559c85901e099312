/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: L4 */
/* A mount that returns to a restarted csvlockd: its orphans in the DLM stay, and grants wait until they are adopted
 * (L4). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "tests/unit/machine_rig.h"

static struct rig rig;
static const struct csv_res inode = { CSV_RES_INODE, 12 };
static uint64_t request; /* node 1's, for that lock */

static void regroup(unsigned mask, bool down)
{
	rig_group(&rig, mask, down);
	rig_settle(&rig);
}

static void restart(unsigned node)
{
	regroup(7 & ~(1u << (node - 1)), false);
	rig_restart(&rig, node);
	regroup(7, false);
	rig.norders[node - 1] = 0;
}

static void come_back(unsigned node)
{
	struct csv_msg msg = { .type = CSV_MSG_REATTACH, .slot = { .slot = node - 1, .incarnation = 1, .node = "n" } };

	rig_hello(&rig, node);
	rig_record(&rig, node, &msg);
	rig_lock(&rig, node, csv_res(CSV_RES_SLOT, node - 1), CSV_EX, CSV_LOCKF_DECLARE);
	if (node == 2)
		rig_lock(&rig, node, inode, CSV_EX, CSV_LOCKF_DECLARE);
	rig_record(&rig, node, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
	assert_non_null(rig_take(&rig, node, CSV_MSG_ATTACHED));
}

static void adopted(unsigned node)
{
	rig_said(&rig, node, CSV_DLM_SAID_CLAIMED, (struct csv_res){ 0 }, CSV_NL, rig.client[node - 1]);
}

static void recover(void)
{
	while (rig_obey(&rig, 1, CSV_OK) + rig_obey(&rig, 2, CSV_OK) + rig_obey(&rig, 3, CSV_OK))
		;
}

/* Node 2 holds the lock and node 1 waits for it.  Then node 2's csvlockd restarts. */
static int set_up(void **state)
{
	rig_open(&rig, 3);
	rig.engine = CSV_ENGINE_DLM;
	rig_mount_all(&rig);
	rig_said(&rig, 2, CSV_DLM_SAID_GRANT, inode, CSV_EX, rig_lock(&rig, 2, inode, CSV_EX, 0));
	request = rig_lock(&rig, 1, inode, CSV_EX, 0);
	restart(2);
	rig_forget(&rig);
	rig.again = true;
	return 0;
}

static int tear_down(void **state)
{
	assert_int_equal(rig.errors, 0);
	rig_close(&rig);
	return 0;
}

static void test_grants_wait_for_the_claims(void **state)
{
	come_back(2);
	assert_true(rig_view(&rig, 1).frozen);
	assert_non_null(strstr(rig_view(&rig, 1).waits_for, "the DLM to confirm"));
	rig_said(&rig, 2, CSV_DLM_SAID_CLAIMED, (struct csv_res){ 0 }, CSV_NL, rig.client[1] - 1);
	assert_true(rig_view(&rig, 1).frozen); /* that was about an earlier connection */
	adopted(2);
	assert_false(rig_view(&rig, 1).frozen);
	assert_true(rig_same(&rig, 7));
}

static void test_lost_lock_is_granted_after_the_replay(void **state)
{
	rig_said(&rig, 1, CSV_DLM_SAID_GRANT, inode, CSV_EX, request);
	come_back(2);
	assert_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	rig_said(&rig, 2, CSV_DLM_SAID_LOST, inode, CSV_NL, 0);
	adopted(2);
	assert_non_null(rig_take(&rig, 2, CSV_MSG_FENCED));
	assert_null(rig_take(&rig, 1, CSV_MSG_GRANT));
	recover();
	assert_int_equal(rig_take(&rig, 1, CSV_MSG_GRANT)->seq, request);
}

/* The DLM adopts nothing before a dead node is recovered, so a recovery must not wait for the claims. */
static void test_mount_recovers_others_while_it_claims(void **state)
{
	come_back(2);
	rig_gone(&rig, 1);
	regroup(3, true);
	rig_expel(&rig, 1, 3);
	while (rig_obey(&rig, 2, CSV_OK))
		;
	assert_true(csv_machine_expelled(rig.m[0], 3));
	assert_true(rig_view(&rig, 1).frozen);
	adopted(2);
	assert_false(rig_view(&rig, 1).frozen);
}

static void test_new_member_knows_of_the_claims(void **state)
{
	come_back(2);
	restart(3);
	come_back(3);
	adopted(3);
	assert_true(rig_same(&rig, 7));
	assert_true(rig_view(&rig, 3).frozen);
	adopted(2);
	assert_false(rig_view(&rig, 3).frozen);
}

/* Release 644b06f could not load a state with claims.  It ignores the confirmation. */
static void test_version_8_does_not_wait(void **state)
{
	come_back(2);
	rig.versions[2][0] = rig.versions[2][1] = 8;
	restart(3);
	come_back(3);
	assert_int_equal(csv_machine_version(rig.m[0]), 8);
	assert_false(rig_view(&rig, 1).frozen);
	adopted(2);
	adopted(3);
	assert_true(rig_same(&rig, 7));
}

/* csvfs crashes when it has sent HELLO, and its keeper does not have the connection yet. */
static void test_closed_connection_keeps_the_orphans(void **state)
{
	rig_hello(&rig, 2);
	rig_gone(&rig, 2);
	assert_null(rig_order(&rig, 2, CSV_DLM_DO_DROP));
	rig_timers(&rig, 1); /* no successor comes in time */
	recover();
	assert_non_null(rig_order(&rig, 2, CSV_DLM_DO_DROP));
}

static void recover_former_life(uint32_t slot)
{
	rig_record(&rig, 1,
		   &(struct csv_msg){ .type = CSV_MSG_DIRTY, .slot = { .slot = slot, .incarnation = 3, .nodeid = 2 } });
	rig_record(&rig, 1, &(struct csv_msg){ .type = CSV_MSG_OVER, .slot = { .slot = slot, .incarnation = 3 } });
	rig_record(&rig, 1,
		   &(struct csv_msg){ .type = CSV_MSG_DIRTY, .slot = { .slot = slot, .incarnation = 4, .nodeid = 2 } });
	recover();
	assert_int_equal(rig_view(&rig, 1).out, 2);
}

static void test_former_life_leaves_the_orphans(void **state)
{
	recover_former_life(5);
	rig_hello(&rig, 2);
	recover_former_life(6);
	assert_null(rig_order(&rig, 2, CSV_DLM_DO_DROP));
}

static bool answer(void *arg, const uint8_t *uuid)
{
	return *(bool *)arg;
}

static bool leaves(unsigned node, bool may_claim)
{
	return csv_machine_dlm_unused(rig.m[node - 1], rig_volume, answer, &may_claim);
}

/* All csvlockds have restarted, and node 2's csvfs is slow to connect.  A fenced one never does. */
static void test_lockspace_stays_until_the_slots_are_known(void **state)
{
	const struct csv_msg *compare;

	for (unsigned node = 1; node <= 3; node++)
		rig_restart(&rig, node);
	regroup(7, false);
	assert_false(leaves(2, true));
	assert_true(leaves(2, false));
	come_back(1);
	assert_false(leaves(2, true));
	rig_timers(&rig, 1);
	compare = rig_take(&rig, 1, CSV_MSG_DIRTY);
	assert_non_null(compare);
	rig_record(&rig, 1, &(struct csv_msg){ .type = CSV_MSG_DONE, .seq = compare->seq });
	assert_true(leaves(2, true));
}

/* csvfs crashes in the middle of an answer, before it has declared its locks. */
static void test_half_an_answer_is_forgotten(void **state)
{
	rig_hello(&rig, 2);
	rig_record(&rig, 2, &(struct csv_msg){ .type = CSV_MSG_HO_FILE });
	rig_record(&rig, 2, &(struct csv_msg){ .type = CSV_MSG_RESTART });
	rig_record(&rig, 2, &(struct csv_msg){ .type = CSV_MSG_HO_FILE });
	rig_record(&rig, 2, &(struct csv_msg){ .type = CSV_MSG_HO_ANSWER, .ho.nfiles = 1 });
	assert_false(rig.closed[1]);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_grants_wait_for_the_claims),
		TEST(test_lost_lock_is_granted_after_the_replay),
		TEST(test_mount_recovers_others_while_it_claims),
		TEST(test_new_member_knows_of_the_claims),
		TEST(test_version_8_does_not_wait),
		TEST(test_closed_connection_keeps_the_orphans),
		TEST(test_former_life_leaves_the_orphans),
		TEST(test_lockspace_stays_until_the_slots_are_known),
		TEST(test_half_an_answer_is_forgotten),
	};

	return cmocka_run_group_tests_name("machine while a mount claims its DLM locks", tests, NULL, NULL);
}
