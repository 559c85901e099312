/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Disks whose kernel assumes write-through, and therefore drops flushes and FUA. */
#include <stdio.h>

#include "lib/scsi/lu.h"
#include "lib/scsi/lun.h"
#include "tests/unit/disk_rig.h"

static void open_without_flushes(struct node *n)
{
	lun.refuse_aptpl = true;
	node_open_as(n, 0, 1, WAIT_MS, false);
}

/* Safety rules: J4 */
static void test_flush_that_the_kernel_drops(void **state)
{
	uint64_t generation;
	struct node a;

	open_without_flushes(&a);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_OK);
	assert_int_not_equal(on_media(10), 'x');
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	assert_int_equal(on_media(10), 'x');
	assert_int_equal(put(&a, 11, 'y', CSV_IO_FUA), CSV_OK);
	assert_int_equal(on_media(11), 'y');

	/* Such a flush shows a lost cache too. */
	generation = csv_bdev_generation(a.dev);
	assert_int_equal(put(&a, 12, 'z', 0), CSV_OK);
	fake_power_cut(&lun);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	assert_true(csv_bdev_generation(a.dev) > generation);
	assert_int_equal(fake_key(&lun, 0, 0), a.key);
	node_close(&a);
}

static void test_own_flush_after_a_conflict(void **state)
{
	struct node a;

	open_without_flushes(&a);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_OK);
	fake_forget_path(&lun, 0, 0);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	assert_int_equal(on_media(10), 'x');
	assert_int_equal(put(&a, 10, 'y', 0), CSV_OK);
	mark(0, FENCED);
	fake_preempt(&lun, 0);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_FENCED);
	node_close(&a);
}

static void test_own_flush_fails(void **state)
{
	struct node a;
	uint64_t generation;

	open_without_flushes(&a);
	generation = csv_bdev_generation(a.dev);
	lun.bad_syncs = 1;
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	assert_true(csv_bdev_generation(a.dev) > generation);
	lun.bad_syncs = UINT32_MAX;
	assert_int_equal(put(&a, 10, 'x', CSV_IO_FUA), CSV_IO);
	node_close(&a);
}

static void test_no_own_flush_without_need(void **state)
{
	struct node a, b;

	open_without_flushes(&a);
	node_open(&b, 1, 1, WAIT_MS);
	lun.write_through = true;
	assert_int_equal(csv_lu_cache_mode(a.dev), CSV_CACHE_OFF);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	lun.write_through = false;
	assert_int_equal(csv_bdev_flush(b.dev), CSV_OK);
	assert_int_equal(lun.syncs, 0);
	assert_int_equal(csv_lu_cache_mode(a.dev), CSV_CACHE_ON);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	assert_int_equal(lun.syncs, 1);
	node_close(&a);
	node_close(&b);
}

/* Safety rules: J4 */
static void test_own_flush_is_refused(void **state)
{
	struct node a;

	open_without_flushes(&a);
	lun.refuses_sync = lun.no_mode_page = true;
	assert_int_equal(csv_lu_cache_mode(a.dev), CSV_CACHE_NO_PAGE);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_OK);
	lun.no_mode_page = false;
	assert_int_equal(csv_lu_cache_mode(a.dev), CSV_CACHE_ON);
	assert_int_equal(csv_bdev_flush(a.dev), CSV_IO);
	assert_int_equal(put(&a, 10, 'x', CSV_IO_FUA), CSV_IO);
	node_close(&a);
}

/* No request shows that the target has restarted.  A fenced node must not register again. */
/* Safety rules: F2 */
static void test_idle_node_reserves_again(void **state)
{
	struct node a, b;
	uint64_t generation;

	lun.pinged = true;
	open_without_flushes(&a);
	node_open(&b, 1, 1, WAIT_MS);
	generation = csv_bdev_generation(a.dev);
	mark(1, FENCED);
	fake_power_cut(&lun);
	assert_true(reached(&b.fenced, 1));
	assert_true(reached(&a.judged, 1));
	assert_int_equal(put(&a, 10, 'x', 0), CSV_OK); /* waits for the end of the check */
	assert_int_equal(fake_key(&lun, 0, 0), a.key);
	assert_int_equal(fake_key(&lun, 1, 0), 0);
	assert_int_equal(lun.type, TYPE);
	assert_true(csv_bdev_generation(a.dev) > generation);
	node_close(&a);
	node_close(&b);
}

