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

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_idle),
		TEST(test_never_idle),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
