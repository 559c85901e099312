/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Inodes without names: the slot's list over several blocks, and their destruction step by step. */
#include <fcntl.h>
#include <linux/falloc.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "findings.h"
#include "fs/data/map.h"
#include "fs/meta/op.h"
#include "vol.h"

#define BLK CSV_BLOCK_SIZE
#define MANY 700u /* more than two blocks of entries */

static const struct vol_shape shape = { .blocks = 16384, .ag_blocks = 2048, .journal_blocks = 1024 };

static struct csv_iref make(struct vol *v, const char *name, uint32_t mode)
{
	struct csv_new what = { .mode = mode };
	struct csv_attr attr;

	VOL_OK(v, csv_create(&v->ctx, vol_root(v), name, &what, &attr, NULL));
	return attr.ref;
}

static struct csv_iref make_orphan(struct vol *v, const char *name)
{
	struct csv_iref ref = make(v, name, S_IFREG | 0600);
	uint32_t nlink = 9;

	VOL_OK(v, csv_unlink(&v->ctx, vol_root(v), name, ref, &nlink, NULL));
	assert_int_equal(nlink, 0);
	return ref;
}

static bool listed(struct vol *v, struct csv_iref ref, size_t *count)
{
	struct csv_iref *refs;
	bool found = false;

	assert_int_equal(csv_orphan_list(&v->fs, 0, &refs, count), CSV_OK);
	for (size_t i = 0; i < *count; i++)
		found |= refs[i].ino == ref.ino && refs[i].gen == ref.gen;
	free(refs);
	return found;
}

static void test_many(void **state)
{
	uint64_t seed = test_seed("orphan");
	struct csv_iref ref[MANY];
	size_t n, left = MANY;
	struct vol v;

	vol_make(&v, shape);
	for (unsigned i = 0; i < MANY; i++)
		ref[i] = make_orphan(&v, "x");
	vol_remount(&v);
	assert_true(listed(&v, ref[0], &n) && listed(&v, ref[MANY - 1], &n));
	assert_int_equal(n, MANY);
	vol_check(&v, NULL);
	while (left) {
		size_t i = csv_rng_next(&seed) % left;
		struct csv_iref gone = ref[i];

		ref[i] = ref[--left];
		VOL_OK(&v, csv_inode_destroy(&v.ctx, gone));
		if (left % 50 == 0) {
			assert_false(listed(&v, gone, &n));
			assert_int_equal(n, left);
			vol_check(&v, NULL);
		}
	}
	/* The further blocks stay and serve again. */
	for (unsigned i = 0; i < 300; i++)
		make_orphan(&v, "y");
	vol_remount(&v);
	listed(&v, ref[0], &n);
	assert_int_equal(n, 300);
	vol_check(&v, NULL);
	vol_free(&v);
}

static void test_list_errors(void **state)
{
	struct csv_iref *refs, none = { 500, 1 };
	struct csv_txn *txn;
	struct vol v;
	size_t n;

	vol_make(&v, shape);
	assert_int_equal(csv_orphan_list(&v.fs, 0, &refs, &n), CSV_OK);
	assert_int_equal(n, 0);
	free(refs);
	assert_int_equal(csv_orphan_list(&v.fs, 1, &refs, &n), CSV_OK);
	free(refs);
	assert_int_equal(csv_orphan_list(&v.fs, 2, &refs, &n), CSV_INVAL); /* the volume has two slots */
	assert_null(refs);
	assert_int_equal(csv_txn_begin(&v.fs, 0, &txn), CSV_OK);
	assert_int_equal(csv_orphan_del(txn, 0, none), CSV_NOENT);
	csv_txn_abort(txn);
	vol_free(&v);
}

