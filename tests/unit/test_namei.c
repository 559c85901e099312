/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The namespace: large directories, single rules, locks, full volumes. test_namei_model.c compares it with a model. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "fs/meta/dir.h"
#include "vol.h"

static const struct vol_shape shape = { .blocks = 16384, .ag_blocks = 4096, .journal_blocks = 1024 };

/* ---- large ------------------------------------------------------------------------- */

static void long_name(char *p, unsigned i)
{
	int n = snprintf(p, CSV_NAME_MAX + 1, "file-%u-", i);

	if (i % 10 == 0) {
		memset(p + n, 'x', CSV_NAME_MAX - (size_t)n);
		p[CSV_NAME_MAX] = 0;
	}
}

static double now(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (double)ts.tv_sec + (double)ts.tv_nsec / 1e9;
}

static bool count_entry(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	++*(unsigned *)arg;
	return true;
}

static void test_many_names(void **state)
{
	const unsigned n = 20000;
	struct vol_shape big = { .blocks = 131072, .ag_blocks = 32768, .journal_blocks = 4096 };
	struct csv_new what = { .mode = S_IFREG | 0644 };
	struct csv_iref *refs = calloc(n, sizeof(*refs));
	char name[CSV_NAME_MAX + 1];
	struct csv_attr attr;
	struct vol_sum sum;
	unsigned seen = 0;
	struct vol v;
	double t = now();

	assert_non_null(refs);
	vol_make(&v, big);
	for (unsigned i = 0; i < n; i++) {
		long_name(name, i);
		VOL_OK(&v, csv_create(&v.ctx, vol_root(&v), name, &what, &attr, NULL));
		refs[i] = attr.ref;
	}
	printf("create: %.1f us each\n", (now() - t) / n * 1e6);
	vol_remount(&v);
	t = now();
	for (unsigned i = 0; i < n; i++) {
		struct csv_iref ref;

		long_name(name, i);
		assert_int_equal(csv_lookup(&v.ctx, vol_root(&v), name, &ref), CSV_OK);
		assert_int_equal(ref.ino, refs[i].ino);
	}
	printf("lookup: %.1f us each\n", (now() - t) / n * 1e6);
	t = now();
	assert_int_equal(csv_readdir(&v.ctx, vol_root(&v), 0, count_entry, &seen), CSV_OK);
	assert_int_equal(seen, n + 2);
	printf("readdir: %.1f ms\n", (now() - t) * 1e3);
	vol_check(&v, &sum);
	printf("%u names in %llu tree blocks\n", n, (unsigned long long)sum.nodes);
	vol_drop_groups(&v);
	t = now();
	for (unsigned i = 0; i < n; i++) {
		long_name(name, i);
		VOL_OK(&v, csv_unlink(&v.ctx, vol_root(&v), name, refs[i], NULL, NULL));
		VOL_OK(&v, csv_inode_destroy(&v.ctx, refs[i]));
	}
	printf("unlink and destroy: %.1f us each\n", (now() - t) / n * 1e6);
	vol_check(&v, &sum);
	assert_int_equal(sum.inodes, 1);
	assert_int_equal(sum.nodes, 0);
	vol_free(&v);
	free(refs);
}

/* ---- single rules ------------------------------------------------------------------- */

static struct csv_iref make(struct vol *v, struct csv_iref dir, const char *name, uint32_t mode)
{
	struct csv_new what = { .mode = mode, .target = "t" };
	struct csv_attr attr;

	VOL_OK(v, csv_create(&v->ctx, dir, name, &what, &attr, NULL));
	return attr.ref;
}

