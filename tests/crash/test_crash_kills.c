/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A successor continues after a crash of the process at any point (kills.c).  Only the test build has all the points,
 * and the deliberate bugs.  CRASH_N raises the number of crashes.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include "lib/base/bug.h"
#include "scenarios.h"

#ifdef CSV_BUGS
#define KILLS (crash_budget() / 40 + 1)
#else
#define KILLS (crash_budget() / 200 + 1)
#endif

static struct crash c;

static bool survives(struct crash_scenario s, uint64_t seed, unsigned kills)
{
	bool good;

	s.kills = true;
	good = crash_run(&c, &s, seed, kills);
	printf("# kills %s: %u operations, %u crashes, %u images, %.2f s, SEED=%llu %s\n", s.name, c.op, c.cuts,
	       c.images, (double)c.ns / 1e9, (unsigned long long)seed, c.failure);
	crash_free(&c);
	return good;
}

/* Nothing is committed, so only the successor's own commit can flush the data. */
static void crash_run_unsynced(struct crash *run)
{
	struct csv_iref file;

	if (!crash_expect(run, crash_create(run, crash_root(run), "file", S_IFREG | 0644, &file), "create"))
		return;
	for (uint64_t i = 0; i < 12; i++)
		crash_expect(run, crash_write(run, file, i * 3 * CSV_BLOCK_SIZE, CSV_BLOCK_SIZE, 1), "write");
}

#define SCENARIO(name, ...) ((struct crash_scenario){ #name, crash_run_##name, { __VA_ARGS__ } })
#define SURVIVES(...) assert_true(survives(SCENARIO(__VA_ARGS__), test_seed(NULL), KILLS))

/* Safety rules: C1, C2 */
static void test_names(void **state)
{
	SURVIVES(create, 0);
	SURVIVES(rename_over, .sector = 4096);
	SURVIVES(xattrs, 0);
	SURVIVES(mix, .no_fua = true);
}

/* Safety rules: C1, C2 */
static void test_data(void **state)
{
	SURVIVES(unsynced, 0);
	SURVIVES(convert, 0);
	SURVIVES(o_append, .no_fua = true);
	SURVIVES(truncate, 0);
	SURVIVES(falloc, .sector = 4096);
}

/* Safety rules: C1 */
static void test_freed_blocks(void **state)
{
	SURVIVES(free_reuse, .blocks = 2048);
	SURVIVES(fragments, 0);
}

/* Safety rules: C1 */
static void test_commits_and_checkpoints(void **state)
{
	SURVIVES(home_image, .slow = true, .journal_blocks = 220);
	SURVIVES(wrap, 0);
}

#ifdef CSV_BUGS
static void find(enum csv_bug bug, struct crash_scenario s)
{
	uint64_t seed = test_seed(NULL);
	bool good = true;

	csv_bug_on(bug);
	for (unsigned i = 0; good && i < 20; i++)
		good = survives(s, seed + i, 60);
	csv_bug_off();
	assert_false(good);
}

static void test_bugs_are_found(void **state)
{
	find(CSV_BUG_C1_HALF_OPERATION, SCENARIO(create, 0));
	find(CSV_BUG_C1_HOME_UNCOMMITTED, SCENARIO(create, 0));
	find(CSV_BUG_C1_NOT_ORDERED, SCENARIO(unsynced, 0));
	find(CSV_BUG_C2_RECEIPT_LATE, SCENARIO(create, 0));
}
#endif

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_names),	       cmocka_unit_test(test_data),
		cmocka_unit_test(test_freed_blocks),   cmocka_unit_test(test_commits_and_checkpoints),
#ifdef CSV_BUGS
		cmocka_unit_test(test_bugs_are_found),
#endif
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