/* Other I/O waits while the list of freed blocks is changed, so a large delete, truncation or punch keeps it short. */
static void test_large_frees_commit_on_the_way(void **state)
{
	const uint64_t extents = 2000, size = 2 * extents * BLK;

	for (int how = 0; how < 3; how++) {
		struct csv_iref ref;
		struct vol v;

		vol_make(&v, shape);
		csv_journal_set_interval(&v.fs, 0);
		v.fs.no_discard = true;
		ref = make(&v, "file", S_IFREG | 0600);
		for (uint64_t off = 0; off < size; off += 2 * BLK)
			VOL_OK(&v, csv_fallocate(&v.ctx, ref, 0, off, BLK, NULL));
		if (how == 0) {
			VOL_OK(&v, csv_unlink(&v.ctx, vol_root(&v), "file", ref, NULL, NULL));
			VOL_OK(&v, csv_inode_destroy(&v.ctx, ref));
		} else if (how == 1) {
			VOL_OK(&v, csv_truncate(&v.ctx, ref, 0, NULL, NULL));
		} else {
			VOL_OK(&v,
			       csv_fallocate(&v.ctx, ref, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, size, NULL));
		}
		assert_in_range(csv_alloc_pending(&v.fs), 0, 640);
		vol_remount(&v);
		vol_check(&v, NULL);
		vol_free(&v);
	}
}

struct guest {
	struct csv_fs *fs;
	_Atomic pid_t thread;
	bool served;
};

static void *guest_main(void *arg)
{
	struct guest *g = arg;

	g->thread = gettid();
	csv_fs_lock_excl(g->fs);
	g->served = true;
	csv_fs_unlock(g->fs);
	return NULL;
}

static bool sleeps(pid_t thread)
{
	char text[128];
	FILE *file;

	snprintf(text, sizeof(text), "/proc/self/task/%d/stat", (int)thread);
	file = fopen(text, "re");
	assert_non_null(file);
	assert_non_null(fgets(text, sizeof(text), file));
	fclose(file);
	return strstr(text, ") S ");
}

static void test_a_waiting_write_comes_before_the_next_step(void **state)
{
	unsigned overtaken = 0, steps = 0;
	struct vol v;

	vol_make(&v, shape);
	while (steps < 20) {
		struct guest g = { .fs = &v.fs };
		pthread_t thread;

		csv_fs_lock_excl(&v.fs);
		assert_int_equal(pthread_create(&thread, NULL, guest_main, &g), 0);
		while (!g.thread || !sleeps(g.thread))
			sched_yield();
		csv_fs_unlock(&v.fs);
		assert_int_equal(csv_op_pace(&v.ctx, &steps), CSV_OK);
		csv_fs_lock_excl(&v.fs);
		overtaken += !g.served;
		csv_fs_unlock(&v.fs);
		pthread_join(thread, NULL);
	}
	vol_free(&v);
	assert_int_equal(overtaken, 0);
}

/* An image with extents in several groups goes in steps, each asking for what it needs; all steps are whole. */
static void test_steps(void **state)
{
	struct csv_new dir = { .mode = S_IFDIR | 0700 };
	struct csv_agset groups = { 0 };
	struct csv_attr attr;
	struct csv_iref ref;
	unsigned waits = 0;
	struct vol_sum sum;
	enum csv_err err;
	struct vol v;
	size_t n;

	vol_make(&v, shape);
	VOL_OK(&v, csv_create(&v.ctx, vol_root(&v), "d", &dir, &attr, NULL));
	ref = make(&v, "disk.vhd", S_IFREG | 0600);
	VOL_OK(&v, csv_fallocate(&v.ctx, ref, 0, 0, 8000 * (uint64_t)BLK, NULL));
	for (uint64_t b = 0; b < 8000; b += 20)
		VOL_OK(&v, csv_fallocate(&v.ctx, ref, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, b * BLK, BLK, NULL));
	VOL_OK(&v, csv_unlink(&v.ctx, vol_root(&v), "disk.vhd", ref, NULL, NULL));
	csv_fs_lock_shared(&v.fs);
	assert_int_equal(csv_inode_groups(&v.fs, ref, &groups), CSV_OK);
	csv_fs_unlock(&v.fs);
	assert_in_range(groups.n, 4, 7);
	vol_drop_groups(&v);
	/* Only what was asked for, and a new mount between steps. */
	while ((err = csv_inode_destroy(&v.ctx, ref)) == CSV_WAIT) {
		assert_true(v.ctx.need.n > 0 && csv_agset_has(&groups, v.ctx.need.ag[0]));
		assert_true(listed(&v, ref, &n));
		vol_remount(&v);
		vol_check(&v, NULL);
		vol_drop_groups(&v);
		assert_true(csv_ctx_take_need(&v.ctx));
		if (++waits > 1000)
			fail_msg("destroy does not get on");
	}
	assert_int_equal(err, CSV_OK);
	assert_in_range(waits, 3, 100);
	assert_false(listed(&v, ref, &n));
	assert_int_equal(n, 0);
	vol_check(&v, &sum);
	assert_int_equal(sum.inodes, 2);
	assert_int_equal(sum.data + sum.leases, 0);
	vol_free(&v);
}