/* ---- pass-through disks; `sys` stands for /sys ---- */

static char sys[] = "/tmp/csv-sys-XXXXXX";

static void shell(const char *script)
{
	char command[400];

	snprintf(command, sizeof(command), "cd %s && %s", sys, script);
	assert_int_equal(system(command), 0);
}

/* A write to cache_type shows in write_cache, as it does in the kernel. */
static int with_disk(void **state)
{
	strcpy(strrchr(sys, '-'), "-XXXXXX");
	assert_non_null(mkdtemp(sys));
	shell("mkdir -p block/sdb/queue block/sdb/device/scsi_disk/2:0:0:2 && echo write through >mode && "
	      "ln mode block/sdb/queue/write_cache && ln mode block/sdb/device/scsi_disk/2:0:0:2/cache_type");
	return setup(state);
}

static int remove_disk(void **state)
{
	shell("rm -r \"$PWD\"");
	return 0;
}

static enum csv_err enable_flushes(struct node *n)
{
	struct csv_why why;

	csv_why_init(&why);
	return csv_lun_enable_flushes(sys, "sdb", n->dev, &why);
}

/* Safety rules: H9 */
static void test_kernel_is_told_of_the_cache(void **state)
{
	struct node a;

	open_without_flushes(&a);
	assert_int_equal(put(&a, 10, 'x', 0), CSV_OK);
	assert_int_equal(enable_flushes(&a), CSV_OK);
	shell("grep -qx 'temporary write back' mode");
	assert_int_equal(on_media(10), 'x');
	lun.syncs = 0;
	assert_int_equal(enable_flushes(&a), CSV_OK);
	assert_int_equal(lun.syncs, 0);
	node_close(&a);
}

static void test_kernel_is_left_alone_without_a_cache(void **state)
{
	struct node a;

	open_without_flushes(&a);
	lun.write_through = true;
	assert_int_equal(enable_flushes(&a), CSV_OK);
	lun.refuses_sync = lun.no_mode_page = true;
	assert_int_equal(enable_flushes(&a), CSV_OK);
	lun.refuses_sync = lun.no_mode_page = lun.write_through = false;
	shell("echo 1 >block/sdb/ro");
	assert_int_equal(enable_flushes(&a), CSV_OK);
	shell("grep -qx 'write through' mode");
	node_close(&a);
}

static void test_disk_that_cannot_be_flushed_is_refused(void **state)
{
	struct node a;

	open_without_flushes(&a);
	lun.refuses_sync = true;
	assert_int_equal(enable_flushes(&a), CSV_NOTSUP);
	lun.refuses_sync = false;
	shell("rm -r block/sdb/device");
	assert_int_equal(enable_flushes(&a), CSV_NOTSUP);
	node_close(&a);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(test_flush_that_the_kernel_drops, setup),
		cmocka_unit_test_setup(test_own_flush_after_a_conflict, setup),
		cmocka_unit_test_setup(test_own_flush_fails, setup),
		cmocka_unit_test_setup(test_no_own_flush_without_need, setup),
		cmocka_unit_test_setup(test_own_flush_is_refused, setup),
		cmocka_unit_test_setup(test_idle_node_reserves_again, setup),
		cmocka_unit_test_setup_teardown(test_kernel_is_told_of_the_cache, with_disk, remove_disk),
		cmocka_unit_test_setup_teardown(test_kernel_is_left_alone_without_a_cache, with_disk, remove_disk),
		cmocka_unit_test_setup_teardown(test_disk_that_cannot_be_flushed_is_refused, with_disk, remove_disk),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
