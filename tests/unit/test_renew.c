/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A volume becomes another one, whatever state its copy was taken in; cut at any write and run again. */
#include <stdlib.h>
#include <string.h>

#include "fs/journal/journal.h"
#include "fs/meta/lease.h"
#include "fs/meta/renew.h"
#include "tests/support/bdev_mem.h"
#include "tests/unit/core.h"
#include "tests/unit/findings.h"
#include "tests/unit/vol.h"

#define SIZE (8192ull << CSV_BLOCK_SHIFT)

/* A copy of a volume that is mounted and in use: slot 0 live, its journal not home, an image leased by a VM. */
static struct csv_bdev *copy;
static struct csv_iref image;
static uint64_t lease_block, epoch;

static void take_lease(struct vol *v)
{
	struct csv_attr attr;
	struct csv_lease l;
	struct csv_txn *txn;

	assert_int_equal(csv_getattr(&v->ctx, image, &attr), CSV_OK);
	lease_block = attr.lease;
	assert_int_equal(csv_txn_begin(&v->fs, 0, &txn), CSV_OK);
	assert_int_equal(csv_lease_read(&v->fs, image, lease_block, &l), CSV_OK);
	l.mode = CSV_LEASE_EXCLUSIVE;
	l.epoch = epoch = 7;
	l.incarnation = v->incarnation;
	l.run = true;
	strcpy(l.vm, "vm1");
	assert_int_equal(csv_lease_write(txn, &l), CSV_OK);
	csv_txn_end(txn);
}

static void mark_live(struct vol *v)
{
	struct csv_slot s;

	assert_int_equal(csv_slot_read(v->dev, &v->fs.sb, 0, &s, NULL), CSV_OK);
	s.state = CSV_SLOT_LIVE;
	s.incarnation = v->incarnation;
	s.pr_key = csv_slot_pr_key(0, s.incarnation);
	strcpy(s.node, "n1");
	assert_int_equal(csv_slot_write(v->dev, &v->fs.sb, &s), CSV_OK);
}

static void copy_device(struct csv_bdev *from, struct csv_bdev *to)
{
	static _Alignas(CSV_BLOCK_SIZE) uint8_t buf[1 << 20];

	for (uint64_t off = 0; off < SIZE; off += sizeof(buf)) {
		assert_int_equal(csv_bdev_read(from, off, buf, sizeof(buf)), CSV_OK);
		assert_int_equal(csv_bdev_write(to, off, buf, sizeof(buf), 0), CSV_OK);
	}
}

static int setup(void **state)
{
	struct vol_shape shape = { .blocks = SIZE >> CSV_BLOCK_SHIFT, .ag_blocks = 2048, .journal_blocks = 512 };
	struct csv_new what = { .mode = S_IFREG | 0600 };
	struct csv_attr attr;
	struct vol v;

	vol_make(&v, shape);
	mark_live(&v);
	VOL_OK(&v, csv_create(&v.ctx, vol_root(&v), "disk.vhd", &what, &attr, NULL));
	image = attr.ref;
	take_lease(&v);
	assert_int_equal(csv_journal_commit(&v.fs, 0), CSV_OK);
	assert_int_equal(csv_bdev_mem(SIZE, 512, &copy), CSV_OK);
	copy_device(v.dev, copy);
	vol_free(&v);
	return 0;
}

static int teardown(void **state)
{
	csv_bdev_close(copy);
	return 0;
}

static void expect_new(struct csv_bdev *dev, const struct csv_super *old)
{
	struct csv_disk_lease lease;
	struct csv_super sb;
	struct csv_slot s;

	assert_int_equal(csv_super_read(dev, &sb, NULL), CSV_OK);
	assert_memory_equal(sb.uuid, old->uuid, 16);
	assert_memory_not_equal(sb.volume_uuid, old->volume_uuid, 16);
	assert_string_equal(sb.name, old->name);
	for (uint32_t n = 0; n < sb.slots; n++) {
		assert_int_equal(csv_slot_read(dev, &sb, n, &s, NULL), CSV_OK);
		assert_int_equal(s.state, CSV_SLOT_CLEAN);
		assert_int_equal(s.pr_key, 0);
		assert_string_equal(s.node, "");
	}
	assert_int_equal(csv_bdev_read(dev, lease_block * CSV_BLOCK_SIZE, &lease, sizeof(lease)), CSV_OK);
	assert_int_equal(csv_le32_get(lease.mode), CSV_LEASE_NONE);
	assert_int_equal(csv_le64_get(lease.epoch), epoch);
	assert_int_equal(csv_le32_get(lease.run), 0);
	check_expect_clean(dev);
}

static void test_renew(void **state)
{
	struct csv_renewed done;
	struct csv_super sb, old;

	assert_int_equal(csv_super_read(copy, &old, NULL), CSV_OK);
	assert_memory_equal(old.uuid, old.volume_uuid, 16);
	sb = old;
	assert_int_equal(csv_volume_renew(copy, csv_env_system(), &sb, &done, NULL), CSV_OK);
	assert_int_equal(done.leases, 1);
	assert_true(done.replayed > 0);
	expect_new(copy, &old);
	/* Once more: another one again. */
	old = sb;
	assert_int_equal(csv_volume_renew(copy, csv_env_system(), &sb, &done, NULL), CSV_OK);
	assert_int_equal(done.leases + done.replayed, 0);
	expect_new(copy, &old);
}

/* Fails the n-th write. */
struct failing {
	unsigned left;
	bool hit;
};

static enum csv_err fail_nth(void *arg, const struct csv_io *io)
{
	struct failing *f = arg;

	if (io->op == CSV_IO_READ || f->left-- > 0)
		return CSV_OK;
	f->hit = true;
	f->left = 0;
	return CSV_IO;
}

static void test_cut(void **state)
{
	struct core c = { 0 };
	unsigned n;

	core_make(&c, SIZE >> CSV_BLOCK_SHIFT, 512);
	for (n = 0;; n++) {
		struct failing f = { .left = n };
		struct csv_super sb, old;
		struct csv_renewed done;
		enum csv_err err;

		copy_device(copy, c.mem);
		assert_int_equal(csv_super_read(c.dev, &old, NULL), CSV_OK);
		sb = old;
		c.watch.watch = fail_nth;
		c.watch.arg = &f;
		err = csv_volume_renew(c.dev, csv_env_system(), &sb, &done, NULL);
		c.watch.watch = NULL;
		if (!f.hit) {
			assert_int_equal(err, CSV_OK);
			break;
		}
		assert_int_equal(err, CSV_IO);
		assert_int_equal(csv_super_read(c.dev, &sb, NULL), CSV_OK);
		assert_int_equal(csv_volume_renew(c.dev, csv_env_system(), &sb, &done, NULL), CSV_OK);
		expect_new(c.dev, &old);
	}
	printf("cut at %u writes\n", n);
	assert_true(n > 10);
	core_free(&c);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_renew, setup, teardown),
		cmocka_unit_test_setup_teardown(test_cut, setup, teardown),
	};

	return cmocka_run_group_tests_name("a copy becomes a volume of its own", tests, NULL, NULL);
}
