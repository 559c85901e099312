/* SPDX-License-Identifier: GPL-2.0-or-later */
/* When a mount writes its heartbeat, when another one's has stopped, and what the filter of its locks says (L3, L13).
 */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "csv/timeouts.h"
#include "fs/ctl/liveness.h"
#include "lib/base/crc32c.h"
#include "lib/lock/filter.h"

#define START 100000u
#define DETECT_MS 8030u /* corosync's default for three nodes */
#define SLOT 2u
#define LIFE 7u

struct watcher {
	struct csv_liveness w;
	struct csv_liveness_limits limits;
	uint64_t now;
	bool restarting;
};

static void ping(struct watcher *x, uint64_t lost)
{
	csv_liveness_ping(&x->w, &(struct csv_msg_ping){ .of_group = 1, .lost = lost, .isolation_ms = 1 }, x->now);
}

static struct watcher healthy(unsigned detect_ms)
{
	struct watcher x = { .limits = csv_liveness_limits(detect_ms, CSV_FENCE_WAIT_MS), .now = START };

	ping(&x, 0);
	return x;
}

/* One round whose reading takes `delay` and finds `count`.  True: the heartbeat has stopped. */
static bool next_round(struct watcher *x, uint64_t count, unsigned delay)
{
	uint64_t began = x->now += x->limits.period_ms;

	if (!csv_liveness_beats(&x->w, &x->limits, false, began))
		return false;
	x->now += delay;
	csv_liveness_round(&x->w, &x->limits, x->now);
	csv_liveness_note(&x->w, &x->limits, SLOT,
			  &(struct csv_beat){ .incarnation = LIFE, .count = count, .restarting = x->restarting });
	return csv_liveness_still(&x->w, &x->limits, SLOT, LIFE, began);
}

static uint64_t ms_until_still(struct watcher *x, uint64_t count, unsigned delay)
{
	uint64_t from = x->now;

	while (!next_round(x, count, delay))
		;
	return x->now - from;
}

static void test_healthy_mount_does_not_beat(void **state)
{
	struct watcher x = healthy(DETECT_MS);

	for (int i = 0; i < 10; i++, ping(&x, 0)) {
		x.now += CSV_GROUP_BEAT_MS;
		assert_false(csv_liveness_beats(&x.w, &x.limits, false, x.now));
	}
	assert_true(csv_liveness_beats(&x.w, &x.limits, true, x.now));
	ping(&x, 1u << SLOT);
	assert_true(csv_liveness_beats(&x.w, &x.limits, false, x.now));
	csv_liveness_ping(&x.w, &(struct csv_msg_ping){ .of_group = 1, .lost = 1 }, x.now); /* isolation_ms = 0 */
	assert_false(csv_liveness_beats(&x.w, &x.limits, true, x.now));
}

static void test_death_is_known_when_corosync_reports_it(void **state)
{
	static const unsigned detect[] = { 2200, 4400, DETECT_MS, CSV_DETECT_MAX_MS };

	for (size_t i = 0; i < sizeof(detect) / sizeof(detect[0]); i++) {
		struct watcher x = healthy(detect[i]);

		assert_in_range(ms_until_still(&x, 1, 0), 2000, detect[i]);
	}
}

static void test_heartbeat_that_has_advanced_gets_more_time(void **state)
{
	struct watcher x = healthy(2200);

	for (uint64_t count = 1; count < 300; count++)
		assert_false(next_round(&x, count, 0));
	assert_int_equal(ms_until_still(&x, 299, 0), CSV_HEARTBEAT_PROVEN_MS + CSV_FENCE_WAIT_MS);
}

/* It has been beating because of another slot, and dies between two of the group's pings. */
static void test_last_beats_before_a_death_prove_nothing(void **state)
{
	struct watcher x = healthy(DETECT_MS);

	ping(&x, 1);
	for (uint64_t count = 1; count <= 3; count++)
		assert_false(next_round(&x, count, 0));
	assert_int_equal(ms_until_still(&x, 3, 0), CSV_HEARTBEAT_STILL_MS);
}

static void test_restart_gets_time_for_its_old_writes(void **state)
{
	struct watcher x = healthy(DETECT_MS);

	x.restarting = true;
	x.now += CSV_HEARTBEAT_SILENCE_MS;
	assert_false(next_round(&x, 1, 0));
	assert_int_equal(ms_until_still(&x, 1, 0), CSV_HEARTBEAT_PROVEN_MS + CSV_FENCE_WAIT_MS);
}

static void test_time_without_quorum_is_no_verdict(void **state)
{
	struct watcher x = healthy(DETECT_MS);

	ping(&x, 1u << SLOT);
	ms_until_still(&x, 1, 0);
	assert_true(csv_liveness_beats(&x.w, &x.limits, true, x.now));
	assert_int_equal(ms_until_still(&x, 1, 0), CSV_HEARTBEAT_SILENCE_MS + 2 * CSV_HEARTBEAT_MS);
}

