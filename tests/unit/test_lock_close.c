/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The end of the lock cache.  Locks that were requested ahead may still be granted while the volume is unmounted. */
#include "fs/lock/ahead.h"
#include "fs/lock/cache.h"
#include "script_engine.h"

static const uint64_t ino = 10;
static struct csv_locks *locks;
static enum csv_mode mode_at_close;

/* An engine may call up until its close() returns. */
static void grant_and_close(struct csv_engine *e)
{
	granted(csv_res(CSV_RES_INODE, ino), CSV_EX);
	mode_at_close = csv_locks_mode(locks, csv_res(CSV_RES_INODE, ino));
}

static void test_no_lock_is_freed_before_the_last_upcall(void **state)
{
	struct csv_fs fs = { .env = csv_env_system() };
	struct csv_engine_ops ops;
	struct csv_workq *workq;

	script_begin();
	ops = *script.engine.ops;
	ops.close = grant_and_close;
	script.engine.ops = &ops;
	assert_int_equal(csv_workq_new(1, &workq), CSV_OK);
	assert_int_equal(csv_locks_new(&fs, workq, &script.engine, NULL, &locks), CSV_OK);
	csv_locks_ahead(locks, &ino, 1, CSV_EX);
	LOG("inode:EX");
	csv_locks_free(locks);
	assert_int_equal(mode_at_close, CSV_EX);
	csv_workq_free(workq);
	script_end();
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_no_lock_is_freed_before_the_last_upcall) };

	return cmocka_run_group_tests(tests, NULL, NULL);
}
