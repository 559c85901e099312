/* SPDX-License-Identifier: GPL-2.0-or-later */
/* volume.0: first in the order, alone on its node, taken back when nobody waits any more; and a journal at rest. */
#include <semaphore.h>

#include "core.h"
#include "fs/lock/cache.h"
#include "fs/lock/volume.h"
#include "script_engine.h"

#define V CSV_VOLUME_RES
#define A csv_res(CSV_RES_INODE, 10)

static struct rig {
	struct core core;
	struct csv_workq *workq;
	struct csv_locks *locks;
	_Atomic unsigned quiesced;
	enum csv_err quiesce_err;
} rig;

static enum csv_err on_quiesce(void *arg)
{
	rig.quiesced++;
	return rig.quiesce_err;
}

static int setup(void **state)
{
	memset(&rig, 0, sizeof(rig));
	script_begin();
	core_make(&rig.core, 16384, 256);
	core_open(&rig.core);
	assert_ok(csv_workq_new(2, &rig.workq));
	assert_ok(csv_locks_new(&rig.core.fs, rig.workq, &script.engine, NULL, &rig.locks));
	csv_locks_on_quiesce(rig.locks, on_quiesce, NULL);
	return 0;
}

static int teardown(void **state)
{
	csv_locks_free(rig.locks);
	csv_workq_free(rig.workq);
	csv_fs_close(&rig.core.fs);
	core_free(&rig.core);
	script_end();
	return 0;
}

struct job {
	struct csv_op op;
	bool sole;
	struct csv_res also; /* a second lock, EX; type NONE: none */
	_Atomic int ready, failed;
};

static void job_run(struct csv_op *op)
{
	struct job *j = csv_list_entry(op, struct job, op);

	if (j->also.type != CSV_RES_NONE)
		csv_hold(op, j->also, CSV_EX); /* named first: the order is the cache's */
	if (j->sole)
		csv_hold_sole(op, V);
	else
		csv_volume_hold(op);
	if (csv_op_waits(op))
		csv_op_park(op);
	else
		j->ready++;
}
static void job_fail(struct csv_op *op, enum csv_err err)
{
	csv_list_entry(op, struct job, op)->failed = (int)err;
}
static void job_start(struct job *j, bool sole, struct csv_res also)
{
	memset(j, 0, sizeof(*j));
	j->sole = sole;
	j->also = also;
	csv_op_init(&j->op, rig.locks, job_run, job_fail);
	job_run(&j->op);
}
static const struct csv_res nothing;

/* An operation that waits for another lock keeps volume.0, whose number is higher but which comes first. */
static void test_first_in_order(void **state)
{
	struct job j;

	job_start(&j, false, A);
	granted(V, CSV_PR);
	SETTLE();
	assert_int_equal(j.ready, 0);
	bast(V, CSV_EX);
	SETTLE();
	assert_int_equal(csv_locks_mode(rig.locks, V), CSV_PR);
	granted(A, CSV_EX);
	EVENTUALLY(j.ready == 1);
	csv_op_done(&j.op);
	LOG("inode:EX volume:PR volume-NL");
	assert_int_equal(rig.quiesced, 1);
}

/* And the other way round it gives the inode up, so that whoever has the volume for himself may have it. */
static void test_gives_up_what_comes_behind(void **state)
{
	struct job j;

	job_start(&j, false, A);
	granted(A, CSV_EX);
	bast(A, CSV_EX);
	LOG("inode:EX volume:PR inode-NL");
	granted(V, CSV_PR);
	LOG("inode:EX volume:PR inode-NL inode:EX");
	granted(A, CSV_EX);
	EVENTUALLY(j.ready == 1);
	csv_op_done(&j.op);
}

