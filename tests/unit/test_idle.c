/* SPDX-License-Identifier: GPL-2.0-or-later */
/* When csvfs commits and flushes without being asked. The journal's own timer is off, and the test moves the clock. */
#include "eventually.h"
#include "fs/request/idle.h"
#include "iorig.h"

#define SETTLE_US 20000 /* lets the thread see the time; if it does not, a test is weaker but still passes */

static struct iorig rig;
static struct csv_mount mount;
static _Atomic uint64_t clock_ms;

/* Far behind the real clock, so the thread's timed waits return at once. */
static uint64_t mono_ns(struct csv_env *env)
{
	return clock_ms * 1000000;
}

static int setup(void **state)
{
	static struct csv_env env = { .mono_ns = mono_ns };

	iorig_make(&rig, 512, false);
	assert_ok(csv_journal_commit(&rig.fs, 0));
	clock_ms = 1;
	mount.env = &env;
	mount.data = rig.data;
	return idle_start(&mount);
}

static int teardown(void **state)
{
	idle_stop(&mount);
	iorig_free(&rig);
	return 0;
}

/* Returns the transaction that the write has joined, if it allocates. */
static uint64_t write_block(uint64_t block, bool io)
{
	static alignas(CSV_BLOCK_SIZE) char data[CSV_BLOCK_SIZE];
	uint64_t tid = csv_journal_last_tid(&rig.fs);

	idle_change_begins(&mount, io);
	assert_ok(iorig_write(&rig, block * CSV_BLOCK_SIZE, data, sizeof(data)));
	idle_change_ended(&mount, io);
	return tid;
}

static void test_idle_volume_is_durable_within_200_ms(void **state)
{
	uint64_t tid = write_block(0, true);

	clock_ms += 199;
	EVENTUALLY(csv_journal_is_durable(&rig.fs, tid));
	write_block(0, true); /* an overwrite needs a flush, but no commit */
	clock_ms += 199;
	EVENTUALLY(csv_file_is_synced(rig.data, rig.file));
}

static void test_steady_io_is_left_alone(void **state)
{
	uint64_t flushes = rig.dev->stats.flushes, tid = 0;

	for (unsigned i = 0; i < 75; i++, clock_ms += 40)
		tid = write_block(i, true);
	idle_change_begins(&mount, true); /* a slow write */
	clock_ms += 1000;
	usleep(SETTLE_US);
	assert_false(csv_journal_is_durable(&rig.fs, tid));
	assert_int_equal(rig.dev->stats.flushes, flushes);
	idle_change_ended(&mount, true);
	clock_ms += 199;
	EVENTUALLY(csv_journal_is_durable(&rig.fs, tid));
}

static void test_io_does_not_delay_metadata(void **state)
{
	uint64_t tid;

	idle_change_begins(&mount, true);
	tid = write_block(0, false);
	clock_ms += 199;
	EVENTUALLY(csv_journal_is_durable(&rig.fs, tid));
	idle_change_ended(&mount, true);
}

static void test_steady_metadata_is_committed_once_a_second(void **state)
{
	uint64_t tid = 0;

	for (unsigned i = 0; i < 24; i++, clock_ms += 40)
		tid = write_block(i, false);
	write_block(24, false);
	usleep(SETTLE_US);
	assert_false(csv_journal_is_durable(&rig.fs, tid));
	clock_ms += 40;
	EVENTUALLY(csv_journal_is_durable(&rig.fs, tid));
}

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_idle_volume_is_durable_within_200_ms),
		TEST(test_steady_io_is_left_alone),
		TEST(test_io_does_not_delay_metadata),
		TEST(test_steady_metadata_is_committed_once_a_second),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
