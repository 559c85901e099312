/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: J6, F4 */
/*
 * Splits in which every side has quorum: two_node, or expected votes lowered while the other nodes run.  Only the LUN
 * keeps the sides apart.  SPLIT_SEEDS=n runs seeds 1..n; SEED=n runs that one and prints its trace.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "tests/sim/seeds.h"
#include "tests/sim/sim.h"

#define SEEDS 500

static char *run_seed(uint64_t seed, uint64_t *tally, struct sim_count *count)
{
	return sim_run_split(seed, NULL, NULL, count);
}

static bool replay(uint64_t seed, FILE *trace)
{
	struct sim_count count;
	char *why = sim_run_split(seed, trace, NULL, &count);

	free(why);
	return !why;
}

static void test_seeds(void **state)
{
	struct sim_batch batch = { "split", run_seed, sim_env("SPLIT_SEEDS", SEEDS), 0 };

	sim_batch_test(&batch, NULL, replay);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_seeds) };

	return cmocka_run_group_tests_name("quorum on both sides", tests, NULL, NULL);
}