static void test_names(void **state)
{
	char longest[CSV_NAME_MAX + 2];
	struct csv_new what = { .mode = S_IFREG | 0644 };
	struct csv_iref ref;
	struct vol v;

	vol_make(&v, shape);
	memset(longest, 0x80, sizeof(longest));
	longest[CSV_NAME_MAX + 1] = 0;
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, vol_root(&v), longest, &what, NULL, NULL)), CSV_NAMETOOLONG);
	assert_int_equal(csv_lookup(&v.ctx, vol_root(&v), longest, &ref), CSV_NAMETOOLONG);
	longest[CSV_NAME_MAX] = 0;
	VOL_OK(&v, csv_create(&v.ctx, vol_root(&v), longest, &what, NULL, NULL));
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, vol_root(&v), "", &what, NULL, NULL)), CSV_INVAL);
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, vol_root(&v), "a/b", &what, NULL, NULL)), CSV_INVAL);
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, vol_root(&v), ".", &what, NULL, NULL)), CSV_EXIST);
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, vol_root(&v), "..", &what, NULL, NULL)), CSV_EXIST);
	ref = make(&v, vol_root(&v), "...", S_IFREG | 0644);
	assert_int_equal(csv_lookup(&v.ctx, ref, "x", &ref), CSV_NOTDIR);
	what.mode = 0644;
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, vol_root(&v), "y", &what, NULL, NULL)), CSV_INVAL);
	assert_true(csv_name_is_image("a.vhd") && csv_name_is_image("b.VHDX") && csv_name_is_image("x.y.qcow2"));
	assert_true(csv_name_is_image("web1_VARS.fd.new") && csv_name_is_image("a.nvram") &&
		    csv_name_is_image("a.iso"));
	assert_false(csv_name_is_image(".vhd") || csv_name_is_image("vhd") || csv_name_is_image("a.vhd.txt"));
	vol_check(&v, NULL);
	vol_free(&v);
}

static void test_symlinks(void **state)
{
	static const unsigned lens[] = { 1, 511, 512, 513, 3000, CSV_SYMLINK_MAX };
	char target[CSV_SYMLINK_MAX + 2], name[8], *got;
	struct csv_new what = { .mode = S_IFLNK | 0777, .target = target };
	struct csv_attr attr;
	struct vol v;

	vol_make(&v, shape);
	for (unsigned i = 0; i < sizeof(lens) / sizeof(lens[0]); i++) {
		for (unsigned k = 0; k < lens[i]; k++)
			target[k] = (char)('a' + (k + i) % 26);
		target[lens[i]] = 0;
		snprintf(name, sizeof(name), "l%u", i);
		VOL_OK(&v, csv_create(&v.ctx, vol_root(&v), name, &what, &attr, NULL));
		assert_int_equal(attr.size, lens[i]);
		vol_remount(&v);
		assert_int_equal(csv_readlink(&v.ctx, attr.ref, &got), CSV_OK);
		assert_string_equal(got, target);
		free(got);
		vol_check(&v, NULL);
		VOL_OK(&v, csv_unlink(&v.ctx, vol_root(&v), name, attr.ref, NULL, NULL));
		VOL_OK(&v, csv_inode_destroy(&v.ctx, attr.ref));
		assert_int_equal(csv_readlink(&v.ctx, attr.ref, &got), CSV_STALE);
	}
	memset(target, 'x', CSV_SYMLINK_MAX + 1);
	target[CSV_SYMLINK_MAX + 1] = 0;
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, vol_root(&v), "l", &what, NULL, NULL)), CSV_NAMETOOLONG);
	vol_check(&v, NULL);
	vol_free(&v);
}

