/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csv_check_online(): what stays the same from look to look is told, what changes meanwhile is not. */
#include <string.h>

#include "fs/disk/super.h"
#include "lib/base/env.h"
#include "tests/unit/vol.h"
#include "tools/check/online.h"

static const struct vol_shape shape = { .blocks = 8192, .ag_blocks = 4096, .journal_blocks = 512 };

static struct vol v;
static struct csv_iref file, dir;
static _Alignas(CSV_BLOCK_SIZE) uint8_t page[CSV_BLOCK_SIZE];

static struct csv_iref make(const char *name, uint32_t mode)
{
	const struct csv_new what = { .mode = mode };
	struct csv_attr a;

	VOL_OK(&v, csv_create(&v.ctx, vol_root(&v), name, &what, &a, NULL));
	return a.ref;
}

static int setup(void **state)
{
	vol_make(&v, shape);
	file = make("file", S_IFREG | 0644);
	dir = make("dir", S_IFDIR | 0755);
	assert_int_equal(csv_fs_close(&v.fs), CSV_OK);
	return 0;
}

static int teardown(void **state)
{
	csv_bdev_close(v.dev);
	return 0;
}

/* What happens to the volume while it is looked at: called at the beginning of each look. */
static struct {
	unsigned looks;
	void (*happens)(unsigned look);
} meanwhile;

static void on_progress(void *arg, unsigned pass, uint64_t cur, uint64_t max)
{
	if (pass == 1 && cur == 0 && meanwhile.happens)
		meanwhile.happens(meanwhile.looks++);
}

struct told {
	unsigned n;
	struct csv_finding last;
};

static void on_finding(void *arg, const struct csv_finding *f)
{
	struct told *t = arg;

	t->n++;
	t->last = *f;
}

/* Checks, while `happens` goes on, with this result. */
static struct told check_to(void (*happens)(unsigned look), enum csv_err err)
{
	const struct csv_check_opts opts = { .progress = on_progress };
	struct csv_check_summary sum;
	struct told told = { 0 };

	meanwhile.looks = 0;
	meanwhile.happens = happens;
	assert_int_equal(csv_check_online(v.dev, csv_env_system(), &opts, 0, on_finding, &told, &sum, NULL), err);
	if (err == CSV_OK) {
		assert_true(sum.done);
		assert_int_equal(sum.findings + sum.notes, told.n);
	}
	return told;
}

static struct told check(void (*happens)(unsigned look))
{
	return check_to(happens, CSV_OK);
}

/* Gives an inode a link count, and a version. */
static void set_links(uint64_t ino, uint32_t nlink)
{
	struct csv_disk_inode *d = (void *)page;

	assert_int_equal(csv_bdev_read(v.dev, ino << CSV_BLOCK_SHIFT, page, sizeof(page)), CSV_OK);
	d->nlink = csv_le32_of(nlink);
	d->hdr.version = csv_le64_of(csv_le64_get(d->hdr.version) + 1);
	csv_block_seal(page, ino);
	assert_int_equal(csv_bdev_write(v.dev, ino << CSV_BLOCK_SHIFT, page, sizeof(page), 0), CSV_OK);
}

static void count(unsigned look)
{
}

static void test_whole(void **state)
{
	uint64_t writes = v.dev->stats.writes;

	assert_int_equal(check(count).n, 0);
	assert_int_equal(meanwhile.looks, 1);
	assert_int_equal(v.dev->stats.writes, writes);
}

static void test_wound(void **state)
{
	struct told told;
	uint64_t writes;

	set_links(file.ino, 3);
	writes = v.dev->stats.writes;
	told = check(count);
	assert_int_equal(told.n, 1);
	assert_int_equal(told.last.id, CSV_CHECK_INODE_NLINK);
	assert_int_equal(told.last.inode, file.ino);
	assert_int_equal(meanwhile.looks, CSV_ONLINE_LOOKS);
	assert_int_equal(v.dev->stats.writes, writes);
}

/* The same words each time, but the inode has been written meanwhile: nobody knows what was read when. */
static void written_again(unsigned look)
{
	set_links(file.ino, 3);
}

static void test_what_changes_is_not_judged(void **state)
{
	assert_int_equal(check(written_again).n, 0);
	assert_int_equal(meanwhile.looks, 2);
}

/* A look sees what is gone at the next one. */
static void wrong_at_first(unsigned look)
{
	if (look < 2)
		set_links(file.ino, look == 0 ? 3 : 1);
}

static void test_a_moment(void **state)
{
	assert_int_equal(check(wrong_at_first).n, 0);
	assert_int_equal(meanwhile.looks, 2);
}

static void one_of_two(unsigned look)
{
	set_links(dir.ino, 9);
}

static void test_wound_beside_what_changes(void **state)
{
	struct told told;

	set_links(file.ino, 3);
	told = check(one_of_two);
	assert_int_equal(told.n, 1);
	assert_int_equal(told.last.inode, file.ino);
}

/* A damaged directory hides names from every other look; those that see them agree. */
static uint8_t whole[CSV_BLOCK_SIZE];

static void hide_names(unsigned look)
{
	static const uint8_t nonsense[CSV_BLOCK_SIZE] = { 1 };

	assert_int_equal(
	    csv_bdev_write(v.dev, dir.ino << CSV_BLOCK_SHIFT, look % 2 ? nonsense : whole, CSV_BLOCK_SIZE, 0), CSV_OK);
}

static void test_a_look_that_cannot_see_does_not_count(void **state)
{
	struct told told;

	assert_int_equal(csv_bdev_read(v.dev, dir.ino << CSV_BLOCK_SHIFT, whole, sizeof(whole)), CSV_OK);
	set_links(file.ino, 3);
	told = check(hide_names);
	assert_int_equal(told.n, 1);
	assert_int_equal(told.last.inode, file.ino);
	assert_int_equal(meanwhile.looks, 2 * CSV_ONLINE_LOOKS - 1);
}

#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

/* So busy that one look in five sees all names. */
static void hide_most(unsigned look)
{
	hide_names(look % 5 != 0);
}

static void test_most_looks_cannot_see(void **state)
{
	struct told told;

	assert_int_equal(csv_bdev_read(v.dev, dir.ino << CSV_BLOCK_SHIFT, whole, sizeof(whole)), CSV_OK);
	set_links(file.ino, 3);
	told = check(hide_most);
	assert_int_equal(told.n, 1);
	assert_int_equal(told.last.inode, file.ino);
	assert_int_equal(meanwhile.looks, 2 * CSV_ONLINE_LOOKS + 1);
}

/* Something else is wrong each time. */
static void hide_always(unsigned look)
{
	uint8_t nonsense[CSV_BLOCK_SIZE] = { (uint8_t)(look + 1) };

	assert_int_equal(csv_bdev_write(v.dev, dir.ino << CSV_BLOCK_SHIFT, nonsense, CSV_BLOCK_SIZE, 0), CSV_OK);
}

/* What was never seen whole is not called clean. */
static void test_no_look_can_see(void **state)
{
	assert_int_equal(check_to(hide_always, CSV_BUSY).n, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_whole),
		T(test_wound),
		T(test_what_changes_is_not_judged),
		T(test_a_moment),
		T(test_wound_beside_what_changes),
		T(test_a_look_that_cannot_see_does_not_count),
		T(test_most_looks_cannot_see),
		T(test_no_look_can_see),
	};

	return cmocka_run_group_tests_name("check: online", tests, NULL, NULL);
}
