/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: F4 */
/*
 * Shows that the simulator finds what it is there for: with each deliberate bug of the engine some seed fails.
 * Without -DCSV_BUGS the bugs do not exist, and that is asserted.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "lib/base/bug.h"
#include "tests/sim/seeds.h"
#include "tests/sim/sim.h"

/* X(name of lib/base/bug.h, a seed that finds it) */
#define BUGS(X)                                                                                                        \
	X(L1_GRANT_BEFORE_REPLAY, 1)                                                                                   \
	X(F4_NO_RECOVERER_FENCE, 22)                                                                                   \
	X(L5_EVICT_WITHOUT_QUORUM, 4)                                                                                  \
	X(SEEN_NOT_AWAITED, 132)                                                                                       \
	X(GRANT_TOLD_EARLY, 4920)                                                                                      \
	X(L1_GRANT_WITHOUT_QUORUM, 6)                                                                                  \
	X(L1_STALE_VERDICT, 1)                                                                                         \
	X(L1_OWN_VERDICT_IGNORED, 21)                                                                                  \
	X(DENY_LOST, 8)                                                                                                \
	X(L3_BACK_AFTER_FENCE, 22)                                                                                     \
	X(L9_STALE_LINE_WINS, 5)                                                                                       \
	X(L9_OVER_GOES_ON, 1152)                                                                                       \
	X(L9_NO_DOUBT, 209)                                                                                            \
	X(LATE_OPS_LOST, 4)                                                                                            \
	X(REPLAY_WITHOUT_FENCE, 3)                                                                                     \
	X(J6_NOBODY_USES_IT, 2208)                                                                                     \
	X(DLM_TOLD_WHILE_FROZEN, 22)                                                                                   \
	X(DLM_TOLD_EARLY, 4)                                                                                           \
	X(DELEGATION_OVERTAKES, 6049)                                                                                  \
	X(RANGES_OF_THE_DEAD, 3)

#ifdef CSV_BUGS
static char *run_seed(uint64_t seed, uint64_t *tally, struct sim_count *count)
{
	return sim_run(seed, NULL, NULL, count);
}

#define FIND(name, seed)                                                                                               \
	static void test_##name(void **state)                                                                          \
	{                                                                                                              \
		sim_find_bug(CSV_BUG_##name, #name, seed, run_seed, 0);                                                \
	}
BUGS(FIND)
#else
static void test_no_bugs(void **state)
{
#define NONE(name, seed) assert_int_equal(CSV_BUG(name), 0);
	BUGS(NONE)
}
#endif

int main(void)
{
	const struct CMUnitTest tests[] = {
#ifdef CSV_BUGS
#define TEST(name, seed) cmocka_unit_test(test_##name),
		BUGS(TEST)
#else
		cmocka_unit_test(test_no_bugs),
#endif
	};

	return cmocka_run_group_tests_name("machine with deliberate bugs", tests, NULL, NULL);
}
