/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Extended attributes against a model in memory; collisions, limits, full volumes, damage. */
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#include "fs/meta/acl.h"
#include "fs/meta/dir.h"
#include "fs/meta/xattr.h"
#include "tests/unit/vol.h"

#define NAMES 24u
#define MODEL_OPS 4000u

/* In place of the project's own, so that collisions can be forced: fewer bits of the same hash. */
static uint64_t hash_mask = ~0ull;

uint64_t csv_dir_hash(uint64_t seed, const char *name, size_t len)
{
	return csv_siphash(seed, seed ^ 0x6373766673646972ull, name, len) >> 1 & ~0xffffull & hash_mask;
}

static const struct vol_shape shape = { .blocks = 16384, .ag_blocks = 4096, .journal_blocks = 1024 };

static struct csv_iref make_file(struct vol *v, const char *name)
{
	struct csv_new what = { .mode = S_IFREG | 0644 };
	struct csv_attr attr;

	VOL_OK(v, csv_create(&v->ctx, vol_root(v), name, &what, &attr, NULL));
	return attr.ref;
}

/* ---- model -------------------------------------------------------------------------- */

struct value {
	bool there;
	size_t len;
	uint8_t *bytes;
};

struct model {
	struct vol v;
	struct csv_iref file;
	char name[NAMES][CSV_XATTR_NAME_MAX + 1];
	struct value value[NAMES];
	uint64_t seed;
};

static unsigned below(struct model *m, unsigned n)
{
	m->seed = m->seed * 6364136223846793005ull + 1442695040888963407ull;
	return (unsigned)(m->seed >> 33) % n;
}

/* Names of all lengths, the longest among them. */
static void name_all(struct model *m)
{
	for (unsigned i = 0; i < NAMES; i++) {
		size_t len = i == 0 ? CSV_XATTR_NAME_MAX : 6 + below(m, i % 3 ? 20 : 245);

		memset(m->name[i], 'a' + (int)i, len);
		memcpy(m->name[i], "user.", 5);
		m->name[i][len] = 0;
	}
}

static size_t some_length(struct model *m)
{
	switch (below(m, 8)) {
	case 0:
		return 0;
	case 1:
		return CSV_XATTR_VALUE_MAX - below(m, 3);
	case 2:
		return below(m, CSV_XATTR_VALUE_MAX);
	case 3:
		return CSV_TREE_VALUE_MAX * (1 + below(m, 4)) - below(m, 300);
	default:
		return below(m, 200);
	}
}

static void set(struct model *m, unsigned i)
{
	struct value *old = &m->value[i], new = { .there = true, .len = some_length(m) };
	int flags = below(m, 4) ? 0 : below(m, 2) ? XATTR_CREATE : XATTR_REPLACE;
	enum csv_err want = CSV_OK;

	if (flags == XATTR_CREATE && old->there)
		want = CSV_EXIST;
	if (flags == XATTR_REPLACE && !old->there)
		want = CSV_NODATA;
	new.bytes = malloc(new.len + 1);
	for (size_t k = 0; k < new.len; k++)
		new.bytes[k] = (uint8_t)(m->seed >> k % 29);
	assert_int_equal(VOL_RUN(&m->v, csv_xattr_set(&m->v.ctx, m->file, m->name[i], new.bytes, new.len, flags, NULL)),
			 want);
	if (want != CSV_OK) {
		free(new.bytes);
		return;
	}
	free(old->bytes);
	*old = new;
}

static void get(struct model *m, unsigned i)
{
	static uint8_t buf[CSV_XATTR_VALUE_MAX + 1];
	const struct value *want = &m->value[i];
	size_t len = 1;
	enum csv_err err = csv_xattr_get(&m->v.ctx, m->file, m->name[i], buf, sizeof(buf), &len);

	if (!want->there) {
		assert_int_equal(err, CSV_NODATA);
		return;
	}
	assert_int_equal(err, CSV_OK);
	assert_int_equal(len, want->len);
	assert_memory_equal(buf, want->bytes, len);
	assert_int_equal(csv_xattr_get(&m->v.ctx, m->file, m->name[i], NULL, 0, &len), CSV_OK);
	assert_int_equal(len, want->len);
	if (len > 1)
		assert_int_equal(csv_xattr_get(&m->v.ctx, m->file, m->name[i], buf, len - 1, &len), CSV_RANGE);
}

