/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: H3 */
/*
 * The handoff under faults (handoff.h).  SEEDS=n runs seeds 1..n; SEED=n runs that one and prints its trace.
 * FAULTS=n: how many faults the sweep has in one run; PLOT=n: it begins with that plot.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "lib/base/bug.h"
#include "tests/sim/cover.h"
#include "tests/sim/handoff.h"

#ifdef CSV_BUGS
#define SEEDS 1000 /* with no bug switched on */
#else
#define SEEDS 8000
#endif
/* So many meet every pair that can be. */
#define COVERED 8000

static char *run_seed(uint64_t seed, uint64_t *tally, struct sim_count *count)
{
	char text[200];

	return ho_play(seed, text, sizeof(text), tally, count, NULL) ? NULL : strdup(text);
}

static bool replay(uint64_t seed, FILE *trace)
{
	uint64_t tally[HO_TALLIES] = { 0 };
	struct sim_count count;
	char text[200];

	return ho_play(seed, text, sizeof(text), tally, &count, trace);
}

/* What a failing seed is worth: it shows the same again. */
static void test_replays_exactly(void **state)
{
	char *text[2] = { NULL, NULL };
	size_t len[2];

	for (unsigned i = 0; i < 2; i++) {
		FILE *f = open_memstream(&text[i], &len[i]);

		assert_non_null(f);
		replay(7, f);
		fclose(f);
	}
	assert_true(len[0] > 1000 && len[0] == len[1]);
	assert_memory_equal(text[0], text[1], len[0]);
	free(text[0]);
	free(text[1]);
}

static void test_faults(void **state)
{
	struct sim_batch batch = { "handoff", run_seed, sim_env("SEEDS", SEEDS), HO_TALLIES };
	uint64_t tally[HO_TALLIES] = { 0 };
	bool good;

	if (!sim_batch_test(&batch, tally, replay))
		return;
	for (unsigned of = HO_OUTCOME; of <= HO_OUTCOMES; of += HO_OUTCOMES - HO_OUTCOME) {
		printf("# handoff on %s: undecided %llu, kept %llu, moved %llu\n",
		       of == HO_OUTCOME ? "one volume" : "two volumes", (unsigned long long)tally[of + CSV_HO_NONE],
		       (unsigned long long)tally[of + CSV_HO_KEPT], (unsigned long long)tally[of + CSV_HO_MOVED]);
		assert_true(tally[of + CSV_HO_MOVED] > batch.seeds / 10);
		assert_true(tally[of + CSV_HO_KEPT] > batch.seeds / 10);
	}
	good = sim_table_use(ho_cover(), &tally[HO_GIVEN], batch.seeds, COVERED);
	assert_true(good);
}

/* All plots. False: text tells why. */
static bool sweep(unsigned faults, uint64_t *tally, char text[200], FILE *trace)
{
	for (unsigned plot = (unsigned)sim_env("PLOT", 0); plot < HO_PLOTS; plot++) {
		if (!ho_sweep(plot, faults, text, 200, tally, trace))
			return false;
	}
	return true;
}

/* Safety rules: H12 */
static void test_every_step(void **state)
{
	unsigned faults = (unsigned)sim_env("FAULTS", 1);
	unsigned long long runs[3];
	uint64_t tally[HO_TALLIES] = { 0 };
	char text[200];

	if (!sweep(faults, tally, text, stdout))
		fail_msg("%s", text);
	for (unsigned outcome = 0; outcome < 3; outcome++)
		runs[outcome] = tally[HO_OUTCOME + outcome] + tally[HO_OUTCOMES + outcome];
	printf("# handoff, every fault at every step, %u in a run: kept %llu, moved %llu, without a record or not "
	       "committed %llu\n",
	       faults, runs[CSV_HO_KEPT], runs[CSV_HO_MOVED], runs[CSV_HO_NONE]);
	assert_true(runs[CSV_HO_KEPT] > 1000 && runs[CSV_HO_MOVED] > 1000);
}

#ifdef CSV_BUGS
/* The sweep can fail: one fault shows each of these. */
static void test_every_step_finds_bugs(void **state)
{
	static const enum csv_bug bugs[] = { CSV_BUG_H3_OFFER_TO_ANYONE, CSV_BUG_H4_UNPARK_ON_UNKNOWN,
					     CSV_BUG_H4_LOOKS_TOO_EARLY, CSV_BUG_H6_TAKEBACK_AFTER_RUN,
					     CSV_BUG_H8_OTHERS_STAY,	 CSV_BUG_H12_COMMIT_FORGOTTEN };
	uint64_t tally[HO_TALLIES] = { 0 };
	char text[200];

	for (unsigned i = 0; i < sizeof(bugs) / sizeof(bugs[0]); i++) {
		bool good;

		csv_bug_on(bugs[i]);
		good = sweep(1, tally, text, NULL);
		csv_bug_off();
		if (good)
			fail_msg("bug %u of the list is not found", i);
	}
}

#define BUGS(X)                                                                                                        \
	X(H3_OFFER_TO_ANYONE, 1)                                                                                       \
	X(H4_UNPARK_ON_UNKNOWN, 225)                                                                                   \
	X(H6_TAKEBACK_AFTER_RUN, 2)                                                                                    \
	X(H4_LOOKS_TOO_EARLY, 170)                                                                                     \
	X(H5_OLD_REVOKE, 54)                                                                                           \
	X(H8_OTHERS_STAY, 46)                                                                                          \
	X(H8_OWN_MARK, 702)
#define FIND(name, seed)                                                                                               \
	static void test_##name(void **state)                                                                          \
	{                                                                                                              \
		sim_find_bug(CSV_BUG_##name, #name, seed, run_seed, HO_TALLIES);                                       \
	}
BUGS(FIND)
#endif

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_replays_exactly), cmocka_unit_test(test_faults),
					    cmocka_unit_test(test_every_step),
#ifdef CSV_BUGS
#define TEST(name, seed) cmocka_unit_test(test_##name),
					    cmocka_unit_test(test_every_step_finds_bugs), BUGS(TEST)
#endif
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
