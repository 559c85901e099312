/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: L12 */
/*
 * The faults of test_machine.c, and many crashes of a csvfs whose successor takes the mount over (L12).
 * RESTART_SEEDS=n runs seeds 1..n; SEED=n runs that one and prints its trace.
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

#ifdef CSV_BUGS
#define SEEDS 50 /* with no bug switched on */
#else
#define SEEDS 300
#endif

static char *run_seed(uint64_t seed, uint64_t *tally, struct sim_count *count)
{
	return sim_run_restarts(seed, NULL, tally, count);
}

static bool replay(uint64_t seed, FILE *trace)
{
	struct sim_count count;
	char *why = sim_run_restarts(seed, trace, NULL, &count);

	free(why);
	return !why;
}

static void test_seeds(void **state)
{
	struct sim_batch batch = { "restarts", run_seed, sim_env("RESTART_SEEDS", SEEDS), SIM_TALLIES };
	uint64_t tally[SIM_TALLIES] = { 0 };

	if (!sim_batch_test(&batch, tally, replay))
		return;
	printf("# restarts: %llu successors have declared\n", (unsigned long long)tally[SIM_T_RESTARTS]);
	assert_true(tally[SIM_T_RESTARTS] > batch.seeds);
}

#ifdef CSV_BUGS
#define FIND(name, seed) sim_find_bug(CSV_BUG_##name, #name, seed, run_seed, SIM_TALLIES)

static void test_finds_bugs(void **state)
{
	FIND(L12_RELEASED_BEFORE_REPLAY, 1);
	FIND(L12_BAST_FORGOTTEN, 4);
	FIND(L12_ORDER_FORGOTTEN, 10);
	FIND(L12_WAITS_FOREVER, 8);
	FIND(L4_THAW_BEFORE_CLAIMED, 990);
	FIND(L4_DROP_AT_CLOSE, 64);
	FIND(L4_LEAVES_TOO_EARLY, 7);
}
#endif

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_seeds),
#ifdef CSV_BUGS
		cmocka_unit_test(test_finds_bugs),
#endif
	};

	return cmocka_run_group_tests_name("restarts of csvfs under faults", tests, NULL, NULL);
}