static void test_attributes(void **state)
{
	struct csv_attr attr, set = { .mode = 0640, .uid = 7, .gid = 8, .flags = CSV_INODE_IMAGE_INHERIT };
	struct csv_iref d, f;
	struct vol v;

	vol_make(&v, shape);
	v.ctx.gid = 100;
	d = make(&v, vol_root(&v), "d", S_IFDIR | 0755);
	set.mode = 02750;
	set.mtime = (struct timespec){ -5, 999999999 };
	VOL_OK(&v, csv_setattr(&v.ctx, d, CSV_SET_MODE | CSV_SET_UID | CSV_SET_GID | CSV_SET_MTIME | CSV_SET_FLAGS,
			       &set, NULL));
	assert_int_equal(csv_getattr(&v.ctx, d, &attr), CSV_OK);
	assert_int_equal(attr.mode, S_IFDIR | 02750);
	assert_int_equal(attr.uid, 7);
	assert_int_equal(attr.mtime.tv_sec, -5);
	assert_int_equal(attr.mtime.tv_nsec, 999999999);
	/* Group and image flag come down from the directory. */
	f = make(&v, make(&v, d, "sub", S_IFDIR | 0755), "plain", S_IFREG | 0644);
	assert_int_equal(csv_getattr(&v.ctx, f, &attr), CSV_OK);
	assert_int_equal(attr.gid, 8);
	assert_true(attr.flags & CSV_INODE_IMAGE && attr.lease);
	/* The flag goes and comes with the lease block. */
	set.flags = 0;
	VOL_OK(&v, csv_setattr(&v.ctx, f, CSV_SET_FLAGS, &set, NULL));
	assert_int_equal(csv_getattr(&v.ctx, f, &attr), CSV_OK);
	assert_true(!attr.flags && !attr.lease);
	vol_check(&v, NULL);
	set.flags = CSV_INODE_IMAGE | CSV_INODE_SHARED;
	VOL_OK(&v, csv_setattr(&v.ctx, f, CSV_SET_FLAGS, &set, NULL));
	vol_check(&v, NULL);
	assert_int_equal(VOL_RUN(&v, csv_setattr(&v.ctx, d, CSV_SET_FLAGS, &set, NULL)), CSV_INVAL);
	vol_free(&v);
}

static void test_stale(void **state)
{
	struct csv_iref f, other, ref;
	struct csv_attr attr;
	struct vol v;

	vol_make(&v, shape);
	f = make(&v, vol_root(&v), "f", S_IFREG | 0644);
	other = make(&v, vol_root(&v), "g", S_IFREG | 0644);
	assert_int_equal(VOL_RUN(&v, csv_unlink(&v.ctx, vol_root(&v), "f", other, NULL, NULL)), CSV_STALE);
	VOL_OK(&v, csv_unlink(&v.ctx, vol_root(&v), "f", f, NULL, NULL));
	assert_int_equal(csv_getattr(&v.ctx, f, &attr), CSV_OK); /* still there for who has it open */
	assert_int_equal(VOL_RUN(&v, csv_link(&v.ctx, f, vol_root(&v), "h", NULL, NULL)), CSV_NOENT);
	VOL_OK(&v, csv_inode_destroy(&v.ctx, f));
	assert_int_equal(csv_getattr(&v.ctx, f, &attr), CSV_STALE);
	for (unsigned i = 0; i < 40; i++) { /* the block comes to new use under another generation */
		char name[16];

		snprintf(name, sizeof(name), "n%u", i);
		ref = make(&v, vol_root(&v), name, S_IFREG | 0644);
		if (ref.ino == f.ino)
			assert_int_not_equal(ref.gen, f.gen);
	}
	assert_int_equal(csv_getattr(&v.ctx, f, &attr), CSV_STALE);
	ref.ino = 5;
	assert_int_equal(csv_getattr(&v.ctx, ref, &attr), CSV_STALE);
	assert_int_equal(VOL_RUN(&v, csv_inode_destroy(&v.ctx, other)), CSV_INVAL);
	vol_free(&v);
}

/* Operations in a directory that was removed while open. */
static void test_removed_dir(void **state)
{
	struct csv_new what = { .mode = S_IFREG | 0644 };
	struct csv_iref d, ref;
	unsigned seen = 0;
	struct vol v;

	vol_make(&v, shape);
	d = make(&v, vol_root(&v), "d", S_IFDIR | 0755);
	VOL_OK(&v, csv_rmdir(&v.ctx, vol_root(&v), "d", d, NULL));
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, d, "x", &what, NULL, NULL)), CSV_NOENT);
	assert_int_equal(csv_lookup(&v.ctx, d, "x", &ref), CSV_NOENT);
	assert_int_equal(csv_readdir(&v.ctx, d, 0, count_entry, &seen), CSV_OK);
	assert_int_equal(seen, 0);
	vol_check(&v, NULL);
	VOL_OK(&v, csv_inode_destroy(&v.ctx, d));
	assert_int_equal(csv_readdir(&v.ctx, d, 0, count_entry, &seen), CSV_OK);
	for (unsigned i = 0; i < 40; i++) { /* the block comes to new use */
		char name[16];

		snprintf(name, sizeof(name), "n%u", i);
		make(&v, vol_root(&v), name, S_IFREG | 0644);
	}
	assert_int_equal(csv_readdir(&v.ctx, d, 0, count_entry, &seen), CSV_OK);
	assert_int_equal(seen, 0);
	vol_check(&v, NULL);
	vol_free(&v);
}

