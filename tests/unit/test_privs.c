/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Set-id bits and capabilities: found, kept in mind, taken away; a write under PR alone does not pass them over. */
#include "iorig.h"

#include <sys/xattr.h>

#include "fs/meta/privs.h"
#include "fs/meta/xattr.h"

#define CAPS "security.capability"

static struct iorig r;
static struct csv_ctx ctx;

static int setup(void **state)
{
	iorig_make(&r, 512, false);
	ctx = (struct csv_ctx){ .fs = &r.fs, .ags = r.ags };
	return 0;
}
static int teardown(void **state)
{
	iorig_free(&r);
	return 0;
}

static bool has_caps(void)
{
	struct csv_privs p;

	assert_ok(csv_privs_get(&ctx, r.ref, &p));
	return p.caps;
}

/* Whether the next look needs none at the attributes. */
static bool known(void)
{
	struct csv_buf *inode;
	bool no_caps;

	csv_fs_lock_shared(&r.fs);
	assert_ok(csv_inode_get(&r.fs, r.ref, &inode));
	no_caps = inode->no_caps;
	csv_buf_put(&r.fs, inode);
	csv_fs_unlock(&r.fs);
	return no_caps;
}

static enum csv_err set(const char *name, int flags)
{
	return csv_xattr_set(&ctx, r.ref, name, "value", 5, flags, NULL);
}

static void test_what_is_known(void **state)
{
	assert_false(known());
	assert_false(has_caps());
	assert_true(known());
	assert_ok(set("user.a", 0));
	assert_false(has_caps());
	assert_true(known());
	assert_ok(set(CAPS, 0));
	assert_true(has_caps());
	assert_false(known());
	assert_int_equal(set(CAPS, XATTR_CREATE), CSV_EXIST);
	assert_true(has_caps());
	assert_ok(csv_xattr_remove(&ctx, r.ref, CAPS, NULL));
	assert_false(has_caps());
}

static void test_drop(void **state)
{
	struct csv_attr attr = { .mode = 06751 };
	struct csv_privs p;
	uint64_t tid = 0;
	size_t len;

	assert_ok(csv_setattr(&ctx, r.ref, CSV_SET_MODE, &attr, NULL));
	assert_ok(set(CAPS, 0));
	assert_ok(set("user.a", 0));
	assert_ok(csv_privs_drop(&ctx, r.ref, S_ISUID, &tid));
	assert_true(tid > 0);
	assert_ok(csv_privs_get(&ctx, r.ref, &p));
	assert_int_equal(p.mode, S_IFREG | 02751);
	assert_false(p.caps);
	assert_ok(csv_xattr_get(&ctx, r.ref, "user.a", NULL, 0, &len));
	assert_ok(csv_privs_drop(&ctx, r.ref, S_ISGID, NULL)); /* without capabilities */
	assert_ok(csv_privs_get(&ctx, r.ref, &p));
	assert_int_equal(p.mode, S_IFREG | 0751);
}

static enum csv_err write_map_only(uint64_t off, const void *buf, size_t len)
{
	struct iojob job = { .req = { .off = off, .len = len, .map_only = true }, .buf = (void *)(uintptr_t)buf };
	struct ioset s;

	ioset_init(&s);
	iojob_write(&r, &s, &job);
	ioset_wait(&s);
	return job.err;
}

static void test_overwriting(void **state)
{
	unsigned char buf[8192] = { 1 };

	assert_ok(iorig_write(&r, 0, buf, 8192));
	assert_ok(write_map_only(0, buf, 4096));
	assert_ok(set(CAPS, 0));
	assert_int_equal(write_map_only(0, buf, 4096), CSV_WAIT);
	assert_int_equal(write_map_only(100, buf, 1000), CSV_WAIT); /* parts of sectors */
	assert_ok(csv_privs_drop(&ctx, r.ref, 0, NULL));
	assert_ok(write_map_only(0, buf, 4096));
	assert_ok(write_map_only(100, buf, 1000));
}

#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_what_is_known),
		TEST(test_drop),
		TEST(test_overwriting),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
