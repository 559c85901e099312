/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A csvlockd that is back, and its csvfs is not: who is waited for, and who is not. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "tests/unit/machine_rig.h"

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
	rig_close(&rig);
	return 0;
}

/*
 * Two of three die, so nobody can say that they are out; node 2 boots and is back. Slot 1 is waited for. Slot 0 is
 * fenced, but not replayed yet: nodes 1 and 2 were a majority, so slot 1 may be in the middle of a replay.
 */
static void come_back(void)
{
	rig_group(&rig, 4, true);
	rig_settle(&rig);
	rig_restart(&rig, 2);
	rig_group(&rig, 6, false);
	rig_settle(&rig);
	assert_int_equal(rig_obey(&rig, 3, CSV_OK), 1);
	assert_int_equal(rig_view(&rig, 3).out, 3);
}

/* Whether its slot is being recovered: only then is there something to do. */
static bool is_out(void)
{
	return rig_take(&rig, 3, CSV_MSG_FENCE) != NULL;
}

/* All is recovered, and node 3 finds nothing else on disk: its state had no quorum for a while. */
static void go_on(void)
{
	const struct csv_msg *look;

	assert_int_equal(rig_obey(&rig, 3, CSV_OK), 3);
	assert_int_equal(rig_view(&rig, 3).out, 0);
	rig_timers(&rig, 3);
	look = rig_take(&rig, 3, CSV_MSG_DIRTY);
	assert_non_null(look);
	rig_record(&rig, 3, &(struct csv_msg){ .type = CSV_MSG_DONE, .seq = look->seq });
	assert_int_equal(rig_view(&rig, 3).frozen, 0);
	assert_true(rig_same(&rig, 6));
}

static void test_booted_anew(void **state)
{
	come_back();
	rig_ended(&rig, 2, false);
	rig_ended(&rig, 2, false);
	go_on();
	rig_ended(&rig, 2, false);
	assert_int_equal(rig_view(&rig, 3).frozen, 0);
}

/* Nobody else knows about node 2, and what node 3 looks at is its own. */
static void test_only_of_its_own_node(void **state)
{
	come_back();
	rig_ended(&rig, 3, false);
	assert_false(is_out());
	assert_int_equal(rig_view(&rig, 3).live, 4);
}

