/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The faults of test_machine.c with LOCK_INODES, BUNDLE, and one SYNC for messages that arrive together.
 * BATCH_SEEDS=n runs seeds 1..n; SEED=n runs that one and prints its trace.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "tests/sim/cover_machine.h"
#include "tests/sim/seeds.h"

#define SEEDS 300

static char *run_seed(uint64_t seed, uint64_t *tally, struct sim_count *count)
{
	return sim_run_batches(seed, NULL, tally, count);
}

static bool replay(uint64_t seed, FILE *trace)
{
	struct sim_count count;
	char *why = sim_run_batches(seed, trace, NULL, &count);

	free(why);
	return !why;
}

static void test_seeds(void **state)
{
	struct sim_batch batch = { "batches", run_seed, sim_env("BATCH_SEEDS", SEEDS), SIM_TALLIES };
	uint64_t tally[SIM_TALLIES] = { 0 };

	if (!sim_batch_test(&batch, tally, replay))
		return;
	printf("# batches: %llu bundles applied, %llu dropped, %llu kept while loading, %llu batches in an old view\n",
	       (unsigned long long)tally[SIM_T_BUNDLES], (unsigned long long)tally[SIM_T_BUNDLES_DROPPED],
	       (unsigned long long)tally[SIM_T_BUNDLES_KEPT], (unsigned long long)tally[SIM_T_BATCHES_OLD]);
	if (batch.seeds < SEEDS)
		return;
	assert_true(tally[SIM_T_BUNDLES] > 0);
	assert_true(tally[SIM_T_BUNDLES_DROPPED] > 0);
	assert_true(tally[SIM_T_BATCHES_OLD] > 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_seeds) };

	return cmocka_run_group_tests_name("batches under faults", tests, NULL, NULL);
}