/* ---- the sticky bit ------------------------------------------------------------------ */

static struct csv_iref make_of(struct vol *v, struct csv_iref dir, const char *name, uint32_t mode, uint32_t uid)
{
	v->ctx.uid = uid;
	return make(v, dir, name, mode);
}

enum take { UNLINK, RMDIR, AWAY, OVER, EXCHANGED, EXCHANGING, TAKES };

/* Somebody takes the name of user 8's file away in user 7's sticky directory. */
static enum csv_err take_name(struct vol *v, enum take how, uint32_t uid, bool fowner)
{
	struct csv_rename r = { .from = "f", .to = "mine", .flags = how >= EXCHANGED ? RENAME_EXCHANGE : 0 };
	struct csv_rename back = { .from = "mine", .to = "f", .flags = how == EXCHANGING ? RENAME_EXCHANGE : 0 };
	struct csv_iref d = make_of(v, vol_root(v), "d", S_IFDIR | 0777, 0), s, f, mine;
	enum csv_err err;

	s = make_of(v, d, "s", S_IFDIR | S_ISVTX | 0777, 7);
	f = make_of(v, s, "f", (how == RMDIR ? S_IFDIR : S_IFREG) | 0777, 8);
	mine = make_of(v, d, "mine", S_IFREG | 0666, uid);
	r.from_dir = back.to_dir = s;
	r.to_dir = back.from_dir = d;
	r.moved = back.replaced = f;
	r.replaced = back.moved = mine;
	v->ctx.uid = uid;
	v->ctx.fowner = fowner;
	if (how == UNLINK)
		err = VOL_RUN(v, csv_unlink(&v->ctx, s, "f", f, NULL, NULL));
	else if (how == RMDIR)
		err = VOL_RUN(v, csv_rmdir(&v->ctx, s, "f", f, NULL));
	else
		err = VOL_RUN(v, csv_rename(&v->ctx, how == OVER || how == EXCHANGING ? &back : &r, NULL, NULL));
	v->ctx.uid = 0;
	v->ctx.fowner = false;
	vol_check(v, NULL);
	return err;
}

static void test_sticky(void **state)
{
	struct vol v;

	for (enum take how = 0; how < TAKES; how++) {
		vol_make(&v, shape);
		assert_int_equal(take_name(&v, how, 9, false), CSV_PERM);
		vol_free(&v);
		for (uint32_t uid = 7; uid < 11; uid++) { /* the directory's, the file's, a privileged one, root */
			vol_make(&v, shape);
			assert_int_equal(take_name(&v, how, uid == 10 ? 0 : uid, uid == 9), CSV_OK);
			vol_free(&v);
		}
	}
}

/* ---- cluster locks ------------------------------------------------------------------ */

/* Holds what a test says, and the groups of the context. */
struct held {
	struct csv_lockctx base;
	struct vol *v;
	unsigned n;
	struct csv_res res[8];
	enum csv_mode mode[8];
};

static bool holds(struct csv_lockctx *base, struct csv_res res, enum csv_mode mode)
{
	struct held *h = (struct held *)base;

	if (res.type == CSV_RES_SLOT)
		return res.id == 0;
	if (res.type == CSV_RES_AG)
		return csv_agset_has(&h->v->ctx.ags, (uint32_t)res.id);
	for (unsigned i = 0; i < h->n; i++)
		if (csv_res_eq(h->res[i], res) && h->mode[i] >= mode)
			return true;
	return false;
}

static void hold(struct held *h, enum csv_res_type type, uint64_t id, enum csv_mode mode)
{
	h->res[h->n] = csv_res(type, id);
	h->mode[h->n++] = mode;
}

/* As the worker does that gives the lock of the free block to another node. */
static bool lose_lock(struct csv_ctx *ctx, uint64_t ino)
{
	csv_cache_drop(ctx->fs, csv_res(CSV_RES_INODE, ino));
	return false;
}