/* Corosync alone was started again: the csvfs is about to come back, and does. */
static void test_csvfs_lives(void **state)
{
	come_back();
	rig_ended(&rig, 2, true);
	assert_false(is_out());
	rig.again = true;
	rig_hello(&rig, 2);
	rig_ended(&rig, 2, false);
	rig_record(&rig, 2, &(struct csv_msg){ .type = CSV_MSG_REATTACH, .slot = { .slot = 1, .incarnation = 1 } });
	rig_ended(&rig, 2, false);
	rig_record(&rig, 2, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
	assert_non_null(rig_take(&rig, 2, CSV_MSG_ATTACHED));
	assert_int_equal(rig_view(&rig, 3).live, 6);
	assert_int_equal(rig_obey(&rig, 3, CSV_OK), 1);
	assert_int_equal(rig_view(&rig, 3).out, 0);
}

/* The csvfs that is there mounts: it is the next one, so the last one is over; and nothing of it is disturbed. */
static void test_next_csvfs_mounts(void **state)
{
	come_back();
	rig_hello(&rig, 2);
	rig_ended(&rig, 2, true);
	rig_lock(&rig, 2, csv_res(CSV_RES_MOUNT, 0), CSV_EX, 0);
	assert_null(rig_take(&rig, 2, CSV_MSG_GRANT)); /* so it can say nothing of the disk itself */
	go_on();
	assert_non_null(rig_take(&rig, 2, CSV_MSG_GRANT));
}

/* No view, no word: what it knows may be over. */
static void test_without_a_view(void **state)
{
	come_back();
	rig_group(&rig, 6, false);
	rig_ended(&rig, 2, false);
	assert_false(is_out());
	rig_ended(&rig, 2, false);
	assert_true(is_out());
}

/* ---- all csvlockds are started again at once, as an upgrade does ------------------------------- */

static void declare(unsigned node)
{
	rig.again = true;
	rig_hello(&rig, node);
	rig_record(&rig, node,
		   &(struct csv_msg){ .type = CSV_MSG_REATTACH, .slot = { .slot = node - 1, .incarnation = 1 } });
	rig_record(&rig, node, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
}

/* What node 1 finds in the slot table. */
static void find_others(void)
{
	for (uint32_t i = 1; i < 3; i++)
		rig_record(
		    &rig, 1,
		    &(struct csv_msg){ .type = CSV_MSG_DIRTY,
				       .slot = { .slot = i, .incarnation = 1, .pr_key = 101 + i, .nodeid = i + 1 } });
}

static void restart_all(void)
{
	for (unsigned n = 1; n <= 3; n++)
		rig_restart(&rig, n);
	rig_group(&rig, 1, false);
	rig_settle(&rig);
	declare(1);
	find_others();
}

/* Somebody is asked to look at the slot table, since nobody did with this state, and finds nothing new. */
static void look_again(void)
{
	for (unsigned n = 1; n <= 3; n++)
		rig_timers(&rig, n);
	for (unsigned n = 1; n <= 3; n++) {
		const struct csv_msg *look = rig_take(&rig, n, CSV_MSG_DIRTY);

		if (look)
			rig_record(&rig, n, &(struct csv_msg){ .type = CSV_MSG_DONE, .seq = look->seq });
	}
}

/* The first one is back, and its csvfs has looked at the disk, before the others are: nobody is fenced for that. */
static void test_all_restarted(void **state)
{
	restart_all();
	rig_group(&rig, 7, false);
	rig_settle(&rig);
	declare(2);
	declare(3);
	assert_null(rig_take(&rig, 1, CSV_MSG_FENCE));
	assert_int_equal(rig_view(&rig, 1).live, 7);
	look_again();
	assert_int_equal(rig_view(&rig, 1).frozen, 0);
	assert_true(rig_same(&rig, 7));
}

/* The same with a quorum without the last one. */
static void test_last_one_comes_late(void **state)
{
	for (unsigned n = 1; n <= 3; n++)
		rig_restart(&rig, n);
	rig_group(&rig, 3, false);
	rig_settle(&rig);
	declare(1);
	declare(2);
	find_others();
	assert_null(rig_take(&rig, 1, CSV_MSG_FENCE));
	assert_null(rig_take(&rig, 2, CSV_MSG_FENCE));
	rig_group(&rig, 7, false);
	rig_settle(&rig);
	declare(3);
	assert_int_equal(rig_view(&rig, 2).live, 7);
}

/* Whoever is not in corosync's ring is not waited for, whether that was known before his slot was found or not. */
static void test_others_without_power(void **state)
{
	for (unsigned n = 1; n <= 3; n++)
		rig_restart(&rig, n);
	rig_group(&rig, 3, false);
	rig_down(&rig, 4, 3);
	declare(1);
	declare(2);
	find_others();
	assert_int_equal(rig_view(&rig, 1).out, 4);
	assert_true(rig_take(&rig, 1, CSV_MSG_FENCE) || rig_take(&rig, 2, CSV_MSG_FENCE));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_booted_anew, open_three, close_rig),
		cmocka_unit_test_setup_teardown(test_only_of_its_own_node, open_three, close_rig),
		cmocka_unit_test_setup_teardown(test_csvfs_lives, open_three, close_rig),
		cmocka_unit_test_setup_teardown(test_next_csvfs_mounts, open_three, close_rig),
		cmocka_unit_test_setup_teardown(test_without_a_view, open_three, close_rig),
		cmocka_unit_test_setup_teardown(test_all_restarted, open_three, close_rig),
		cmocka_unit_test_setup_teardown(test_last_one_comes_late, open_three, close_rig),
		cmocka_unit_test_setup_teardown(test_others_without_power, open_three, close_rig),
	};

	return cmocka_run_group_tests_name("machine: what has ended", tests, NULL, NULL);
}
