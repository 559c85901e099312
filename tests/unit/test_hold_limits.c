/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Holds that do not wait for another node, or not for long, and the lock cache of a node without a path. */
#include <string.h>

#include "fs/lock/cache.h"
#include "script_engine.h"

#define GROUP csv_res(CSV_RES_AG, 3)
#define INODE csv_res(CSV_RES_INODE, 10)

static struct csv_fs fs;
static struct csv_workq *workq;
static struct csv_locks *locks;

enum kind { SHARED, QUEUED, IF_FREE, SHORT_WAIT, LONG_WAIT };

/* An operation that names one lock. */
struct job {
	struct csv_op op;
	struct csv_res res;
	enum kind kind;
	_Atomic enum csv_err result; /* CSV_WAIT while it is parked */
};

static void job_run(struct csv_op *op)
{
	struct job *j = csv_list_entry(op, struct job, op);
	enum csv_err err;

	if (j->kind == SHARED || j->kind == QUEUED)
		err = csv_hold(op, j->res, j->kind == SHARED ? CSV_PR : CSV_EX);
	else if (j->kind == IF_FREE)
		err = csv_hold_if_free(op, j->res);
	else
		err = csv_hold_within(op, j->res, j->kind == SHORT_WAIT ? 20 : 60000);
	if (err == CSV_WAIT)
		csv_op_park(op);
	else
		j->result = err;
}

static void start(struct job *j, struct csv_res res, enum kind kind)
{
	*j = (struct job){ .res = res, .kind = kind, .result = CSV_WAIT };
	csv_op_init(&j->op, locks, job_run, NULL);
	job_run(&j->op);
}

static void expect(struct job *j, enum csv_err result)
{
	EVENTUALLY(j->result != CSV_WAIT);
	assert_int_equal(j->result, result);
	csv_op_done(&j->op);
}

static const char *name_of(struct csv_res res)
{
	return res.type == CSV_RES_AG ? "G" : "I";
}

static int setup(void **state)
{
	static const struct csv_lock_row rows[CSV_RES_TYPES];

	fs.env = csv_env_system();
	script_begin();
	script.name = name_of;
	assert_int_equal(csv_workq_new(1, &workq), CSV_OK);
	assert_int_equal(csv_locks_new(&fs, workq, &script.engine, rows, &locks), CSV_OK);
	return 0;
}

static int teardown(void **state)
{
	csv_locks_free(locks);
	csv_workq_free(workq);
	script_end();
	return 0;
}

static void test_if_free_is_shared_until_another_node_wants_it(void **state)
{
	struct job first, second, third;

	start(&first, GROUP, IF_FREE);
	granted(GROUP, CSV_EX);
	EVENTUALLY(first.result == CSV_OK);
	start(&second, GROUP, IF_FREE);
	expect(&second, CSV_OK);
	bast(GROUP, CSV_EX);
	EVENTUALLY((start(&third, GROUP, IF_FREE), csv_op_done(&third.op), third.result == CSV_BUSY));
	csv_op_done(&first.op);
	EVENTUALLY(csv_locks_mode(locks, GROUP) == CSV_NL);
}

static void test_if_free_does_not_join_a_queued_request(void **state)
{
	struct job patient, other;

	start(&patient, GROUP, QUEUED);
	start(&other, GROUP, IF_FREE);
	expect(&other, CSV_BUSY);
	granted(GROUP, CSV_EX);
	expect(&patient, CSV_OK);
}

static void test_a_timed_hold_gives_up_and_its_request_stays(void **state)
{
	struct job patient, hasty;

	start(&patient, GROUP, LONG_WAIT);
	start(&hasty, GROUP, SHORT_WAIT);
	expect(&hasty, CSV_BUSY);
	assert_true(csv_locks_pending_ms(locks, GROUP) > 0);
	granted(GROUP, CSV_EX);
	expect(&patient, CSV_OK);
	LOG("G:EX");
	bast(GROUP, CSV_EX); /* the timer does not sleep on until the long wait would have ended */
	LOG("G:EX G-NL");
}

static void test_only_an_unused_lock_is_released(void **state)
{
	struct job j;

	start(&j, GROUP, QUEUED);
	granted(GROUP, CSV_EX);
	expect(&j, CSV_OK);
	assert_false(csv_locks_release_unused(locks, GROUP));
	start(&j, GROUP, QUEUED);
	expect(&j, CSV_OK);
	assert_false(csv_locks_release_unused(locks, GROUP));
	assert_true(csv_locks_release_unused(locks, GROUP));
	LOG("G:EX G-NL");
}

static void test_no_request_without_a_path(void **state)
{
	struct job j;

	csv_locks_path(locks, true);
	start(&j, INODE, SHARED);
	LOG("");
	csv_locks_path(locks, false);
	LOG("I:PR");
	granted(INODE, CSV_PR);
	expect(&j, CSV_OK);
}

static struct csv_flag path_is_back;

static void wait_for_lun(struct csv_work *work)
{
	csv_flag_wait(&path_is_back, UINT64_MAX);
}

static void test_a_shared_lock_is_given_up_while_all_workers_wait(void **state)
{
	static struct csv_work blocked = { .fn = wait_for_lun };
	struct job j;

	start(&j, INODE, SHARED);
	granted(INODE, CSV_PR);
	expect(&j, CSV_OK);
	csv_flag_init(&path_is_back);
	csv_workq_add(workq, &blocked);
	bast(INODE, CSV_EX);
	LOG("I:PR I-NL");
	csv_flag_raise(&path_is_back);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_if_free_is_shared_until_another_node_wants_it),
		T(test_if_free_does_not_join_a_queued_request),
		T(test_a_timed_hold_gives_up_and_its_request_stays),
		T(test_only_an_unused_lock_is_released),
		T(test_no_request_without_a_path),
		T(test_a_shared_lock_is_given_up_while_all_workers_wait),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