static void test_lock_of_the_new_inode_goes_away(void **state)
{
	struct held h = { .base.holds = holds };
	struct csv_new file = { .mode = S_IFREG | 0600 };
	struct csv_attr attr;
	struct csv_iref root;
	struct vol v;

	vol_make(&v, shape);
	h.v = &v;
	root = vol_root(&v);
	v.fs.locks = &h.base;
	hold(&h, CSV_RES_INODE, root.ino, CSV_EX);
	v.ctx.hold_new = lose_lock;
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, root, "f", &file, &attr, NULL)), CSV_WAIT);
	v.ctx.hold_new = NULL;
	hold(&h, CSV_RES_INODE, v.ctx.need_ino, CSV_EX);
	VOL_OK(&v, csv_create(&v.ctx, root, "f", &file, &attr, NULL));
	v.fs.locks = NULL;
	vol_free(&v);
}

/* Each operation does with the locks that namei.h names: what lacks would fail an assertion. */
static void test_locks(void **state)
{
	struct held h = { .base.holds = holds };
	struct csv_new file = { .mode = S_IFREG | 0600 };
	struct csv_rename r = { .from = "f.vhd", .to = "g.vhd" };
	struct csv_iref d, e, f;
	struct csv_attr attr;
	struct vol v;

	vol_make(&v, shape);
	h.v = &v;
	d = make(&v, vol_root(&v), "d", S_IFDIR | 0755);
	e = make(&v, vol_root(&v), "e", S_IFDIR | 0755);
	assert_int_equal(csv_journal_checkpoint(&v.fs), CSV_OK);
	vol_drop_groups(&v);
	v.fs.locks = &h.base;
	hold(&h, CSV_RES_INODE, d.ino, CSV_EX);
	/* It asks for the new inode's own locks, and makes it once they are there. */
	assert_int_equal(VOL_RUN(&v, csv_create(&v.ctx, d, r.from, &file, &attr, NULL)), CSV_WAIT);
	hold(&h, CSV_RES_INODE, v.ctx.need_ino, CSV_EX);
	hold(&h, CSV_RES_LEASE, v.ctx.need_ino, CSV_EX);
	f.ino = v.ctx.need_ino;
	VOL_OK(&v, csv_create(&v.ctx, d, r.from, &file, &attr, NULL));
	assert_int_equal(attr.ref.ino, f.ino);
	f = attr.ref;
	VOL_OK(&v, csv_link(&v.ctx, f, d, "h", NULL, NULL));
	VOL_OK(&v, csv_unlink(&v.ctx, d, "h", f, NULL, NULL));
	hold(&h, CSV_RES_INODE, e.ino, CSV_EX);
	r.from_dir = d;
	r.to_dir = e;
	r.moved = f;
	VOL_OK(&v, csv_rename(&v.ctx, &r, NULL, NULL));
	h.n = 0;
	hold(&h, CSV_RES_INODE, e.ino, CSV_EX);
	hold(&h, CSV_RES_INODE, f.ino, CSV_EX);
	VOL_OK(&v, csv_unlink(&v.ctx, e, "g.vhd", f, NULL, NULL));
	h.n = 0;
	hold(&h, CSV_RES_INODE, f.ino, CSV_EX);
	hold(&h, CSV_RES_LEASE, f.ino, CSV_EX);
	VOL_OK(&v, csv_inode_destroy(&v.ctx, f));
	v.fs.locks = NULL;
	vol_check(&v, NULL);
	vol_free(&v);
}

