/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Byte-range locks from end to end (ranges.h).  Whatever happened, in the end csvlockd has the locks that each csvfs
 * has, everything is answered, and nobody waits without a reason. SEEDS=n runs seeds 1..n; SEED=n runs that one and
 * prints its trace.
 */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fs/lock/brl_int.h"
#include "lib/base/bug.h"
#include "lib/base/log.h"
#include "lockd/core/core.h"
#include "tests/sim/ranges.h"
#include "tests/sim/seeds.h"

#ifdef CSV_BUGS
#define SEEDS 400 /* with no bug switched on */
#else
#define SEEDS 3000
#endif
#define STEPS 250u

static bool crashes; /* the first mount crashes in each run */

/* Locks of one mount as text. */
struct list {
	FILE *f;
	uint32_t nodeid;
};

static void put(void *arg, const struct csv_brl *l)
{
	const struct list *to = arg;

	fprintf(to->f, " %u/%u:%u%c%u-%u", (unsigned)l->owner, (unsigned)l->handle, l->space,
		l->type == F_WRLCK ? 'w' : 'r', (unsigned)l->start, (unsigned)l->end);
}

static void put_item(void *arg, const struct csv_msg_brl_item *it)
{
	const struct list *to = arg;
	struct csv_brl l = csv_brl_of(&it->brl);

	if (it->brl.nodeid != to->nodeid)
		return;
	if (it->state == CSV_BRL_HELD)
		put(arg, &l);
	else if (!it->behind_node[0])
		fprintf(to->f, " and waits for nobody");
}

/* NULL: the same. */
static char *compare(unsigned n)
{
	char *here, *there, *why = NULL;
	struct csv_look at = { 0 };
	struct list to = { .nodeid = n + 1 };
	size_t len;

	to.f = open_memstream(&here, &len);
	csv_brl_walk(rw.mount[n].ranges->all.table, put, &to);
	fclose(to.f);
	to.f = open_memstream(&there, &len);
	while (csv_machine_ranges(rw.rig.m[0], rig_volume, &at, 100, put_item, &to))
		;
	fclose(to.f);
	if (strcmp(here, there))
		CSV_ASSERT(asprintf(&why, "n%u has%s; at csvlockd it has%s", n + 1, here, there) > 0);
	free(here);
	free(there);
	return why;
}

static char *check(void)
{
	char *why = NULL;

	if (!rig_same(&rw.rig, (1u << RIG_NODES) - 1))
		return strdup("the machines differ");
	for (unsigned n = 0; n < RIG_NODES; n++) {
		if (strstr(rw.rig.warning[n], "is declared"))
			return strdup(rw.rig.warning[n]);
	}
	for (unsigned n = 0; n < RW_MOUNTS && !why; n++) {
		const struct rw_mount *m = &rw.mount[n];

		for (unsigned i = 0; i < RW_ASKS; i++) {
			if (m->ask[i].open && !m->ask[i].q.wait)
				return strdup("a request is not answered");
		}
		why = m->ranges->told ? strdup("what was told is not answered") : compare(n);
	}
	return why;
}

/* L12: the successor has exactly the locks that the dead process would have declared to a new csvlockd. */
static char *crash(void)
{
	struct csv_ranges *both[] = { rw_crash(), NULL };
	char *text[2], *why = NULL;
	size_t len;

	both[1] = rw.mount[0].ranges;
	for (unsigned i = 0; i < 2; i++) {
		struct list to = { .f = open_memstream(&text[i], &len) };

		csv_brl_walk(both[i]->all.table, put, &to);
		fclose(to.f);
	}
	if (strcmp(text[0], text[1]))
		CSV_ASSERT(asprintf(&why, "n1 had%s; its successor has%s", text[0], text[1]) > 0);
	free(text[0]);
	free(text[1]);
	csv_ranges_out(both[0]);
	csv_ranges_free(both[0]);
	rw_repeat();
	return why;
}

static char *run(uint64_t seed, FILE *trace)
{
	unsigned from, until, crash_at = STEPS, declare_at = STEPS;
	char *why = NULL;

	rw_open(seed, trace, crashes);
	from = rw_pick(STEPS / 2);
	until = from + 1 + rw_pick(STEPS / 4);
	if (crashes) {
		crash_at = from / 2 + rw_pick(until);
		declare_at = crash_at + rw_pick(STEPS / 16);
	}
	for (unsigned i = 0; i < STEPS; i++) {
		if (i == crash_at)
			why = crash();
		if (i == declare_at)
			rw_declare();
		if (i == from)
			rw_begin();
		if (i == until)
			rw_end();
		rw_step();
	}
	rw_declare();
	rw_settle();
	why = why ? why : check();
	if (trace && why)
		fprintf(trace, "FAILED: %s\n", why);
	rw_close();
	return why;
}

static char *run_seed(uint64_t seed, uint64_t *tally, struct sim_count *count)
{
	*count = (struct sim_count){ .events = STEPS, .faults = 1 };
	return run(seed, NULL);
}

static bool replay(uint64_t seed, FILE *trace)
{
	char *why = run(seed, trace);

	free(why);
	return !why;
}

static void test_seeds(void **state)
{
	struct sim_batch batch = { "ranges", run_seed, sim_env("SEEDS", SEEDS), 0 };

	sim_batch_test(&batch, NULL, replay);
}

/* Safety rules: L12 */
static void test_crashes(void **state)
{
	struct sim_batch batch = { "ranges with a crash", run_seed, sim_env("SEEDS", SEEDS), 0 };

	crashes = true;
	sim_batch_test(&batch, NULL, replay);
}

#ifdef CSV_BUGS
#define BUGS(X)                                                                                                        \
	X(CLOSE_LOSES_UNLOCK, 1348)                                                                                    \
	X(UNLOCK_TOLD_FIRST, 330)                                                                                      \
	X(L12_LATE_RANGE_STAYS, 184)                                                                                   \
	X(L12_DELEGATED_RANGE_LOST, 107)                                                                               \
	X(GIVEN_UP_DECLARED, 1117)
#define FIND(name, seed)                                                                                               \
	static void test_##name(void **state)                                                                          \
	{                                                                                                              \
		crashes = !strncmp(#name, "L12_", 4);                                                                  \
		sim_find_bug(CSV_BUG_##name, #name, seed, run_seed, 0);                                                \
	}
BUGS(FIND)
#endif

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_seeds), cmocka_unit_test(test_crashes),
#ifdef CSV_BUGS
#define TEST(name, seed) cmocka_unit_test(test_##name),
					    BUGS(TEST)
#endif
	};

	return cmocka_run_group_tests_name("byte ranges from end to end", tests, NULL, NULL);
}
