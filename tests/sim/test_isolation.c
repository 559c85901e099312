/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: L3, L13 */
/*
 * Runs of maintenance: cuts, restarts of corosync and of csvlockd, and deaths, with a healthy LUN.  No running mount
 * may be fenced, and the others must get locks meanwhile.  ISOLATION_SEEDS=n runs seeds 1..n; SEED=n runs that one and
 * prints its trace.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "lib/base/bug.h"
#include "tests/sim/cover_machine.h"
#include "tests/sim/seeds.h"

/* X(name of lib/base/bug.h, a seed that finds it) */
#define BUGS(X)                                                                                                        \
	X(L3_FENCED_IN_HASTE, 1)                                                                                       \
	X(L13_FILTER_IGNORED, 239)                                                                                     \
	X(L13_OLD_FILTER, 50)                                                                                          \
	X(L13_MINORITY_GRANTS, 264)

#ifdef CSV_BUGS
#define SEEDS 50
#else
#define SEEDS 400
#endif

static char *run_seed(uint64_t seed, uint64_t *tally, struct sim_count *count)
{
	return sim_run_maintenance(seed, NULL, tally, count);
}

static bool replay(uint64_t seed, FILE *trace)
{
	struct sim_count count;
	char *why = sim_run_maintenance(seed, trace, NULL, &count);

	free(why);
	return !why;
}

static void test_seeds(void **state)
{
	struct sim_batch batch = { "maintenance", run_seed, sim_env("ISOLATION_SEEDS", SEEDS), SIM_TALLIES };
	uint64_t tally[SIM_TALLIES] = { 0 };

	if (!sim_batch_test(&batch, tally, replay))
		return;
	printf("# maintenance: %llu grants beside a lost mount, %llu recoveries\n",
	       (unsigned long long)tally[SIM_T_GRANTS_BESIDE], (unsigned long long)tally[SIM_T_RECOVERIES]);
	assert_true(tally[SIM_T_GRANTS_BESIDE] >= batch.seeds);
	assert_true(tally[SIM_T_RECOVERIES] >= batch.seeds / 10);
}

#ifdef CSV_BUGS
#define FIND(name, seed)                                                                                               \
	static void test_##name(void **state)                                                                          \
	{                                                                                                              \
		sim_find_bug(CSV_BUG_##name, #name, seed, run_seed, SIM_TALLIES);                                      \
	}
BUGS(FIND)
#endif

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_seeds),
#ifdef CSV_BUGS
#define TEST(name, seed) cmocka_unit_test(test_##name),
					    BUGS(TEST)
#endif
	};

	return cmocka_run_group_tests_name("a living node is not fenced", tests, NULL, NULL);
}