/* EX and nobody else of this node; PR goes down before it is asked for, with all that this node has to write. */
static void test_sole(void **state)
{
	struct job pr, sole, late;

	job_start(&pr, false, nothing);
	granted(V, CSV_PR);
	EVENTUALLY(pr.ready == 1);
	job_start(&sole, true, nothing);
	job_start(&late, false, nothing);
	SETTLE();
	assert_int_equal(sole.ready + late.ready, 0);
	assert_int_equal(rig.quiesced, 0);
	csv_op_done(&pr.op);
	LOG("volume:PR volume-NL volume:EX");
	assert_int_equal(rig.quiesced, 1);
	granted(V, CSV_EX);
	EVENTUALLY(sole.ready == 1);
	SETTLE();
	assert_int_equal(late.ready, 0);
	csv_op_done(&sole.op);
	EVENTUALLY(late.ready == 1); /* EX is left, and enough */
	job_start(&sole, true, nothing);
	SETTLE();
	assert_int_equal(sole.ready, 0);
	csv_op_done(&late.op);
	EVENTUALLY(sole.ready == 1);
	csv_op_done(&sole.op);
	bast(V, CSV_PR);
	LOG("volume:PR volume-NL volume:EX volume-PR"); /* others may write too: nothing has to stop for that */
	assert_int_equal(rig.quiesced, 1);
}

/* A request that is given up is taken back, and what it is granted all the same is nobody's. */
static void test_cancel_request(void **state)
{
	struct job sole, late;

	job_start(&sole, true, nothing);
	LOG("volume:EX");
	csv_op_cancel(&sole.op, CSV_TIMEOUT);
	EVENTUALLY(sole.failed == CSV_TIMEOUT);
	LOG("volume:EX volume-NL");
	granted(V, CSV_EX); /* was on its way; the engine has the UNLOCK by now */
	EVENTUALLY(csv_locks_mode(rig.locks, V) == CSV_NL);
	job_start(&late, false, nothing);
	LOG("volume:EX volume-NL volume:PR");
	granted(V, CSV_PR);
	EVENTUALLY(late.ready == 1);
	csv_op_cancel(&late.op, CSV_TIMEOUT); /* waits for nothing */
	assert_int_equal(late.failed, 0);
	csv_op_done(&late.op);
}

/* Given up while this node's own operations are in the way: those who came behind go on at once. */
static void test_cancel_waiter(void **state)
{
	struct job pr, sole, late;

	job_start(&pr, false, nothing);
	granted(V, CSV_PR);
	EVENTUALLY(pr.ready == 1);
	job_start(&sole, true, nothing);
	job_start(&late, false, nothing);
	SETTLE();
	assert_int_equal(late.ready, 0);
	csv_op_cancel(&sole.op, CSV_TIMEOUT);
	EVENTUALLY(sole.failed == CSV_TIMEOUT && late.ready == 1);
	csv_op_done(&pr.op);
	csv_op_done(&late.op);
	LOG("volume:PR");
}

/* Others wait for less: that is asked for instead, or they would wait for what nobody wants any more. */
static void test_cancel_one_of_two(void **state)
{
	struct job sole, late;

	job_start(&sole, true, nothing);
	job_start(&late, false, nothing);
	csv_op_cancel(&sole.op, CSV_TIMEOUT);
	EVENTUALLY(sole.failed == CSV_TIMEOUT);
	LOG("volume:EX volume-NL volume:PR");
	granted(V, CSV_PR);
	EVENTUALLY(late.ready == 1);
	csv_op_done(&late.op);
}

static struct csv_op *given_up[2];

static bool is_given_up(struct csv_op *op)
{
	return op == given_up[0] || op == given_up[1];
}

/* Several at once: whoever else waits is served as before. */
static void test_cancel_some(void **state)
{
	struct job first, second, third, late;

	job_start(&first, true, nothing);
	job_start(&second, false, nothing);
	job_start(&third, true, nothing);
	csv_ops_cancel(rig.locks, is_given_up, CSV_INTR);
	given_up[0] = &first.op;
	given_up[1] = &third.op;
	csv_ops_cancel(rig.locks, is_given_up, CSV_INTR);
	EVENTUALLY(first.failed == CSV_INTR && third.failed == CSV_INTR);
	LOG("volume:EX volume-NL volume:PR");
	granted(V, CSV_PR);
	EVENTUALLY(second.ready == 1);
	given_up[0] = &second.op;
	csv_ops_cancel(rig.locks, is_given_up, CSV_INTR); /* waits for nothing */
	csv_op_done(&second.op);
	job_start(&late, false, nothing);
	EVENTUALLY(late.ready == 1);
	assert_int_equal(second.failed, 0);
	csv_op_done(&late.op);
}

