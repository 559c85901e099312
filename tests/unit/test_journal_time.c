/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the journal does by itself as time goes by. */
#include <unistd.h>

#include "core.h"
#include "eventually.h"

#define JOURNAL 2048u /* blocks: half of it takes hundreds of commits */
#define COMMITS_MOST 200u

static int setup(void **state)
{
	static struct core c;

	core_make(&c, 16384, JOURNAL);
	core_open(&c);
	*state = &c;
	return 0;
}
static int teardown(void **state)
{
	core_close(*state);
	core_free(*state);
	return 0;
}

static uint64_t commits(struct core *c)
{
	struct csv_journal_stats st;

	csv_journal_stats(&c->fs, &st);
	return st.commits;
}

static void test_idle(void **state)
{
	struct core *c = *state;
	uint64_t a = core_block_new(c), tid;

	assert_ok(csv_journal_checkpoint(&c->fs));
	csv_journal_set_interval(&c->fs, 30);
	tid = core_block_set(c, a, 1);
	EVENTUALLY(csv_journal_is_durable(&c->fs, tid));
	EVENTUALLY(core_home_value(c, a) == 1);
}

/* What is changed once goes home though something else changes all the time. */
static void test_never_idle(void **state)
{
	struct core *c = *state;
	uint64_t a = core_block_new(c), b = core_block_new(c), n = 0, first;

	assert_ok(csv_journal_checkpoint(&c->fs));
	csv_journal_set_interval(&c->fs, 30);
	first = commits(c);
	core_block_set(c, a, 1);
	while (core_home_value(c, a) != 1 && commits(c) - first < COMMITS_MOST) {
		core_block_set(c, b, ++n);
		usleep(1000);
	}
	assert_int_equal(core_home_value(c, a), 1);
}

static _Atomic unsigned clock_reads;

static uint64_t read_clock(struct csv_env *env)
{
	clock_reads++;
	return csv_env_system()->mono_ns(csv_env_system());
}

/* A committed block can never go home then, and a fenced mount may stay for days. */
static void test_threads_sleep_when_the_volume_is_out(void **state)
{
	static struct csv_env counting;
	struct core *c = *state;

	counting = *csv_env_system();
	counting.mono_ns = read_clock;
	core_close(c);
	assert_ok(csv_fs_open(&c->fs, c->dev, &counting, false, 0, c->incarnation, NULL));
	assert_ok(csv_journal_commit(&c->fs, core_block_set(c, core_block_new(c), 1)));
	csv_fs_withdraw(&c->fs, CSV_FENCED, "the test fences it");
	csv_journal_set_interval(&c->fs, 30);
	clock_reads = 0;
	usleep(1300000); /* the home thread looks once a second */
	assert_in_range(clock_reads, 1, 1000);
	core_restart(c);
}

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_idle),
		TEST(test_never_idle),
		TEST(test_threads_sleep_when_the_volume_is_out),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