static void drop(struct model *m, unsigned i)
{
	enum csv_err want = m->value[i].there ? CSV_OK : CSV_NODATA;

	assert_int_equal(VOL_RUN(&m->v, csv_xattr_remove(&m->v.ctx, m->file, m->name[i], NULL)), want);
	free(m->value[i].bytes);
	m->value[i] = (struct value){ 0 };
}

static bool on_name(void *arg, const char *name, size_t len)
{
	struct model *m = arg;

	assert_int_equal(strlen(name), len);
	for (unsigned i = 0; i < NAMES; i++) {
		if (!strcmp(m->name[i], name)) {
			assert_true(m->value[i].there);
			m->seed++; /* counted below */
			return true;
		}
	}
	fail_msg("nobody made %s", name);
	return false;
}

static void list(struct model *m)
{
	uint64_t before = m->seed;
	unsigned there = 0;

	for (unsigned i = 0; i < NAMES; i++)
		there += m->value[i].there;
	assert_int_equal(csv_xattr_list(&m->v.ctx, m->file, on_name, m), CSV_OK);
	assert_int_equal(m->seed - before, there);
}

static void run_model(uint64_t seed, unsigned ops)
{
	struct model m = { .seed = seed };

	vol_make(&m.v, shape);
	m.file = make_file(&m.v, "f");
	name_all(&m);
	for (unsigned n = 0; n < ops; n++) {
		unsigned i = below(&m, NAMES), what = below(&m, 100);

		if (what < 40)
			set(&m, i);
		else if (what < 60)
			drop(&m, i);
		else if (what < 95)
			get(&m, i);
		else
			list(&m);
		if (n % 500 == 0) {
			vol_drop_groups(&m.v);
			vol_check(&m.v, NULL);
			vol_remount(&m.v);
		}
	}
	for (unsigned i = 0; i < NAMES; i++) {
		get(&m, i);
		free(m.value[i].bytes);
	}
	vol_check(&m.v, NULL);
	vol_free(&m.v);
}

static void test_model(void **state)
{
	run_model(test_seed("xattr"), MODEL_OPS);
}

static void test_model_collisions(void **state)
{
	hash_mask = 1ull << 20; /* two hashes for all names, 0 is one of them */
	run_model(test_seed("xattr_collisions"), MODEL_OPS / 2);
	hash_mask = ~0ull;
}

/* ---- limits --------------------------------------------------------------------------- */

static void test_limits(void **state)
{
	char name[CSV_XATTR_NAME_MAX + 2];
	struct csv_iref f;
	struct vol v;
	size_t len;

	vol_make(&v, shape);
	f = make_file(&v, "f");
	memset(name, 'n', sizeof(name) - 1);
	name[sizeof(name) - 1] = 0;
	assert_int_equal(csv_xattr_set(&v.ctx, f, name, "x", 1, 0, NULL), CSV_NAMETOOLONG);
	assert_int_equal(csv_xattr_get(&v.ctx, f, name, NULL, 0, &len), CSV_NAMETOOLONG);
	assert_int_equal(csv_xattr_set(&v.ctx, f, "", "x", 1, 0, NULL), CSV_INVAL);
	assert_int_equal(csv_xattr_set(&v.ctx, f, "user.big", name, CSV_XATTR_VALUE_MAX + 1, 0, NULL), CSV_TOOBIG);
	f.gen++;
	assert_int_equal(csv_xattr_set(&v.ctx, f, "user.a", "x", 1, 0, NULL), CSV_STALE);
	vol_free(&v);
}

/* A journal that is too small for a value says so, and nothing has changed. */
static void test_small_journal(void **state)
{
	static uint8_t value[CSV_XATTR_VALUE_MAX];
	struct vol_shape small = { .blocks = 4096, .ag_blocks = 2048, .journal_blocks = CSV_JOURNAL_BLOCKS_MIN };
	struct vol_sum before, after;
	enum csv_err err = CSV_OK;
	struct csv_iref f;
	struct vol v;

	vol_make(&v, small);
	f = make_file(&v, "f");
	for (size_t len = 4096; !err && len <= sizeof(value); len += 4096) {
		vol_check(&v, &before);
		err = VOL_RUN(&v, csv_xattr_set(&v.ctx, f, "user.v", value, len, 0, NULL));
		vol_check(&v, &after);
	}
	if (err != CSV_OK) {
		assert_int_equal(err, CSV_TOOBIG);
		assert_true(before.digest == after.digest);
	}
	vol_free(&v);
}