static const struct vol_shape small = { .blocks = 4096, .ag_blocks = 2048, .journal_blocks = 512 };

/* Files that are made with space and unlinked without. */
static void unlink_full(struct vol *v, unsigned n)
{
	struct csv_iref *ref = calloc(n, sizeof(*ref));
	char name[16];

	for (unsigned i = 0; i < n; i++) {
		snprintf(name, sizeof(name), "f%u", i);
		ref[i] = make(v, name, S_IFREG | 0600);
	}
	vol_hog_take(v);
	for (unsigned i = 0; i < n; i++) {
		snprintf(name, sizeof(name), "f%u", i);
		VOL_OK(v, csv_unlink(&v->ctx, vol_root(v), name, ref[i], NULL, NULL));
	}
	vol_check(v, NULL);
	vol_hog_give_all(v);
	vol_check(v, NULL);
	free(ref);
}

/* The block that is kept ready lasts for another 251, after it is in use, too. */
static void test_full(void **state)
{
	struct vol v;
	size_t n;

	vol_make(&v, small);
	for (unsigned i = 0; i < 200; i++)
		make_orphan(&v, "x");
	unlink_full(&v, 51 + CSV_ORPHANS_PER_BLOCK);
	assert_int_equal(CSV_ORPHANS_PER_BLOCK, 251);
	make_orphan(&v, "y");
	unlink_full(&v, 250); /* the directory frees some */
	vol_remount(&v);
	listed(&v, vol_root(&v), &n);
	assert_int_equal(n, 3 * 251);
	vol_check(&v, NULL);
	vol_free(&v);
}

/* Beyond that, and without it, a block is asked for. */
static void test_nospc(void **state)
{
	struct csv_iref ref;
	struct vol v;
	unsigned fails;

	vol_make(&v, small);
	for (unsigned i = 0; i < 199; i++)
		make_orphan(&v, "x");
	unlink_full(&v, 52); /* so few that the directory frees no block */
	ref = make(&v, "last", S_IFREG | 0600);
	fails = VOL_EVERY_NOSPC(&v, false, csv_unlink(&v.ctx, vol_root(&v), "last", ref, NULL, NULL));
	assert_int_equal(fails, 1);
	vol_free(&v);
}

/* The list is full and no block is free. */
static void fill_list_and_volume(struct vol *v)
{
	for (unsigned i = 0; i < 199; i++)
		make_orphan(v, "x");
	unlink_full(v, 52);
	vol_hog_take(v);
}

/*
 * A file that is open nowhere needs no free block.  Its unlink is one transaction, and leaves a sound volume for a
 * crash to find.  With 0 or 80 extents the inode goes at once, and with more a leaf or the lease block joins the list.
 */
