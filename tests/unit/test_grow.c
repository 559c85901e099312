/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A volume on a device that has become larger: what is there afterwards, what is refused, what other nodes find. */
#include <stdatomic.h>

#include "core.h"
#include "fs/disk/geometry.h"
#include "tests/support/bdev_mem.h"
#include "tests/unit/findings.h"

#define AG 1024u
#define JOURNAL 128u
#define START (CSV_JOURNAL_START + 2 * JOURNAL)
#define MOST 65536u /* blocks of the device below, of which a part is shown */

/* A device that shows the first `size` bytes of memory, as much as the array has given by now. */
static struct csv_bdev *mem;
static struct watch_dev lun;
static uint64_t array_blocks;

static enum csv_err array_capacity(struct csv_bdev *dev, uint64_t *size)
{
	*size = array_blocks << CSV_BLOCK_SHIFT;
	return CSV_OK;
}

static struct csv_bdev *make(uint64_t blocks, struct csv_super *sb)
{
	struct csv_format f = { .name = "test", .cluster = "", .slots = 2, .ag_blocks = AG, .journal_blocks = JOURNAL };
	static struct csv_bdev_ops ops;
	struct csv_why why;

	csv_why_init(&why);
	assert_ok(csv_bdev_mem((uint64_t)MOST << CSV_BLOCK_SHIFT, 4096, &mem));
	watch_dev_init(&lun, mem);
	ops = *lun.dev.ops;
	ops.capacity = array_capacity;
	lun.dev.ops = &ops;
	lun.dev.geo.size = blocks << CSV_BLOCK_SHIFT;
	array_blocks = blocks;
	if (csv_format_write(&lun.dev, csv_env_system(), &f, sb, &why) != CSV_OK)
		fail_msg("format: %s", why.text);
	return &lun.dev;
}

static enum csv_err grow(uint64_t blocks, struct csv_super *sb)
{
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	array_blocks = blocks;
	assert_ok(csv_bdev_look_size(&lun.dev));
	err = csv_volume_grow(&lun.dev, sb, &why);
	if (err)
		assert_true(why.text[0]);
	return err;
}

static void expect(const struct csv_super *sb, uint64_t blocks, uint32_t groups)
{
	struct csv_super read;

	assert_int_equal(sb->blocks, blocks);
	assert_int_equal(sb->ag_count, groups);
	assert_ok(csv_super_read(&lun.dev, &read, NULL));
	assert_int_equal(read.copy_used, 0);
	assert_memory_equal(&read, sb, sizeof(read));
	assert_ok(csv_super_read_copy(&lun.dev, blocks - 1, &read, NULL));
	assert_int_equal(read.version, sb->version);
	check_expect_clean(&lun.dev);
}

static uint64_t free_blocks(struct csv_fs *fs)
{
	uint64_t n;

	csv_fs_lock_shared(fs);
	assert_ok(csv_alloc_free_blocks(fs, &n));
	csv_fs_unlock(fs);
	return n;
}

/* The last group was short, and stays so; there is a gap behind it. */
static void test_short_last_group(void **state)
{
	struct csv_super sb;

	make(START + 3 * AG + 100 + 1, &sb);
	assert_int_equal(sb.ag_count, 4);
	assert_int_equal(csv_ag_len(&sb, 3), 100);
	assert_ok(grow(START + 6 * AG + 200 + 1, &sb));
	expect(&sb, START + 6 * AG + 200 + 1, 7);
	assert_int_equal(csv_ag_len(&sb, 3), 100);
	assert_int_equal(csv_ag_len(&sb, 4), AG);
	assert_int_equal(csv_ag_len(&sb, 6), 200);
	assert_false(csv_geo_in_group(&sb, csv_ag_first(&sb, 3) + 100, 1));
	assert_ok(grow(START + 8 * AG + 1, &sb)); /* the second one that stays short; now the last one is full */
	expect(&sb, START + 8 * AG + 1, 8);
	assert_int_equal(sb.nshort_ag, 2);
	csv_bdev_close(mem);
}

/* The second copy of before lies where the header of a new group has to go. */
static void test_full_last_group(void **state)
{
	struct csv_super sb;

	make(START + 3 * AG + 1, &sb);
	assert_int_equal(sb.ag_count, 3);
	assert_ok(grow(START + 5 * AG + 1, &sb));
	assert_int_equal(sb.nshort_ag, 0);
	expect(&sb, START + 5 * AG + 1, 5);
	csv_bdev_close(mem);
}

/* A rest that belonged to no group becomes one. */
static void test_rest(void **state)
{
	struct csv_super sb;

	make(START + 3 * AG + 63 + 1, &sb);
	assert_int_equal(sb.ag_count, 3);
	assert_ok(grow(START + 3 * AG + 64 + 1, &sb));
	expect(&sb, START + 3 * AG + 64 + 1, 4);
	csv_bdev_close(mem);
}