static void test_full(void **state)
{
	static uint8_t value[CSV_XATTR_VALUE_MAX];
	struct vol_shape small = { .blocks = 8192, .ag_blocks = 2048, .journal_blocks = 1024 };
	struct csv_iref f;
	unsigned fails;
	struct vol v;

	vol_make(&v, small);
	f = make_file(&v, "f");
	fails = VOL_EVERY_NOSPC(&v, false, csv_xattr_set(&v.ctx, f, "user.v", value, sizeof(value), 0, NULL));
	assert_true(fails >= 18); /* 129 records, seven a node */
	/* On a full volume: one of the same length in its place, and all may go. */
	vol_hog_take(&v);
	memset(value, 1, sizeof(value));
	VOL_OK(&v, csv_xattr_set(&v.ctx, f, "user.v", value, sizeof(value), 0, NULL));
	VOL_OK(&v, csv_xattr_remove(&v.ctx, f, "user.v", NULL));
	vol_hog_give_all(&v);
	vol_check(&v, NULL);
	vol_free(&v);
}

/* An inode takes its attributes along. */
static void test_destroy(void **state)
{
	static uint8_t value[CSV_XATTR_VALUE_MAX];
	struct vol_sum before, after;
	struct csv_iref f;
	struct vol v;

	vol_make(&v, shape);
	make_file(&v, "other"); /* the first chunk of its group is taken */
	vol_check(&v, &before);
	f = make_file(&v, "f");
	VOL_OK(&v, csv_xattr_set(&v.ctx, f, "user.v", value, sizeof(value), 0, NULL));
	VOL_OK(&v, csv_xattr_set(&v.ctx, f, "trusted.w", value, 600, 0, NULL));
	VOL_OK(&v, csv_unlink(&v.ctx, vol_root(&v), "f", f, NULL, NULL));
	VOL_OK(&v, csv_inode_destroy(&v.ctx, f));
	vol_check(&v, &after);
	assert_int_equal(after.nodes, before.nodes);
	assert_int_equal(after.inodes, before.inodes);
	vol_free(&v);
}

/* An ACL on disk that is none: what would go by it fails, and nothing is made. */
static void test_damaged_acl(void **state)
{
	struct csv_new what = { .mode = S_IFREG | 0644 };
	struct csv_attr to = { .mode = 0600 };
	struct vol_sum before, after;
	struct csv_iref f;
	struct vol v;

	vol_make(&v, shape);
	f = make_file(&v, "f");
	VOL_OK(&v, csv_xattr_set(&v.ctx, f, CSV_ACL_ACCESS_NAME, "no ACL", 6, 0, NULL));
	VOL_OK(&v, csv_xattr_set(&v.ctx, vol_root(&v), CSV_ACL_DEFAULT_NAME, "no ACL", 6, 0, NULL));
	vol_check(&v, &before);
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, vol_root(&v), "g", &what, NULL, NULL)), CSV_DAMAGED);
	assert_int_equal(VOL_RUN(&v, csv_setattr(&v.ctx, f, CSV_SET_MODE, &to, NULL)), CSV_DAMAGED);
	vol_check(&v, &after);
	assert_true(before.digest == after.digest);
	/* Without them both go on. */
	VOL_OK(&v, csv_xattr_remove(&v.ctx, f, CSV_ACL_ACCESS_NAME, NULL));
	VOL_OK(&v, csv_xattr_remove(&v.ctx, vol_root(&v), CSV_ACL_DEFAULT_NAME, NULL));
	VOL_OK(&v, csv_create(&v.ctx, vol_root(&v), "g", &what, NULL, NULL));
	VOL_OK(&v, csv_setattr(&v.ctx, f, CSV_SET_MODE, &to, NULL));
	vol_free(&v);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_model),	    cmocka_unit_test(test_model_collisions),
		cmocka_unit_test(test_limits),	    cmocka_unit_test(test_small_journal),
		cmocka_unit_test(test_full),	    cmocka_unit_test(test_destroy),
		cmocka_unit_test(test_damaged_acl),
	};

	return cmocka_run_group_tests_name("extended attributes", tests, NULL, NULL);
}