static void test_minority_beats(void **state)
{
	struct watcher x = healthy(DETECT_MS);

	csv_liveness_ping(&x.w, &(struct csv_msg_ping){ .of_group = 1, .minority = 1, .isolation_ms = 1 }, x.now);
	assert_true(csv_liveness_beats(&x.w, &x.limits, false, x.now));
}

static void test_slow_lun_extends_the_wait(void **state)
{
	struct watcher x = healthy(DETECT_MS);

	assert_in_range(ms_until_still(&x, 1, 4000), 13000, 25000);
}

/* Both networks were down, and this node's port has come back first. */
static void test_own_outage_extends_the_wait(void **state)
{
	struct watcher x = healthy(DETECT_MS);

	x.now += CSV_HEARTBEAT_SILENCE_MS;
	assert_false(next_round(&x, 1, 0));
	assert_false(next_round(&x, 1, 20000));
	assert_in_range(ms_until_still(&x, 1, 0), 20000, 30000);
}

/* The watcher has been beating because of another slot, while this one was a member and had no reason to. */
static void test_time_as_a_member_does_not_count(void **state)
{
	struct watcher x = healthy(DETECT_MS);

	for (int i = 0; i < 100; i++) {
		ping(&x, 1);
		assert_false(next_round(&x, 1, 0));
	}
	ping(&x, 1 | 1u << SLOT);
	assert_int_equal(ms_until_still(&x, 1, 0), CSV_HEARTBEAT_STILL_MS);
}

static void test_filter_never_misses_a_conflict(void **state)
{
	for (enum csv_mode held = CSV_CR; held <= CSV_EX; held++) {
		for (enum csv_res_type type = CSV_RES_MOUNT; type < CSV_RES_TYPES; type++) {
			struct csv_res res = csv_res(type, 1ull << 40 | 12345);
			struct csv_filter f = { 0 };

			csv_filter_add_lock(&f, res, held);
			for (enum csv_mode want = CSV_CR; want <= CSV_EX; want++)
				assert_true(csv_mode_compatible(held, want) || csv_filter_blocks_lock(&f, res, want));
			assert_false(csv_filter_blocks_lock(&f, csv_res(type, res.id + 1), CSV_EX));
		}
	}
}

static void test_readers_share_a_file(void **state)
{
	struct csv_brl shared = { .ino = 9, .type = F_RDLCK }, exclusive = { .ino = 9, .type = F_WRLCK };
	struct csv_filter f = { 0 };

	csv_filter_add_lock(&f, csv_res(CSV_RES_INODE, 9), CSV_PR);
	csv_filter_add_range(&f, &shared);
	assert_false(csv_filter_blocks_lock(&f, csv_res(CSV_RES_INODE, 9), CSV_PR));
	assert_false(csv_filter_blocks_range(&f, &shared));
	assert_true(csv_filter_blocks_range(&f, &exclusive));
	csv_filter_add_range(&f, &(struct csv_brl){ .ino = 9, .space = CSV_BRL_DELEGATION });
	assert_true(csv_filter_blocks_range(&f, &shared));
}

/* The checksum pins the hash, which all releases must share. */
static void test_filter_of_a_thousand_locks(void **state)
{
	struct csv_filter f = { 0 };
	unsigned wrong = 0;

	for (uint64_t id = 0; id < 1000; id++)
		csv_filter_add_lock(&f, csv_res(CSV_RES_INODE, id), id % 2 ? CSV_EX : CSV_PR);
	for (uint64_t id = 0; id < 10000; id++) {
		wrong += csv_filter_blocks_lock(&f, csv_res(CSV_RES_INODE, 1000 + id), CSV_EX);
		assert_false(csv_filter_blocks_lock(&f, csv_res(CSV_RES_AG, id), CSV_EX));
	}
	assert_in_range(wrong, 0, 100);
	assert_int_equal(csv_crc32c(0, &f, sizeof(f)), 0x8de143e0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_healthy_mount_does_not_beat),
		cmocka_unit_test(test_death_is_known_when_corosync_reports_it),
		cmocka_unit_test(test_heartbeat_that_has_advanced_gets_more_time),
		cmocka_unit_test(test_last_beats_before_a_death_prove_nothing),
		cmocka_unit_test(test_restart_gets_time_for_its_old_writes),
		cmocka_unit_test(test_time_without_quorum_is_no_verdict),
		cmocka_unit_test(test_minority_beats),
		cmocka_unit_test(test_slow_lun_extends_the_wait),
		cmocka_unit_test(test_own_outage_extends_the_wait),
		cmocka_unit_test(test_time_as_a_member_does_not_count),
		cmocka_unit_test(test_filter_never_misses_a_conflict),
		cmocka_unit_test(test_readers_share_a_file),
		cmocka_unit_test(test_filter_of_a_thousand_locks),
	};

	return cmocka_run_group_tests_name("liveness", tests, NULL, NULL);
}