/* Nothing has been written by a refusal. */
static void test_refused(void **state)
{
	struct csv_super sb, before;

	make(START + 3 * AG + 100 + 1, &sb);
	before = sb;
	assert_int_equal(grow(sb.blocks, &sb), CSV_INVAL);
	assert_int_equal(grow(START + 4 * AG + 63 + 1, &sb), CSV_INVAL); /* too short for a new group */
	assert_memory_equal(&sb, &before, sizeof(sb));
	expect(&sb, before.blocks, 4);
	assert_ok(grow(START + 4 * AG + 64 + 1, &sb));
	assert_int_equal(grow(sb.blocks, &sb), CSV_INVAL);
	for (unsigned i = 1; i < CSV_SHORT_AGS_MAX; i++)
		assert_ok(grow(START + (4 + i) * AG + 64 + 1, &sb));
	assert_int_equal(sb.nshort_ag, CSV_SHORT_AGS_MAX);
	before = sb;
	assert_int_equal(grow(START + (5 + CSV_SHORT_AGS_MAX) * AG + 1, &sb), CSV_FBIG);
	expect(&sb, before.blocks, before.ag_count);
	csv_bdev_close(mem);
}

/* A table that no grown volume has is damage; without the feature there is no table. */
static void test_table_checked(void **state)
{
	struct csv_super sb, bad;
	struct csv_short_ag wrong[] = { { 7, 100 }, { 3, 63 }, { 3, AG }, { 6, 201 } };

	make(START + 3 * AG + 100 + 1, &sb);
	assert_ok(grow(START + 6 * AG + 200 + 1, &sb));
	for (unsigned i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
		bad = sb;
		bad.short_ag[0] = wrong[i];
		assert_ok(csv_super_write(&lun.dev, &bad));
		assert_int_equal(csv_super_read(&lun.dev, &bad, NULL), CSV_DAMAGED);
	}
	bad = sb;
	bad.short_ag[1] = bad.short_ag[0]; /* the same group twice */
	bad.nshort_ag = 2;
	assert_ok(csv_super_write(&lun.dev, &bad));
	assert_int_equal(csv_super_read(&lun.dev, &bad, NULL), CSV_DAMAGED);
	bad = sb;
	bad.features_incompat = 0;
	assert_ok(csv_super_write(&lun.dev, &bad));
	assert_int_equal(csv_super_read(&lun.dev, &bad, NULL), CSV_DAMAGED);
	bad = sb;
	bad.ag_count = 8;
	assert_ok(csv_super_write(&lun.dev, &bad));
	assert_int_equal(csv_super_read(&lun.dev, &bad, NULL), CSV_DAMAGED);
	csv_bdev_close(mem);
}

/* A mount in the middle of it all: another node has grown the volume, and this one uses what is new. */
static void test_other_node(void **state)
{
	struct csv_super sb, grown;
	uint64_t before, block, n;
	struct csv_agset ags = { 0 };
	struct csv_txn *txn;
	struct csv_fs fs;
	uint32_t ag;

	make(START + 3 * AG + 100 + 1, &sb);
	assert_ok(csv_fs_open(&fs, &lun.dev, csv_env_system(), false, 0, 1, NULL));
	before = free_blocks(&fs);
	lun.dev.geo.size = array_blocks << CSV_BLOCK_SHIFT;
	grown = sb;
	assert_ok(grow(START + 6 * AG + 1, &grown));
	lun.dev.geo.size = sb.blocks << CSV_BLOCK_SHIFT; /* this node has not looked yet */
	fs.stale = true;
	assert_ok(csv_fs_refresh(&fs));
	assert_int_equal(fs.sb.blocks, grown.blocks);
	assert_int_equal(fs.sb.ag_count, grown.ag_count);
	assert_int_equal(csv_bdev_size(&lun.dev), grown.blocks << CSV_BLOCK_SHIFT);
	assert_int_equal(free_blocks(&fs), before + 2 * (AG - 2));
	for (uint32_t i = 0; i < 4; i++)
		csv_agset_add(&ags, i);
	assert_true(csv_alloc_candidate(&fs, &ags, 1, &ag));
	assert_true(ag >= 4);
	ags = (struct csv_agset){ 0 };
	csv_agset_add(&ags, ag);
	assert_ok(csv_txn_begin(&fs, 0, &txn));
	assert_ok(csv_alloc_data(txn, &ags, 0, 10, &block, &n));
	csv_txn_end(txn);
	assert_int_equal(csv_fs_ag_of(&fs, block), ag);
	assert_ok(csv_fs_close(&fs));
	csv_bdev_close(mem);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_short_last_group),
		cmocka_unit_test(test_full_last_group),
		cmocka_unit_test(test_rest),
		cmocka_unit_test(test_refused),
		cmocka_unit_test(test_table_checked),
		cmocka_unit_test(test_other_node),
	};

	return cmocka_run_group_tests_name("grow", tests, NULL, NULL);
}
