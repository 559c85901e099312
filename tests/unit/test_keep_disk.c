/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Unflushed writes over the back end of the kernel's disks, which learns of a cache loss only afterwards (J4). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "lib/bdev/bdev_keep.h"
#include "tests/unit/fake_lun.h"

#define KEY 0xa0u
#define SLOT 1u
#define DATA 10u
#define FENCED 'F'

static struct fake_lun lun;

static enum csv_slot_verdict judge(void *arg, const void *block)
{
	return *(const char *)block == FENCED ? CSV_VERDICT_FENCED : CSV_VERDICT_ALIVE;
}

/* Opens the LUN as a mount does, writes one block without a flush, and cuts the target's power. */
static struct csv_bdev *write_and_lose(unsigned paths, bool aptpl)
{
	struct csv_bdev_guard guard = { .slot_block = SLOT, .pr_key = KEY, .judge = judge, .path_timeout_ms = 60000 };
	char buf[FAKE_BLOCK];
	struct csv_bdev *dev;

	fake_init(&lun);
	lun.refuse_aptpl = !aptpl;
	assert_int_equal(csv_bdev_keep(fake_open(&lun, 0, paths, true), CSV_KEEP_TOOL_BYTES, &dev), CSV_OK);
	assert_int_equal(dev->ops->pr_register(dev, KEY), CSV_OK);
	assert_int_equal(dev->ops->pr_reserve(dev, KEY, CSV_PR_WRITE_EXCLUSIVE_ALL_REG), CSV_OK);
	dev->ops->set_guard(dev, &guard);
	memset(buf, 'x', sizeof(buf));
	assert_int_equal(csv_bdev_write(dev, (uint64_t)DATA * FAKE_BLOCK, buf, sizeof(buf), 0), CSV_OK);
	fake_power_cut(&lun);
	assert_int_equal(lun.cache[DATA][0], 0);
	return dev;
}

static void test_power_cut(void **state)
{
	for (unsigned i = 0; i < 4; i++) {
		struct csv_bdev *dev = write_and_lose(1 + i / 2, i % 2);
		char buf[FAKE_BLOCK];

		assert_int_equal(csv_bdev_read(dev, (uint64_t)DATA * FAKE_BLOCK, buf, sizeof(buf)), CSV_OK);
		assert_int_equal(buf[0], 'x');
		assert_int_equal(csv_bdev_flush(dev), CSV_OK);
		assert_int_equal(lun.media[DATA][0], 'x');
		csv_bdev_close(dev);
	}
}

/* The target has forgotten all reservations, so it would take the write.  Only the slot says that the node is out. */
static void test_fenced_meanwhile(void **state)
{
	struct csv_bdev *dev = write_and_lose(1, false);

	pthread_mutex_lock(&lun.lock);
	lun.cache[SLOT][0] = lun.media[SLOT][0] = FENCED;
	pthread_mutex_unlock(&lun.lock);
	assert_int_equal(csv_bdev_flush(dev), CSV_FENCED);
	assert_int_equal(csv_bdev_flush(dev), CSV_FENCED);
	csv_bdev_close(dev);
	assert_int_equal(lun.cache[DATA][0], 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_power_cut),
		cmocka_unit_test(test_fenced_meanwhile),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
