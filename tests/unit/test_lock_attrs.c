/* SPDX-License-Identifier: GPL-2.0-or-later */
/* When the kernel may cache an inode's attributes, and when they are invalidated (fs/lock/attrs.h). */
#include "fs/lock/attrs.h"
#include "fs/lock/cache.h"
#include "script_engine.h"

#define INO 10u
#define NODE 4711u
#define INODE csv_res(CSV_RES_INODE, INO)

static struct csv_fs fs;
static struct csv_workq *workq;
static struct csv_locks *locks;
static _Atomic unsigned absent; /* so many invalidations find no inode */

/* Shows in the engine's log as "inode!NL". */
static bool invalidate(void *arg, uint64_t node)
{
	script_note(csv_res(CSV_RES_INODE, node == NODE ? INO : 0), '!', CSV_NL, "");
	return !absent || !absent--;
}

static void hold(struct csv_op *op, enum csv_mode mode)
{
	csv_op_init(op, locks, NULL, NULL);
	if (csv_hold(op, INODE, mode) == CSV_WAIT)
		granted(INODE, CSV_EX);
	assert_int_equal(csv_hold(op, INODE, mode), CSV_OK);
}

static bool ask(enum csv_attrs_request request, uint32_t thread)
{
	struct csv_op op;
	bool cached;

	hold(&op, CSV_PR);
	cached = csv_attrs_grant(locks, INO, NODE, request, thread);
	csv_op_done(&op);
	return cached;
}

static void cache(void)
{
	assert_false(ask(CSV_ATTRS_LOOKUP, 1));
	assert_true(ask(CSV_ATTRS_GETATTR, 1));
}

static int setup(void **state)
{
	static const struct csv_lock_row rows[CSV_RES_TYPES];

	fs.env = csv_env_system();
	script_begin();
	assert_int_equal(csv_workq_new(1, &workq), CSV_OK);
	assert_int_equal(csv_locks_new(&fs, workq, &script.engine, rows, &locks), CSV_OK);
	csv_attrs_on_invalidate(locks, invalidate, NULL);
	return 0;
}

static int teardown(void **state)
{
	csv_locks_free(locks);
	csv_workq_free(workq);
	script_end();
	return 0;
}

static void test_kernel_must_have_the_inode_and_a_reply(void **state)
{
	assert_false(ask(CSV_ATTRS_LOOKUP, 1));
	assert_false(ask(CSV_ATTRS_LOOKUP, 1));
	assert_false(ask(CSV_ATTRS_GETATTR, 2));
	assert_true(ask(CSV_ATTRS_GETATTR, 2));
	assert_true(ask(CSV_ATTRS_LOOKUP, 3));
	csv_attrs_evicted(locks, INO);
	assert_false(ask(CSV_ATTRS_LOOKUP, 3));
}

static void test_change_invalidates_once(void **state)
{
	struct csv_op change;

	cache();
	for (int i = 0; i < 2; i++) {
		hold(&change, CSV_EX);
		assert_false(ask(CSV_ATTRS_GETATTR, 1));
		csv_op_done(&change);
		assert_string_equal(script.log, "inode:PR inode!NL");
	}
	assert_true(ask(CSV_ATTRS_LOOKUP, 1));
}

static void test_invalidation_comes_before_the_unlock(void **state)
{
	cache();
	bast(INODE, CSV_PR);
	LOG("inode:PR inode-PR");
	bast(INODE, CSV_EX);
	LOG("inode:PR inode-PR inode!NL inode-NL");
}

static void test_withdrawal_invalidates(void **state)
{
	cache();
	csv_locks_out(locks, CSV_FENCED);
	assert_string_equal(script.log, "inode:PR inode!NL");
}

static uint64_t stopped_clock(struct csv_env *env)
{
	return 1;
}

static void test_invalidation_waits_for_a_lookup_in_flight(void **state)
{
	static struct csv_env env = { .mono_ns = stopped_clock };
	struct csv_op change;

	csv_locks_free(locks);
	fs.env = &env;
	assert_int_equal(csv_locks_new(&fs, workq, &script.engine, NULL, &locks), CSV_OK);
	csv_attrs_on_invalidate(locks, invalidate, NULL);
	cache();
	assert_true(ask(CSV_ATTRS_LOOKUP, 1));
	absent = 2;
	hold(&change, CSV_EX);
	csv_op_done(&change);
	assert_string_equal(script.log, "inode:PR inode!NL inode!NL inode!NL");
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_kernel_must_have_the_inode_and_a_reply),	   T(test_change_invalidates_once),
		T(test_invalidation_comes_before_the_unlock),	   T(test_withdrawal_invalidates),
		T(test_invalidation_waits_for_a_lookup_in_flight),
	};

	return cmocka_run_group_tests_name("attributes in the kernel", tests, NULL, NULL);
}