/* For as much: the request stays. */
static void test_cancel_one_of_two_soles(void **state)
{
	struct job first, second;

	job_start(&first, true, nothing);
	job_start(&second, true, nothing);
	csv_op_cancel(&first.op, CSV_TIMEOUT);
	EVENTUALLY(first.failed == CSV_TIMEOUT);
	granted(V, CSV_EX);
	EVENTUALLY(second.ready == 1);
	csv_op_done(&second.op);
	LOG("volume:EX");
}

/* A node that cannot stop properly keeps the lock, and is out. */
static void test_quiesce_fails(void **state)
{
	struct job pr;

	rig.quiesce_err = CSV_IO;
	job_start(&pr, false, nothing);
	granted(V, CSV_PR);
	EVENTUALLY(pr.ready == 1);
	SETTLE();
	bast(V, CSV_EX);
	csv_op_done(&pr.op);
	EVENTUALLY(csv_fs_state(&rig.core.fs) == CSV_WITHDRAWN);
	assert_int_equal(csv_locks_mode(rig.locks, V), CSV_PR);
	LOG("volume:PR");
}

/* Pinned from a thread: nobody gets the volume until it is unpinned. */
static void test_pin(void **state)
{
	struct job pr;

	job_start(&pr, false, nothing);
	granted(V, CSV_PR);
	EVENTUALLY(pr.ready == 1);
	assert_ok(csv_volume_pin(rig.locks, UINT64_MAX));
	csv_op_done(&pr.op);
	SETTLE();
	bast(V, CSV_EX);
	SETTLE();
	assert_ok(csv_volume_pin(rig.locks, UINT64_MAX)); /* who has begun goes on */
	csv_volume_unpin(rig.locks);
	LOG("volume:PR");
	csv_volume_unpin(rig.locks);
	LOG("volume:PR volume-NL");
}

/* Somebody has the volume for longer than the thread can wait. */
static void test_pin_in_time(void **state)
{
	uint64_t until = csv_env_system()->mono_ns(csv_env_system()) + 20000000u;
	struct job pr;

	assert_int_equal(csv_volume_pin(rig.locks, until), CSV_TIMEOUT);
	assert_true(csv_env_system()->mono_ns(csv_env_system()) >= until);
	LOG("volume:PR volume-NL");
	job_start(&pr, false, nothing); /* what was taken back is in nobody's way */
	LOG("volume:PR volume-NL volume:PR");
	granted(V, CSV_PR);
	EVENTUALLY(pr.ready == 1);
	csv_op_done(&pr.op);
}

/* csvlockd is lost: who leaves does not wait for it, if the lock is here; and then it stays. */
static void test_keep(void **state)
{
	struct job pr;

	csv_locks_freeze(rig.locks);
	assert_false(csv_hold_keep(rig.locks, V));
	csv_locks_thaw(rig.locks);
	job_start(&pr, false, nothing);
	granted(V, CSV_PR);
	EVENTUALLY(pr.ready == 1);
	csv_op_done(&pr.op);
	assert_false(csv_hold_keep(rig.locks, V)); /* csvlockd is there: an operation has to ask */
	csv_locks_freeze(rig.locks);
	assert_true(csv_hold_keep(rig.locks, V));
	csv_locks_thaw(rig.locks);
	SETTLE();
	bast(V, CSV_EX);
	SETTLE();
	LOG("volume:PR");
	csv_volume_unpin(rig.locks);
	LOG("volume:PR volume-NL");
}

/* ---- the journal at rest ------------------------------------------------------------------- */

struct setter {
	pthread_t thread;
	uint64_t block, value;
	_Atomic bool over;
	enum csv_err err;
};

static void *set_block(void *arg)
{
	struct setter *s = arg;
	uint64_t tid;

	s->err = core_block_try_set(&rig.core, s->block, s->value, &tid);
	s->over = true;
	return NULL;
}

static enum csv_err no_write(void *arg, const struct csv_io *io)
{
	assert_int_not_equal(io->op, CSV_IO_WRITE);
	return CSV_OK;
}

