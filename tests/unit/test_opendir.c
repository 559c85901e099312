/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Open directories: no message before another node wants inode.I; then open.I first. */
#include <string.h>

#include "fs/lock/cache.h"
#include "fs/lock/opendir.h"
#include "script_engine.h"

#define DIR 10u
#define INODE csv_res(CSV_RES_INODE, DIR)
#define OPEN csv_res(CSV_RES_OPEN, DIR)

static struct rig {
	struct csv_fs fs;
	struct csv_workq *workq;
	struct csv_locks *locks;
	enum csv_err refuse; /* what a request for open.I is told; OK: it is taken */
} rig;

static enum csv_err answer(struct csv_res res)
{
	return res.type == CSV_RES_OPEN ? rig.refuse : CSV_OK;
}

static int setup(void **state)
{
	static const struct csv_lock_row rows[CSV_RES_TYPES] = { [CSV_RES_OPEN] = { .given_up = true } };

	memset(&rig, 0, sizeof(rig));
	rig.fs.env = csv_env_system();
	script_begin();
	script.answer = answer;
	assert_int_equal(csv_workq_new(2, &rig.workq), CSV_OK);
	assert_int_equal(csv_locks_new(&rig.fs, rig.workq, &script.engine, rows, &rig.locks), CSV_OK);
	return 0;
}
static int teardown(void **state)
{
	csv_locks_free(rig.locks);
	csv_workq_free(rig.workq);
	script_end();
	return 0;
}

/* An operation with one lock, which it keeps until csv_op_done(). */
struct job {
	struct csv_op op;
	struct csv_res res;
	enum csv_mode mode;
	bool opens, plain, noqueue;
	enum csv_err last;
	_Atomic int ready, failed;
};

static void job_run(struct csv_op *op)
{
	struct job *j = csv_list_entry(op, struct job, op);

	j->last = j->noqueue ? csv_hold_noqueue(op, j->res, j->mode) : csv_hold(op, j->res, j->mode);
	if (j->opens && !csv_op_waits(op))
		j->last = j->plain ? csv_plain_open(op, DIR) : csv_dir_open(op, DIR);
	if (csv_op_waits(op))
		csv_op_park(op);
	else
		j->ready++;
}
static void job_fail(struct csv_op *op, enum csv_err err)
{
	csv_list_entry(op, struct job, op)->failed = (int)err;
}
static void job_start(struct job *j, struct csv_res res, enum csv_mode mode)
{
	csv_op_init(&j->op, rig.locks, job_run, job_fail);
	j->res = res;
	j->mode = mode;
	job_run(&j->op);
}

/* The directory is open, and inode.I cached in PR. */
static void open_dir(void)
{
	struct job j = { .opens = true };

	job_start(&j, INODE, CSV_PR);
	if (csv_locks_mode(rig.locks, INODE) == CSV_NL)
		granted(INODE, CSV_PR);
	EVENTUALLY(j.ready == 1);
	assert_int_equal(j.last, CSV_OK);
	csv_op_done(&j.op);
}

static void test_asks_when_another_wants_the_inode(void **state)
{
	open_dir();
	open_dir();
	LOG("inode:PR");
	bast(INODE, CSV_EX);
	LOG("inode:PR open:PR");
	granted(OPEN, CSV_PR);
	LOG("inode:PR open:PR inode-NL");
	bast(OPEN, CSV_EX);
	csv_dir_close(rig.locks, DIR);
	usleep(30000); /* longer than the minimum hold */
	LOG("inode:PR open:PR inode-NL");
	csv_dir_close(rig.locks, DIR);
	LOG("inode:PR open:PR inode-NL open-NL");
}

/* open.I stays, so that the inode's lock may come and go. */
static void test_asks_once(void **state)
{
	struct job j = { 0 };

	open_dir();
	bast(INODE, CSV_EX);
	LOG("inode:PR open:PR");
	granted(OPEN, CSV_PR);
	LOG("inode:PR open:PR inode-NL");
	job_start(&j, INODE, CSV_PR);
	LOG("inode:PR open:PR inode-NL inode:PR");
	granted(INODE, CSV_PR);
	EVENTUALLY(j.ready == 1);
	csv_op_done(&j.op);
	bast(INODE, CSV_EX);
	LOG("inode:PR open:PR inode-NL inode:PR inode-NL");
	csv_dir_close(rig.locks, DIR);
	LOG("inode:PR open:PR inode-NL inode:PR inode-NL open-NL");
}

static void test_shared_readers_need_nothing(void **state)
{
	struct job j = { 0 };

	job_start(&j, INODE, CSV_EX);
	granted(INODE, CSV_EX);
	EVENTUALLY(j.ready == 1);
	csv_op_done(&j.op);
	open_dir();
	bast(INODE, CSV_PR);
	LOG("inode:EX inode-PR");
	csv_dir_close(rig.locks, DIR);
}

