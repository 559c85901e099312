/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A fence that was asked for on one side of a split: after the merge it counts only if it had succeeded. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "tests/unit/machine_rig.h"

static struct rig rig;

static void regroup(unsigned mask)
{
	rig_group(&rig, mask, true);
	rig_settle(&rig);
}

/* Node 1 is cut off and asks for the fence of node 2.  Node 2 recovers node 1. */
static void lose_a_split(unsigned nnodes, enum csv_lock_engine engine, bool loser_restarts)
{
	unsigned all = (1u << nnodes) - 1;

	rig_open_beating(&rig, nnodes);
	rig.engine = engine;
	rig_mount_all(&rig);
	rig_group(&rig, 1, true);
	regroup(all & ~1u);
	rig_expel(&rig, 1, 2);
	assert_false(csv_machine_expelled(rig.m[0], 2) || csv_machine_expel_void(rig.m[0], 2));
	while (rig_obey(&rig, 2, CSV_OK))
		;
	if (loser_restarts)
		rig_restart(&rig, 1);
	regroup(all);
	assert_null(rig_take(&rig, 2, CSV_MSG_FENCED));
	assert_int_equal(rig_view(&rig, 2).live, all & ~1u);
	assert_true(csv_machine_expel_void(rig.m[0], 2));
	assert_true(rig_same(&rig, all));
	rig_close(&rig);
}

/* With two nodes the loser has quorum too. */
static void test_failed_fence_spares_the_winner(void **state)
{
	for (unsigned nnodes = 2; nnodes <= 3; nnodes++) {
		for (unsigned restarts = 0; restarts < 2; restarts++) {
			lose_a_split(nnodes, CSV_ENGINE_CPG, restarts);
			lose_a_split(nnodes, CSV_ENGINE_DLM, restarts);
		}
	}
}

/* Node 1 starts alone, knows of no mount, and confirms the fence.  The DLM may have given node 2's locks away. */
static void test_confirmed_fence_is_repeated(void **state)
{
	rig_open_beating(&rig, 2);
	rig.engine = CSV_ENGINE_DLM;
	rig_mount(&rig, 2, 1);
	regroup(2);
	rig_restart(&rig, 1);
	regroup(1);
	rig_expel(&rig, 1, 2);
	assert_true(csv_machine_expelled(rig.m[0], 2));
	regroup(3);
	assert_non_null(rig_take(&rig, 2, CSV_MSG_FENCED));
	rig_close(&rig);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_failed_fence_spares_the_winner),
		cmocka_unit_test(test_confirmed_fence_is_repeated),
	};

	return cmocka_run_group_tests_name("fences across a split", tests, NULL, NULL);
}