static void test_journal_rests(void **state)
{
	struct csv_fs *fs = &rig.core.fs;
	struct setter s = { .value = 2 };

	s.block = core_block_new(&rig.core);
	core_block_set(&rig.core, s.block, 1);
	assert_ok(csv_journal_quiesce(fs));
	assert_int_equal(core_home_value(&rig.core, s.block), 1);
	rig.core.watch.watch = no_write;
	csv_journal_set_interval(fs, 1); /* nothing to do for its threads either */
	assert_int_equal(pthread_create(&s.thread, NULL, set_block, &s), 0);
	SETTLE();
	assert_false(s.over);
	assert_ok(csv_journal_checkpoint(fs));
	rig.core.watch.watch = NULL;
	csv_journal_set_interval(fs, 0);
	csv_journal_resume(fs);
	pthread_join(s.thread, NULL);
	assert_ok(s.err);
	assert_int_equal(core_block_get(&rig.core, s.block), 2);
	csv_journal_resume(fs);
}

/* Who waits for the end of the rest hears that the volume is out. */
static void test_journal_rests_for_ever(void **state)
{
	struct setter s = { .value = 2 };

	s.block = core_block_new(&rig.core);
	assert_ok(csv_journal_quiesce(&rig.core.fs));
	assert_int_equal(pthread_create(&s.thread, NULL, set_block, &s), 0);
	csv_fs_withdraw(&rig.core.fs, CSV_FENCED, "test");
	pthread_join(s.thread, NULL);
	assert_int_equal(s.err, CSV_FENCED);
}

/* ---- the superblock ---------------------------------------------------------------------------- */

static void other_node_renames(const char *name)
{
	struct csv_super sb;

	assert_ok(csv_super_read(rig.core.dev, &sb, NULL));
	memset(sb.name, 0, sizeof(sb.name));
	strcpy(sb.name, name);
	assert_ok(csv_super_write(rig.core.dev, &sb));
}

/* What another node has changed counts before anything is done under volume.0, and is looked for only then. */
static void test_superblock_changes(void **state)
{
	struct csv_fs *fs = &rig.core.fs;
	struct job pr;

	other_node_renames("second");
	assert_ok(csv_fs_refresh(fs)); /* volume.0 was ours all the time: there is nothing to look for */
	assert_string_equal(fs->sb.name, "test");
	fs->stale = true;
	assert_ok(csv_journal_quiesce(fs));
	job_start(&pr, false, nothing);
	granted(V, CSV_PR);
	EVENTUALLY(pr.ready == 1);
	assert_string_equal(fs->sb.name, "second");
	assert_false(fs->stale);
	assert_false(csv_journal_is_quiet(fs));
	csv_op_done(&pr.op);
	fs->stale = true;
	other_node_renames("third");
	assert_ok(csv_fs_refresh(fs)); /* a reader, who does not hold it: it stays in doubt */
	assert_string_equal(fs->sb.name, "third");
	assert_true(fs->stale);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_first_in_order, setup, teardown),
		cmocka_unit_test_setup_teardown(test_gives_up_what_comes_behind, setup, teardown),
		cmocka_unit_test_setup_teardown(test_sole, setup, teardown),
		cmocka_unit_test_setup_teardown(test_cancel_request, setup, teardown),
		cmocka_unit_test_setup_teardown(test_cancel_waiter, setup, teardown),
		cmocka_unit_test_setup_teardown(test_cancel_one_of_two, setup, teardown),
		cmocka_unit_test_setup_teardown(test_cancel_some, setup, teardown),
		cmocka_unit_test_setup_teardown(test_cancel_one_of_two_soles, setup, teardown),
		cmocka_unit_test_setup_teardown(test_quiesce_fails, setup, teardown),
		cmocka_unit_test_setup_teardown(test_pin, setup, teardown),
		cmocka_unit_test_setup_teardown(test_pin_in_time, setup, teardown),
		cmocka_unit_test_setup_teardown(test_keep, setup, teardown),
		cmocka_unit_test_setup_teardown(test_journal_rests, setup, teardown),
		cmocka_unit_test_setup_teardown(test_journal_rests_for_ever, setup, teardown),
		cmocka_unit_test_setup_teardown(test_superblock_changes, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