/* A directory that is listed and then changed: no message more, unless somebody else is known to wait. */
static void test_own_upgrade(void **state)
{
	struct job j = { 0 }, k = { 0 };

	open_dir();
	job_start(&j, INODE, CSV_EX);
	LOG("inode:PR inode-NL inode:EX");
	granted(INODE, CSV_EX);
	EVENTUALLY(j.ready == 1);
	csv_op_done(&j.op);
	bast(INODE, CSV_PR);
	LOG("inode:PR inode-NL inode:EX inode-PR");
	bast(INODE, CSV_EX);
	job_start(&k, INODE, CSV_EX);
	LOG("inode:PR inode-NL inode:EX inode-PR open:PR");
	granted(OPEN, CSV_PR);
	LOG("inode:PR inode-NL inode:EX inode-PR open:PR inode-NL inode:EX");
	granted(INODE, CSV_EX);
	EVENTUALLY(k.ready == 1);
	csv_op_done(&k.op);
	csv_dir_close(rig.locks, DIR);
}

/* Who wants to free it on this node finds it in use without asking anybody, and keeps new openers out. */
static void test_freed_on_this_node(void **state)
{
	struct job free = { .noqueue = true }, again = { .noqueue = true }, late = { .opens = true };

	open_dir();
	job_start(&free, OPEN, CSV_EX);
	assert_int_equal(free.last, CSV_BUSY);
	csv_op_done(&free.op);
	csv_dir_close(rig.locks, DIR);
	LOG("inode:PR");
	job_start(&again, OPEN, CSV_EX);
	LOG("inode:PR open:EX?");
	granted(OPEN, CSV_EX);
	EVENTUALLY(again.ready == 1);
	job_start(&late, INODE, CSV_PR);
	assert_int_equal(late.ready, 0);
	csv_op_done(&again.op);
	EVENTUALLY(late.ready == 1);
	assert_int_equal(late.last, CSV_OK);
	csv_op_done(&late.op);
	job_start(&free, OPEN, CSV_EX);
	assert_int_equal(free.last, CSV_BUSY);
	csv_op_done(&free.op);
	csv_dir_close(rig.locks, DIR);
}

static void test_kept_until_the_kernel_forgets_it(void **state)
{
	struct job busy = { .noqueue = true }, free = { .noqueue = true };

	assert_false(csv_dir_forget(rig.locks, DIR));
	assert_true(csv_dir_keep(rig.locks, DIR));
	open_dir();
	csv_dir_close(rig.locks, DIR);
	job_start(&busy, OPEN, CSV_EX);
	assert_int_equal(busy.last, CSV_BUSY);
	csv_op_done(&busy.op);
	assert_true(csv_dir_forget(rig.locks, DIR));
	assert_false(csv_dir_forget(rig.locks, DIR));
	job_start(&free, OPEN, CSV_EX);
	LOG("inode:PR open:EX?");
	granted(OPEN, CSV_EX);
	EVENTUALLY(free.ready == 1);
	assert_false(csv_dir_keep(rig.locks, DIR)); /* it is being freed */
	csv_op_done(&free.op);
}

/* L3: the request is forgotten with csvlockd; inode.I is still ours to declare, and goes once open.I has come. */
static void test_csvlockd_lost_in_between(void **state)
{
	open_dir();
	bast(INODE, CSV_EX);
	LOG("inode:PR open:PR");
	csv_locks_freeze(rig.locks);
	assert_int_equal(csv_locks_mode(rig.locks, INODE), CSV_PR);
	csv_locks_thaw(rig.locks);
	LOG("inode:PR open:PR open:PR");
	granted(OPEN, CSV_PR);
	LOG("inode:PR open:PR open:PR inode-NL");
	csv_dir_close(rig.locks, DIR);
}

static void test_closed_in_between(void **state)
{
	open_dir();
	bast(INODE, CSV_EX);
	LOG("inode:PR open:PR");
	csv_dir_close(rig.locks, DIR);
	LOG("inode:PR open:PR inode-NL");
	granted(OPEN, CSV_PR);
	LOG("inode:PR open:PR inode-NL open-NL");
}

/* Nobody waits for ever for what cannot be had. */
static void test_refused(void **state)
{
	open_dir();
	rig.refuse = CSV_NOMEM;
	bast(INODE, CSV_EX);
	LOG("inode:PR inode-NL");
	assert_int_equal(csv_dirs_close(rig.locks), 1);
	assert_int_equal(csv_dirs_close(rig.locks), 0);
}

static void hold_inode(struct job *j, enum csv_mode mode)
{
	job_start(j, INODE, mode);
	granted(INODE, mode);
	EVENTUALLY(j->ready == 1);
}

