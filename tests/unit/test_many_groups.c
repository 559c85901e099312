/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The cost of counting free space and of preallocating must not grow with the number of groups, or with its square. */
#include <linux/falloc.h>
#include <string.h>

#include "fs/data/map.h"
#include "fs/disk/super.h"
#include "lib/base/clock.h"
#include "vol.h"

#define GROUPS 4096u
#define GROUP_BLOCKS 1024u
#define FEW_READS 16u

static _Atomic uint64_t seconds_ahead, time_stamps;

static uint64_t mono_ns(struct csv_env *env)
{
	return csv_env_system()->mono_ns(csv_env_system()) + seconds_ahead * CSV_NS_PER_S;
}

/* Each step of an operation sets its file's times once. */
static void wall(struct csv_env *env, int64_t *sec, uint32_t *nsec)
{
	time_stamps++;
	csv_env_system()->wall(csv_env_system(), sec, nsec);
}

static struct csv_iref begin(struct vol *v)
{
	static struct csv_env env;
	struct csv_new what = { .mode = S_IFREG | 0600 };
	struct csv_attr attr;

	env = (struct csv_env){ mono_ns, wall, csv_env_system()->random };
	vol_make(v, (struct vol_shape){ (uint64_t)GROUPS * GROUP_BLOCKS, GROUP_BLOCKS, 1024, &env });
	VOL_OK(v, csv_create(&v->ctx, vol_root(v), "disk", &what, &attr, NULL));
	return attr.ref;
}

/* ---- free space ---- */

/* Appends one block in each of `n` groups, and writes everything home. */
static void use_groups(struct vol *v, struct csv_iref ref, uint32_t first, uint32_t n)
{
	for (uint32_t ag = first; ag < first + n; ag++) {
		v->ctx.ags = (struct csv_agset){ 1, { ag } };
		assert_int_equal(csv_fallocate(&v->ctx, ref, 0, (uint64_t)ag * CSV_BLOCK_SIZE, CSV_BLOCK_SIZE, NULL),
				 CSV_OK);
	}
	assert_int_equal(csv_journal_checkpoint(&v->fs), CSV_OK);
}

static uint64_t count(struct csv_fs *fs)
{
	uint64_t blocks;

	seconds_ahead += 2;
	assert_int_equal(csv_alloc_free_blocks(fs, &blocks), CSV_OK);
	return blocks;
}

/* The other node counts, and must agree with the node that has changed the volume.  Returns its reads. */
static uint64_t reads_to_agree(struct vol *v, struct csv_fs *other)
{
	uint64_t right = count(&v->fs), before = v->dev->stats.reads;

	assert_int_equal(count(other), right);
	return v->dev->stats.reads - before;
}

/* As a release does that keeps no list of changes, and as a replay does. */
static void clear_list(struct vol *v)
{
	alignas(CSV_BLOCK_SIZE) struct csv_disk_jhead head;
	size_t kept = offsetof(struct csv_disk_jhead, features_known) + sizeof(head.features_known);
	uint64_t at = (uint64_t)CSV_JOURNAL_START << CSV_BLOCK_SHIFT;

	assert_int_equal(csv_bdev_read(v->dev, at, &head, sizeof(head)), CSV_OK);
	memset((char *)&head + kept, 0, sizeof(head) - kept);
	csv_block_seal(&head, CSV_JOURNAL_START);
	assert_int_equal(csv_bdev_write(v->dev, at, &head, sizeof(head), 0), CSV_OK);
}

static void test_a_count_reads_what_has_changed(void **state)
{
	struct csv_fs other;
	struct vol v;
	struct csv_iref ref = begin(&v);

	use_groups(&v, ref, 10, 1);
	assert_int_equal(csv_fs_open(&other, v.dev, v.env, false, 1, 1, NULL), CSV_OK);
	assert_true(reads_to_agree(&v, &other) >= v.fs.sb.ag_count);
	assert_in_range(reads_to_agree(&v, &other), 1, 2);
	for (uint32_t round = 0; round < 40; round++) {
		use_groups(&v, ref, 100 + 3 * round, 1);
		use_groups(&v, ref, 101 + 3 * round, 2);
		assert_in_range(reads_to_agree(&v, &other), 3, FEW_READS);
	}
	/* More groups than the list holds, at once and in many checkpoints. */
	use_groups(&v, ref, 1000, 200);
	reads_to_agree(&v, &other);
	for (uint32_t ag = 2000; ag < 2100; ag++)
		use_groups(&v, ref, ag, 1);
	reads_to_agree(&v, &other);

	use_groups(&v, ref, 3000, 1);
	clear_list(&v);
	reads_to_agree(&v, &other);
	use_groups(&v, ref, 3001, 1);
	vol_remount(&v);
	use_groups(&v, ref, 3002, 1);
	reads_to_agree(&v, &other);
	use_groups(&v, ref, 3003, 1);
	assert_in_range(reads_to_agree(&v, &other), 1, FEW_READS);
	assert_int_equal(csv_fs_close(&other), CSV_OK);
	vol_free(&v);
}

/* ---- preallocation ---- */

static void punch_front(struct vol *v, struct csv_iref ref)
{
	struct csv_ctx ctx = { .fs = &v->fs };
	enum csv_err err;

	do
		err = csv_fallocate(&ctx, ref, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, CSV_BLOCK_SIZE, NULL);
	while (err == CSV_WAIT && csv_ctx_take_need(&ctx));
	assert_int_equal(err, CSV_OK);
}

/* Each run gets one new group, and another user punches a hole between two runs. */
static void preallocate(int mode)
{
	const uint64_t blocks = (uint64_t)GROUPS * GROUP_BLOCKS / 4 * 3;
	struct csv_attr attr;
	struct vol v;
	struct csv_iref ref = begin(&v);
	enum csv_err err = CSV_NOSPC;

	time_stamps = 0;
	for (uint32_t ag = 0; err == CSV_NOSPC; ag++) {
		assert_true(ag + 1 < v.fs.sb.ag_count);
		if (ag == 100)
			punch_front(&v, ref);
		v.ctx.ags = (struct csv_agset){ 2, { ag, ag + 1 } };
		err = csv_fallocate(&v.ctx, ref, mode, 0, blocks * CSV_BLOCK_SIZE, NULL);
	}
	assert_int_equal(err, CSV_OK);
	assert_int_equal(csv_getattr(&v.ctx, ref, &attr), CSV_OK);
	assert_int_equal(attr.size, blocks * CSV_BLOCK_SIZE);
	for (uint64_t lblk = 0; lblk < blocks;) {
		struct csv_buf *inode;
		struct csv_map map;

		csv_fs_lock_shared(&v.fs);
		assert_int_equal(csv_inode_get(&v.fs, ref, &inode), CSV_OK);
		assert_int_equal(csv_map_lookup(&v.fs, inode, lblk, blocks - lblk, &map), CSV_OK);
		csv_buf_put(&v.fs, inode);
		csv_fs_unlock(&v.fs);
		assert_int_equal(map.kind, CSV_MAP_UNWRITTEN);
		lblk += map.len;
	}
	assert_in_range(time_stamps, GROUPS / 2, GROUPS * 3 / 2);
	vol_free(&v);
}

static void test_preallocation_goes_on_where_it_stopped(void **state)
{
	preallocate(0);
}

static void test_zeroing_goes_on_where_it_stopped(void **state)
{
	preallocate(FALLOC_FL_ZERO_RANGE);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_count_reads_what_has_changed),
		cmocka_unit_test(test_preallocation_goes_on_where_it_stopped),
		cmocka_unit_test(test_zeroing_goes_on_where_it_stopped),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
