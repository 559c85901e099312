/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The crash tests find what they are there for: with one of the deliberate bugs (lib/base/bug.h, VARIANT=bugs) switched
 * on, the same scenarios fail.  In the normal build the bugs are not there.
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
#define SEEDS_MAX 40u

static void find(enum csv_bug bug, const char *name, const struct crash_scenario *s)
{
	static struct crash c;
	uint64_t seed = test_seed(NULL);
	unsigned images = 0;

	for (unsigned i = 0; i < SEEDS_MAX; i++, seed++) {
		bool good;

		csv_bug_on(bug);
		good = crash_run(&c, s, seed, crash_budget());
		csv_bug_off();
		images += c.images;
		if (!good)
			printf("# bug %s: found by %s in %u images, SEED=%llu: %s\n", name, s->name, images,
			       (unsigned long long)seed, c.failure);
		crash_free(&c);
		if (!good)
			return;
	}
	fail_msg("bug %s: not found in %u images of %s", name, images, s->name);
}
#define FIND(bug, ...) find(CSV_BUG_##bug, #bug, &(const struct crash_scenario){ __VA_ARGS__ })
#else
#define FIND(bug, ...) assert_int_equal(CSV_BUG(bug), 0)
#endif

static void no_flush_before_commit(void **state)
{
	FIND(NO_FLUSH_BEFORE_COMMIT, "convert", crash_run_convert, { 0 });
	FIND(NO_FLUSH_BEFORE_COMMIT, "append", crash_run_append, { .no_fua = true });
	FIND(NO_FLUSH_BEFORE_COMMIT, "synced_writes", crash_run_synced_writes, { 0 });
}

static void replay_ignores_version(void **state)
{
	FIND(REPLAY_IGNORES_VERSION, "idle_node", crash_run_idle_node, { 0 });
}

static void home_before_commit(void **state)
{
	FIND(HOME_BEFORE_COMMIT, "create", crash_run_create, { 0 });
	FIND(HOME_BEFORE_COMMIT, "rename", crash_run_rename, { 0 });
}

static void home_live_buffer(void **state)
{
	FIND(HOME_LIVE_BUFFER, "home_image", crash_run_home_image, { .slow = true, .journal_blocks = 220 });
}

static void tail_before_home_flush(void **state)
{
	FIND(TAIL_BEFORE_HOME_FLUSH, "mix", crash_run_mix, { 0 });
}

static void ack_before_flush(void **state)
{
	FIND(ACK_BEFORE_FLUSH, "unlink", crash_run_unlink, { 0 });
}

static void data_not_ordered(void **state)
{
	FIND(DATA_NOT_ORDERED, "convert", crash_run_convert, { 0 });
}

static void freed_taken_early(void **state)
{
	FIND(FREED_TAKEN_EARLY, "free_reuse", crash_run_free_reuse, { .blocks = 2048 });
}

static void discarded_early(void **state)
{
	FIND(DISCARDED_EARLY, "fragments", crash_run_fragments, { 0 });
}

static void chunk_not_flushed(void **state)
{
	FIND(CHUNK_NOT_FLUSHED, "forged_header", crash_run_forged_header, { .blocks = 2048 });
}

static void edge_not_zeroed(void **state)
{
	FIND(EDGE_NOT_ZEROED, "truncate", crash_run_truncate, { 0 });
}

static void orphan_goes_first(void **state)
{
	FIND(ORPHAN_GOES_FIRST, "fragments", crash_run_fragments, { 0 });
}

static void replay_head_first(void **state)
{
	FIND(REPLAY_HEAD_FIRST, "create", crash_run_create, { 0 });
}

static void clean_before_replay(void **state)
{
	FIND(CLEAN_BEFORE_REPLAY, "create", crash_run_create, { 0 });
}

static void clone_orders(void **state)
{
	FIND(S1_COPY_NOT_ORDERED, "clones", crash_run_clones, { .clones = true });
	FIND(S1_SHARE_NOT_ORDERED, "last_owner", crash_run_last_owner, { .clones = true });
	FIND(S3_OWNED_EARLY, "last_owner", crash_run_last_owner, { .clones = true });
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(no_flush_before_commit), cmocka_unit_test(replay_ignores_version),
		cmocka_unit_test(home_before_commit),	  cmocka_unit_test(home_live_buffer),
		cmocka_unit_test(tail_before_home_flush), cmocka_unit_test(ack_before_flush),
		cmocka_unit_test(data_not_ordered),	  cmocka_unit_test(freed_taken_early),
		cmocka_unit_test(chunk_not_flushed),	  cmocka_unit_test(edge_not_zeroed),
		cmocka_unit_test(orphan_goes_first),	  cmocka_unit_test(replay_head_first),
		cmocka_unit_test(clean_before_replay),	  cmocka_unit_test(discarded_early),
		cmocka_unit_test(clone_orders),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
