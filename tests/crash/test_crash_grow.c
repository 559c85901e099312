/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The power goes while a volume grows, after each of its writes, with what was not flushed kept, lost or torn: it opens
 * with its old size or its new one, a whole check finds nothing, and growing it once more brings it to the new size.
 */
#include "fs/disk/geometry.h"
#include "tests/support/bdev_mem.h"
#include "tests/support/record.h"
#include "tests/unit/core.h"
#include "tests/unit/findings.h"

#define AG 1024u
#define JOURNAL 128u
#define START (CSV_JOURNAL_START + 2 * JOURNAL)
#define SEEDS 12u

struct shape {
	uint64_t old_blocks, new_blocks;
};

/* A last group that was short, one that was full (the second copy lies where a header goes), a rest, one after another.
 */
static const struct shape shapes[] = {
	{ START + 3 * AG + 100 + 1, START + 6 * AG + 200 + 1 },
	{ START + 3 * AG + 1, START + 5 * AG + 1 },
	{ START + 3 * AG + 63 + 1, START + 4 * AG + 63 + 1 },
	{ START + 2 * AG + 1023 + 1, START + 3 * AG + 64 + 1 },
};

static void grow_again(struct csv_bdev *dev, struct csv_super *sb, const struct shape *s)
{
	if (sb->blocks != s->new_blocks || sb->ag_count != csv_geo_ag_count(s->new_blocks, sb->ag_start, AG))
		assert_ok(csv_volume_grow(dev, sb, NULL));
	assert_int_equal(sb->blocks, s->new_blocks);
	assert_int_equal(sb->ag_count, csv_geo_ag_count(s->new_blocks, sb->ag_start, AG));
	check_expect_clean(dev);
}

/* True: the new size. */
static bool look(struct csv_bdev *dev, const struct shape *s, uint32_t old_groups, bool *all)
{
	struct csv_super sb;
	bool grown;

	assert_ok(csv_super_read(dev, &sb, NULL));
	grown = sb.blocks == s->new_blocks;
	assert_true(grown || sb.blocks == s->old_blocks);
	*all = sb.ag_count > old_groups;
	assert_true(grown || !*all);
	check_expect_clean(dev);
	grow_again(dev, &sb, s);
	return grown;
}

static void cut_everywhere(const struct shape *s, uint64_t seed)
{
	struct csv_format f = { .name = "test",
				.cluster = "",
				.slots = 2,
				.blocks = s->old_blocks,
				.ag_blocks = AG,
				.journal_blocks = JOURNAL };
	unsigned old = 0, half = 0, full = 0;
	struct csv_bdev *mem, *dev;
	struct csv_super sb;
	uint32_t groups;

	assert_ok(csv_bdev_mem(s->new_blocks << CSV_BLOCK_SHIFT, 4096, &mem));
	assert_ok(csv_record_open(mem, &dev));
	assert_ok(seeded_format(dev, &f, &sb, NULL));
	groups = sb.ag_count;
	assert_ok(csv_record_reset(dev));
	assert_ok(csv_volume_grow(dev, &sb, NULL));
	for (size_t cut = 0; cut <= csv_record_count(dev); cut++) {
		for (uint64_t i = 0; i < SEEDS; i++) {
			struct csv_bdev *image;
			bool all;

			assert_ok(csv_record_crash(dev, cut, i < 2 ? i : seed + i, &image));
			if (!look(image, s, groups, &all))
				old++;
			else if (!all)
				half++;
			else
				full++;
			csv_bdev_close(image);
		}
	}
	printf("%llu -> %llu blocks: %zu cuts, %u old, %u larger without new groups, %u new\n",
	       (unsigned long long)s->old_blocks, (unsigned long long)s->new_blocks, csv_record_count(dev) + 1, old,
	       half, full);
	assert_true(old && half && full); /* each of the steps was cut */
	csv_bdev_close(dev);
}

static void test_grow(void **state)
{
	uint64_t seed = test_seed("grow");

	for (unsigned i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++)
		cut_everywhere(&shapes[i], seed);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_grow) };

	return cmocka_run_group_tests_name("crash_grow", tests, NULL, NULL);
}