/* A directory moves deep down: the way up is asked for, one directory after the other. */
static void test_rename_walk(void **state)
{
	struct held h = { .base.holds = holds };
	struct csv_rename r = { .from = "m", .to = "m" };
	struct csv_iref way[4], moved;
	struct vol v;
	enum csv_err err;

	vol_make(&v, shape);
	h.v = &v;
	moved = make(&v, vol_root(&v), "m", S_IFDIR | 0755);
	for (unsigned i = 0; i < 4; i++)
		way[i] = make(&v, i ? way[i - 1] : vol_root(&v), "w", S_IFDIR | 0755);
	v.fs.locks = &h.base;
	hold(&h, CSV_RES_RENAME, 0, CSV_EX);
	hold(&h, CSV_RES_INODE, vol_root(&v).ino, CSV_EX);
	hold(&h, CSV_RES_INODE, moved.ino, CSV_EX);
	hold(&h, CSV_RES_INODE, way[3].ino, CSV_EX);
	r.from_dir = vol_root(&v);
	r.to_dir = way[3];
	r.moved = moved;
	for (unsigned i = 3; i-- > 0;) {
		err = csv_rename(&v.ctx, &r, NULL, NULL);
		assert_int_equal(err, CSV_WAIT);
		assert_int_equal(v.ctx.need_ino, way[i].ino);
		hold(&h, CSV_RES_INODE, v.ctx.need_ino, CSV_PR);
	}
	VOL_OK(&v, csv_rename(&v.ctx, &r, NULL, NULL));
	v.fs.locks = NULL;
	vol_check(&v, NULL);
	/* And not into itself, from wherever. */
	r = (struct csv_rename){ .from = "w", .to = "w", .from_dir = vol_root(&v), .moved = way[0], .to_dir = moved };
	assert_int_equal(VOL_RUN(&v, csv_rename(&v.ctx, &r, NULL, NULL)), CSV_INVAL);
	vol_check(&v, NULL);
	vol_free(&v);
}

/* ---- full volume ----------------------------------------------------------------------- */

static void test_nospc(void **state)
{
	char target[CSV_SYMLINK_MAX + 1], name[CSV_NAME_MAX + 1];
	struct csv_new dir = { .mode = S_IFDIR | 0755 }, link = { .mode = S_IFLNK | 0777, .target = target };
	struct csv_new file = { .mode = S_IFREG | 0644 };
	struct vol_shape small = { .blocks = 4096, .ag_blocks = 2048, .journal_blocks = 512 };
	struct csv_iref d, e, f;
	struct vol v;

	memset(target, 't', CSV_SYMLINK_MAX);
	target[CSV_SYMLINK_MAX] = 0;
	vol_make(&v, small);
	d = make(&v, vol_root(&v), "d", S_IFDIR | 0755);
	e = make(&v, vol_root(&v), "e", S_IFDIR | 0755);
	f = make(&v, d, "f", S_IFREG | 0644);
	printf("mkdir: %u failures\n", VOL_EVERY_NOSPC(&v, false, csv_create(&v.ctx, d, "sub", &dir, NULL, NULL)));
	printf("symlink: %u failures\n", VOL_EVERY_NOSPC(&v, false, csv_create(&v.ctx, d, "link", &link, NULL, NULL)));
	printf("image: %u failures\n",
	       VOL_EVERY_NOSPC(&v, false, csv_create(&v.ctx, d, "disk.vhd", &file, NULL, NULL)));
	/* Names of 255 bytes make the directories grow: at some of them a node is needed. */
	for (unsigned i = 0; i < 60; i++) {
		struct csv_rename r = { .from_dir = i % 2 ? e : d,
					.to_dir = i % 2 ? d : e,
					.moved = f,
					.to = name,
					.from = i ? target : "f" };

		memset(name, 'a' + (int)(i % 26), CSV_NAME_MAX);
		name[CSV_NAME_MAX] = 0;
		name[0] = (char)('A' + i / 26);
		VOL_EVERY_NOSPC(&v, false, csv_link(&v.ctx, f, e, name, NULL, NULL));
		name[1] = '_';
		VOL_EVERY_NOSPC(&v, false, csv_rename(&v.ctx, &r, NULL, NULL));
		memcpy(target, name, sizeof(name));
	}
	vol_remount(&v);
	vol_check(&v, NULL);
	vol_free(&v);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_names),	    cmocka_unit_test(test_symlinks),
		cmocka_unit_test(test_attributes),  cmocka_unit_test(test_stale),
		cmocka_unit_test(test_removed_dir), cmocka_unit_test(test_sticky),
		cmocka_unit_test(test_many_names),  cmocka_unit_test(test_nospc),
		cmocka_unit_test(test_locks),	    cmocka_unit_test(test_lock_of_the_new_inode_goes_away),
		cmocka_unit_test(test_rename_walk),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