/* Safety rules: U4 */
static void test_unused(void **state)
{
	static const struct {
		const char *name;
		unsigned extents;
		bool listed;
	} cases[] = { { "empty", 0, false }, { "root", 80, false }, { "leaves", 700, true }, { "a.vhd", 5, true } };

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		struct csv_iref ref;
		uint32_t nlink = 9;
		struct vol v;
		size_t n;

		vol_make(&v, shape);
		ref = make(&v, cases[i].name, S_IFREG | 0600);
		for (uint64_t k = 0; k < cases[i].extents; k++)
			VOL_OK(&v, csv_fallocate(&v.ctx, ref, 0, k * 16 * BLK, 12 * BLK, NULL));
		fill_list_and_volume(&v);
		assert_int_equal(VOL_RUN(&v, csv_unlink(&v.ctx, vol_root(&v), cases[i].name, ref, NULL, NULL)),
				 CSV_NOSPC);
		vol_drop_groups(&v);
		v.ctx.victim_unused = true;
		VOL_OK(&v, csv_unlink(&v.ctx, vol_root(&v), cases[i].name, ref, &nlink, NULL));
		v.ctx.victim_unused = false;
		assert_int_equal(nlink, 0);
		vol_remount(&v);
		assert_int_equal(listed(&v, ref, &n), cases[i].listed);
		vol_check(&v, NULL);
		VOL_OK(&v, csv_inode_destroy(&v.ctx, ref));
		assert_false(listed(&v, ref, &n));
		vol_hog_give_all(&v);
		assert_int_equal(csv_fs_close(&v.fs), CSV_OK);
		check_expect_clean(v.dev);
		csv_bdev_close(v.dev);
	}
}

/* An entry whose inode somebody else has freed goes without ado. */
static void test_gone_elsewhere(void **state)
{
	struct csv_iref ref, other;
	struct csv_txn *txn;
	struct vol v;
	size_t n;

	vol_make(&v, shape);
	ref = make_orphan(&v, "x");
	VOL_OK(&v, csv_inode_destroy(&v.ctx, ref));
	assert_int_equal(csv_txn_begin(&v.fs, 0, &txn), CSV_OK);
	assert_int_equal(csv_orphan_add(txn, &v.ctx, ref), CSV_OK);
	csv_txn_end(txn);
	other = make(&v, "new", S_IFREG | 0600); /* most likely in the same block */
	assert_true(listed(&v, ref, &n));
	VOL_OK(&v, csv_inode_destroy(&v.ctx, ref));
	assert_false(listed(&v, ref, &n));
	assert_int_equal(VOL_RUN(&v, csv_inode_destroy(&v.ctx, other)), CSV_INVAL);
	vol_check(&v, NULL);
	vol_free(&v);
}

/* A record where no file reaches: nothing finds it, but the tree is not empty. That must end, and not in success. */
static void test_damaged_map(void **state)
{
	struct csv_disk_tree_slot *slot;
	struct csv_buf *inode;
	struct csv_txn *txn;
	struct csv_iref ref;
	struct vol v;

	vol_make(&v, shape);
	ref = make(&v, "x", S_IFREG | 0600);
	VOL_OK(&v, csv_fallocate(&v.ctx, ref, 0, 0, BLK, NULL));
	VOL_OK(&v, csv_unlink(&v.ctx, vol_root(&v), "x", ref, NULL, NULL));
	assert_int_equal(csv_txn_begin(&v.fs, 0, &txn), CSV_OK);
	assert_int_equal(csv_inode_get(&v.fs, ref, &inode), CSV_OK);
	assert_int_equal(csv_txn_dirty(txn, inode), CSV_OK);
	slot = (void *)(csv_inode_of(inode)->tree + sizeof(struct csv_disk_tree_head));
	slot->key = csv_le64_of(CSV_MAP_BLOCKS_MAX);
	csv_buf_put(&v.fs, inode);
	csv_txn_end(txn);
	assert_int_equal(VOL_RUN(&v, csv_inode_destroy(&v.ctx, ref)), CSV_DAMAGED);
	vol_free(&v);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_many),
		cmocka_unit_test(test_list_errors),
		cmocka_unit_test(test_steps),
		cmocka_unit_test(test_full),
		cmocka_unit_test(test_nospc),
		cmocka_unit_test(test_gone_elsewhere),
		cmocka_unit_test(test_unused),
		cmocka_unit_test(test_damaged_map),
		cmocka_unit_test(test_large_frees_commit_on_the_way),
		cmocka_unit_test(test_a_waiting_write_comes_before_the_next_step),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
