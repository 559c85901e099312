/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A mount's statistics: bucket bounds, and totals that stay exact while disks come and go. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "fs/stats.h"

#define THREADS 4u
#define OPENS CSV_STATS_CLOSED_MAX /* by each thread, so most disks are forgotten again */

static void test_a_bound_belongs_to_its_bucket(void **state)
{
	struct csv_histogram h = { 0 };

	for (unsigned i = 0; i < CSV_HISTOGRAM_BOUNDS; i++) {
		csv_histogram_add(&h, csv_histogram_bounds_us[i] * 1000ull);
		csv_histogram_add(&h, csv_histogram_bounds_us[i] * 1000ull + 1);
	}
	for (unsigned i = 0; i <= CSV_HISTOGRAM_BOUNDS; i++)
		assert_int_equal(h.bucket[i], i == 0 || i == CSV_HISTOGRAM_BOUNDS ? 1 : 2);
}

static void write_to(struct csv_stats *s, struct csv_stats_user *user)
{
	struct csv_io_timer timer;

	csv_io_begin(&timer, s, user, CSV_STATS_WRITE);
	timer.bytes = 512;
	csv_io_end(&timer, false);
	csv_io_end(&timer, false); /* it has ended already */
}

static void *open_and_write(void *arg)
{
	for (uint64_t ino = 1; ino <= OPENS; ino++) {
		struct csv_stats_user first = { 0 }, second = { 0 };

		csv_stats_open(arg, &first, "web1", 0, ino);
		csv_stats_open(arg, &second, "web2", 0, ino);
		write_to(arg, &first);
		write_to(arg, &second);
		csv_stats_close(arg, &first);
		csv_stats_close(arg, &second);
	}
	return NULL;
}

static uint64_t bytes_written(struct csv_stats *s)
{
	struct csv_stats_volume volume = { 0 };
	uint32_t ndisks;

	free(csv_stats_read(s, "/nowhere", &volume, &ndisks));
	return volume.io[CSV_STATS_WRITE].bytes;
}

static void test_totals_only_grow_while_disks_are_forgotten(void **state)
{
	const uint64_t total = 512ull * 2 * OPENS * THREADS;
	pthread_t threads[THREADS];
	struct csv_stats s;
	uint64_t seen = 0;

	csv_stats_init(&s);
	for (unsigned i = 0; i < THREADS; i++)
		assert_int_equal(pthread_create(&threads[i], NULL, open_and_write, &s), 0);
	for (unsigned i = 0; i < 200; i++) {
		uint64_t now = bytes_written(&s);

		assert_in_range(now, seen, total);
		seen = now;
	}
	for (unsigned i = 0; i < THREADS; i++)
		pthread_join(threads[i], NULL);
	assert_int_equal(bytes_written(&s), total);
	assert_int_equal(s.nclosed, CSV_STATS_CLOSED_MAX);
	csv_stats_destroy(&s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_bound_belongs_to_its_bucket),
		cmocka_unit_test(test_totals_only_grow_while_disks_are_forgotten),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