/* Unlike a directory, an open file is never left unguarded. */
/* Safety rules: U4 */
static void test_own_upgrade_of_a_file(void **state)
{
	struct job open = { .opens = true, .plain = true }, write = { 0 };

	hold_inode(&open, CSV_PR);
	csv_op_done(&open.op);
	job_start(&write, INODE, CSV_EX);
	SETTLE();
	LOG("inode:PR open:PR");
	granted(OPEN, CSV_PR);
	LOG("inode:PR open:PR inode-NL inode:EX");
	granted(INODE, CSV_EX);
	EVENTUALLY(write.ready == 1);
	csv_op_done(&write.op);
	csv_plain_close(rig.locks, DIR);
	LOG("inode:PR open:PR inode-NL inode:EX open-NL");
}

/* No message is needed to free it, but this node's own opens still count, and still have to wait. */
static void test_created_here(void **state)
{
	struct job made = { .opens = true, .plain = true }, late = { .opens = true, .plain = true };

	hold_inode(&made, CSV_EX);
	csv_inode_created(rig.locks, DIR);
	assert_int_equal(csv_hold_noqueue(&made.op, OPEN, CSV_EX), CSV_BUSY);
	csv_plain_close(rig.locks, DIR);
	assert_int_equal(csv_hold_noqueue(&made.op, OPEN, CSV_EX), CSV_OK);
	LOG("inode:EX");
	job_start(&late, INODE, CSV_PR);
	granted(OPEN, CSV_PR);
	SETTLE();
	assert_int_equal(late.ready, 0);
	csv_op_done(&made.op);
	EVENTUALLY(late.ready == 1);
	csv_op_done(&late.op);
	csv_plain_close(rig.locks, DIR);
}

/* The answer is good only for as long as inode.I stays in EX. */
/* Safety rules: U4 */
static void test_probe(void **state)
{
	struct job j = { 0 };

	hold_inode(&j, CSV_EX);
	csv_open_probe(rig.locks, DIR);
	denied(OPEN);
	assert_false(csv_inode_is_only_here(rig.locks, DIR));
	csv_open_probe(rig.locks, DIR);
	granted(OPEN, CSV_EX);
	assert_true(csv_inode_is_only_here(rig.locks, DIR));
	LOG("inode:EX open:EX? open:EX? open-NL");
	csv_op_done(&j.op);
	bast(INODE, CSV_PR);
	LOG("inode:EX open:EX? open:EX? open-NL inode-PR");
	assert_false(csv_inode_is_only_here(rig.locks, DIR));
}

/* Otherwise the node that gets inode.I next would take the probe for an open, and never free the file. */
static void test_probe_ends_before_the_inode_goes(void **state)
{
	struct job j = { 0 };

	hold_inode(&j, CSV_EX);
	csv_open_probe(rig.locks, DIR);
	csv_op_done(&j.op);
	bast(INODE, CSV_EX);
	SETTLE();
	LOG("inode:EX open:EX?");
	granted(OPEN, CSV_EX);
	LOG("inode:EX open:EX? open-NL inode-NL");
}

/* An operation that waits for inode.I keeps open.I from going down, so the grant itself has to end the inode's wait. */
static void test_probe_of_an_operation_that_waits(void **state)
{
	struct job reader = { 0 }, marker = { .res = INODE, .mode = CSV_EX };

	hold_inode(&reader, CSV_PR);
	csv_op_init(&marker.op, rig.locks, job_run, job_fail);
	assert_int_equal(csv_hold(&marker.op, INODE, CSV_EX), CSV_WAIT);
	assert_int_equal(csv_hold_noqueue(&marker.op, OPEN, CSV_EX), CSV_WAIT);
	csv_op_park(&marker.op);
	SETTLE();
	bast(INODE, CSV_EX);
	csv_op_done(&reader.op);
	LOG("inode:PR open:EX?");
	granted(OPEN, CSV_EX);
	LOG("inode:PR open:EX? inode-NL inode:EX");
	granted(INODE, CSV_EX);
	EVENTUALLY(marker.ready == 1);
	csv_op_done(&marker.op);
}

/* A checkpoint tests for open.I of an image without taking inode.I. */
static void test_file_becomes_an_image(void **state)
{
	struct job open = { .opens = true, .plain = true };

	hold_inode(&open, CSV_EX);
	csv_plain_publish(rig.locks, DIR);
	csv_op_done(&open.op);
	granted(OPEN, CSV_PR);
	assert_true(csv_hold_pinned(rig.locks, OPEN));
	csv_plain_close(rig.locks, DIR);
	LOG("inode:EX open:PR open-NL");
}

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_asks_when_another_wants_the_inode),
		TEST(test_asks_once),
		TEST(test_shared_readers_need_nothing),
		TEST(test_own_upgrade),
		TEST(test_freed_on_this_node),
		TEST(test_kept_until_the_kernel_forgets_it),
		TEST(test_csvlockd_lost_in_between),
		TEST(test_closed_in_between),
		TEST(test_refused),
		TEST(test_own_upgrade_of_a_file),
		TEST(test_created_here),
		TEST(test_probe),
		TEST(test_probe_ends_before_the_inode_goes),
		TEST(test_probe_of_an_operation_that_waits),
		TEST(test_file_becomes_an_image),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
