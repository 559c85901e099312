/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The budget for the copies of unflushed writes, and the memory behind it, in simulated time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/bdev/bdev_keep.h"
#include "lib/bdev/keep_budget.h"
#include "lib/bdev/keep_store.h"
#include "lib/shm/shm.h"

#define MIB ((size_t)256) /* pages */
#define MS 1000000ull

/* One owner offers a MiB in each ms for 10 s.  Returns how many MiB it has written. */
static unsigned stream(struct keep_budget *b, unsigned flush_ms, unsigned flush_ms_per_mib)
{
	size_t held = 0, covered = 0;
	unsigned written = 0, began = 0;

	for (unsigned now = 0; now < 10000; now++) {
		if (covered && now - began >= flush_ms + covered / MIB * flush_ms_per_mib) {
			held -= covered;
			covered = 0;
			keep_budget_flushed(b, (now - began) * MS, held, held);
		}
		if (keep_budget_has_room(b, held, MIB) && keep_budget_in_share(b, held, held)) {
			held += MIB;
			written++;
		}
		if (!covered && keep_budget_wants_flush(b, held, held)) {
			covered = held;
			began = now;
		}
		assert_true(keep_budget_has_room(b, held, MIB) && keep_budget_in_share(b, held, 16 * MIB));
	}
	return written;
}

static struct keep_budget fresh(void)
{
	struct keep_budget b;

	keep_budget_init(&b, 96 * MIB, 1024 * MIB, 0);
	return b;
}

static void test_fast_flushes_need_no_more(void **state)
{
	struct keep_budget b = fresh();

	assert_int_equal(stream(&b, 5, 0), 10000);
	assert_int_equal(b.limit, 96 * MIB);
}

static void test_budget_covers_a_flush_and_falls_again(void **state)
{
	struct keep_budget b = fresh();

	assert_true(stream(&b, 100, 0) > 9800);
	assert_int_equal(b.limit, 6 * 99 * MIB); /* the flush covers the write of its first ms */
	for (unsigned i = 0; i < 2 * KEEP_REVIEW_TICKS; i++)
		keep_budget_tick(&b, 200 * MIB);
	assert_int_equal(b.goal, 96 * MIB);
	assert_true(keep_budget_in_share(&b, 200 * MIB, 200 * MIB));
	keep_budget_tick(&b, 0);
	assert_int_equal(b.limit, 96 * MIB);
}

/* The LUN takes 100 MiB/s. */
static void test_slow_lun_gets_no_long_flushes(void **state)
{
	struct keep_budget b = fresh();

	stream(&b, 0, 10);
	assert_true(b.limit <= 192 * MIB);
	keep_budget_flushed(&b, 2 * KEEP_VERY_SLOW_FLUSH_NS, 100 * MIB, 0);
	assert_int_equal(b.limit, 96 * MIB);
}

static void test_setting(void **state)
{
	assert_in_range(csv_keep_mount_config(0, false).most, 96u << 20, 1u << 30);
	assert_int_equal(csv_keep_mount_config(16, false).least, 16u << 20);
	assert_int_equal(csv_keep_mount_config(8192, false).most, 8ull << 30);
}

static size_t resident_kib(void)
{
	struct stat st;

	assert_int_equal(fstat(csv_shm_fd(), &st), 0);
	return (size_t)st.st_blocks / 2;
}

/* One copy stays, at the far end of the pool, and a successor still finds it. */
static void test_unused_memory_is_not_resident(void **state)
{
	static char data[KEEP_PAGE], back[KEEP_PAGE];
	struct csv_io io = {
		.op = CSV_IO_WRITE, .len = KEEP_PAGE, .iov = &(struct iovec){ data, KEEP_PAGE }, .niov = 1
	};
	struct keep_store s;

	memset(data, 'a', sizeof(data));
	assert_int_equal(csv_shm_create(), CSV_OK);
	assert_int_equal(keep_store_init(&s, 1u << 30, false), CSV_OK);
	for (uint64_t seq = 1; seq <= 16 * MIB; seq++) {
		io.off = seq * KEEP_PAGE;
		keep_store_put(&s, &io, seq, NULL);
	}
	keep_store_drop_until(&s, 16 * MIB - 1);
	assert_true(resident_kib() > 16384);
	for (unsigned i = 0; i < KEEP_UNUSED_TICKS; i++)
		keep_store_tick(&s);
	keep_store_destroy(&s);
	assert_int_equal(keep_store_init(&s, 1u << 30, true), CSV_OK);
	assert_true(resident_kib() < 1024);
	io.iov = &(struct iovec){ back, KEEP_PAGE };
	keep_store_overlay(&s, &io);
	assert_memory_equal(back, data, KEEP_PAGE);
	keep_store_drop_until(&s, 1);
	for (unsigned i = 0; i < KEEP_UNUSED_TICKS; i++)
		keep_store_tick(&s);
	assert_true(resident_kib() <= 128);
	keep_store_destroy(&s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_fast_flushes_need_no_more),
		cmocka_unit_test(test_budget_covers_a_flush_and_falls_again),
		cmocka_unit_test(test_slow_lun_gets_no_long_flushes),
		cmocka_unit_test(test_setting),
		cmocka_unit_test(test_unused_memory_is_not_resident),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
