/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The power goes while a volume gets a slot, after each write, with what was not flushed kept, lost or torn: it has the
 * old number of slots or the new one, a whole check finds nothing, and adding one more works and takes the space of one
 * journal.
 */
#include "fs/disk/geometry.h"
#include "fs/meta/slots.h"
#include "tests/support/bdev_mem.h"
#include "tests/support/record.h"
#include "tests/unit/core.h"
#include "tests/unit/findings.h"

#define JOURNAL 128u
#define SEEDS 6u
#define FIRST 2u /* slots that the format made */

static enum csv_err take(void *arg, struct csv_fs *fs, uint32_t ag, uint32_t slot, uint64_t *start)
{
	return csv_journal_take(fs, ag, slot, start);
}

/* Another life of slot 0, after its journal was replayed. */
static void open_life(struct csv_bdev *dev, struct csv_fs *fs)
{
	struct csv_super sb;
	struct csv_slot s;

	assert_ok(csv_super_read(dev, &sb, NULL));
	assert_ok(csv_replay(dev, &sb, 0, true, NULL, NULL, NULL));
	assert_ok(csv_slot_read(dev, &sb, 0, &s, NULL));
	s.state = CSV_SLOT_LIVE;
	s.incarnation++;
	assert_ok(csv_slot_write(dev, &sb, &s));
	assert_ok(csv_fs_open(fs, dev, csv_env_system(), false, 0, s.incarnation, NULL));
	csv_journal_set_interval(fs, 0);
}

/* Slots that the cut has left. `before`: free blocks when there were FIRST. */
static uint32_t look(struct csv_bdev *dev, uint64_t before)
{
	struct csv_super sb;
	struct csv_fs fs;
	uint64_t now;

	assert_ok(csv_super_read(dev, &sb, NULL));
	check_expect_clean(dev);
	open_life(dev, &fs);
	assert_ok(csv_volume_add_slot(&fs, take, NULL, NULL));
	assert_int_equal(fs.sb.slots, sb.slots + 1);
	assert_ok(csv_alloc_free_blocks(&fs, &now));
	assert_int_equal(before - now, (fs.sb.slots - FIRST) * JOURNAL);
	assert_ok(csv_fs_close(&fs));
	check_expect_clean(dev);
	return sb.slots;
}

static void test_slots(void **state)
{
	struct csv_format f = { .name = "test", .cluster = "", .slots = FIRST, .journal_blocks = JOURNAL };
	uint64_t seed = test_seed("slots"), before;
	unsigned found[FIRST + 3] = { 0 };
	struct csv_bdev *mem, *dev;
	struct csv_super sb;
	struct csv_fs fs;

	assert_ok(csv_bdev_mem(2560ull << CSV_BLOCK_SHIFT, 4096, &mem));
	assert_ok(csv_record_open(mem, &dev));
	assert_ok(seeded_format(dev, &f, &sb, NULL));
	open_life(dev, &fs);
	assert_ok(csv_alloc_free_blocks(&fs, &before));
	assert_ok(csv_record_reset(dev));
	for (unsigned i = 0; i < 2; i++) /* the first one also makes the volume one of its kind */
		assert_ok(csv_volume_add_slot(&fs, take, NULL, NULL));
	for (size_t cut = 0; cut <= csv_record_count(dev); cut++) {
		for (uint64_t i = 0; i < SEEDS; i++) {
			struct csv_bdev *image;

			assert_ok(csv_record_crash(dev, cut, i < 2 ? i : seed + i, &image));
			found[look(image, before)]++;
			csv_bdev_close(image);
		}
	}
	printf("%zu cuts: %u with %u slots, %u with %u, %u with %u\n", csv_record_count(dev) + 1, found[FIRST], FIRST,
	       found[FIRST + 1], FIRST + 1, found[FIRST + 2], FIRST + 2);
	assert_true(found[FIRST] && found[FIRST + 1] && found[FIRST + 2]);
	csv_fs_withdraw(&fs, CSV_IO, "the test is over");
	csv_fs_close(&fs);
	csv_bdev_close(dev);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_slots) };

	return cmocka_run_group_tests_name("crash_slots", tests, NULL, NULL);
}
