/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The namespace against a model in memory, with collisions of names' hashes. */
#include <stdlib.h>
#include <string.h>

#include "fs/meta/dir.h"
#include "vol.h"

static const struct vol_shape shape = { .blocks = 16384, .ag_blocks = 4096, .journal_blocks = 1024 };

/* In place of the project's own, so that collisions can be forced: fewer bits of the same hash. */
static uint64_t hash_mask = ~0ull;

uint64_t csv_dir_hash(uint64_t seed, const char *name, size_t len)
{
	return csv_siphash(seed, seed ^ 0x6373766673646972ull, name, len) >> 1 & ~0xffffull & hash_mask;
}

#define NODES 400
#define NAMES 30
#define DIRS_MAX 24

enum { FREE, ORPHAN, DIR_, FILE_, LINK_ };
struct node {
	int kind;
	bool was_dir;
	struct csv_iref ref;
	unsigned nlink;
	int parent;	 /* of a directory */
	int name[NAMES]; /* directory: node of each name, -1: none */
};
struct model {
	struct node node[NODES]; /* 0: root */
	struct vol *v;
	uint64_t rng;
};

static const char *name_of(unsigned i)
{
	static char buf[4][CSV_NAME_MAX + 1];
	static unsigned turn;
	char *p = buf[turn++ % 4];

	snprintf(p, sizeof(buf[0]), "name-%u%s", i, i % 5 == 0 ? ".vhd" : "");
	if (i % 3 == 1) { /* up to the longest */
		memset(p, 'a' + (int)(i % 26), CSV_NAME_MAX);
		p[i % 2 ? CSV_NAME_MAX : 100 + i] = 0;
	}
	return p;
}

static unsigned rnd(struct model *m, unsigned n)
{
	return (unsigned)(csv_rng_next(&m->rng) >> 20) % n;
}

static int pick(struct model *m, bool dir)
{
	for (int tries = 0; tries < 1000; tries++) {
		int i = (int)rnd(m, NODES);

		if (dir ? m->node[i].kind == DIR_ : m->node[i].kind >= DIR_)
			return i;
	}
	return 0;
}

static int new_node(struct model *m)
{
	for (int i = 1; i < NODES; i++)
		if (m->node[i].kind == FREE)
			return i;
	return -1;
}

static unsigned count_dirs(const struct model *m)
{
	unsigned n = 0;

	for (int i = 0; i < NODES; i++)
		n += m->node[i].kind == DIR_;
	return n;
}

static bool dir_empty(const struct node *d)
{
	for (int i = 0; i < NAMES; i++)
		if (d->name[i] >= 0)
			return false;
	return true;
}

/* Whether b is a or below it. */
static bool is_below(const struct model *m, int b, int a)
{
	while (b != a && b != 0)
		b = m->node[b].parent;
	return b == a;
}

static void lose_name(struct model *m, int i)
{
	struct node *n = &m->node[i];

	n->was_dir = n->kind == DIR_;
	n->nlink = n->was_dir ? 0 : n->nlink - 1;
	if (n->nlink == 0)
		n->kind = ORPHAN;
}

static void model_init(struct model *m, struct vol *v, uint64_t seed)
{
	memset(m, 0, sizeof(*m));
	m->v = v;
	m->rng = seed;
	m->node[0].kind = DIR_;
	m->node[0].ref = vol_root(v);
	memset(m->node[0].name, -1, sizeof(m->node[0].name));
}

/* ---- operations on both ------------------------------------------------------------ */

static void do_create(struct model *m)
{
	static const uint32_t modes[] = { S_IFREG | 0644, S_IFDIR | 0755, S_IFLNK | 0777, S_IFIFO | 0600 };
	int d = pick(m, true), n = new_node(m);
	unsigned name = rnd(m, NAMES), kind = rnd(m, count_dirs(m) < DIRS_MAX ? 4 : 1);
	struct csv_new what = { .mode = modes[kind], .target = kind == 2 ? name_of(name) : NULL };
	struct node *dir = &m->node[d];
	struct csv_attr attr;
	enum csv_err err;

	if (n < 0)
		return;
	err = VOL_RUN(m->v, csv_create(&m->v->ctx, dir->ref, name_of(name), &what, &attr, NULL));
	assert_int_equal(err, dir->name[name] >= 0 ? CSV_EXIST : CSV_OK);
	if (err)
		return;
	m->node[n] = (struct node){ .kind = kind == 1	? DIR_
					    : kind == 2 ? LINK_
							: FILE_,
				    .ref = attr.ref,
				    .nlink = 1,
				    .parent = d };
	memset(m->node[n].name, -1, sizeof(m->node[n].name));
	dir->name[name] = n;
	assert_int_equal(attr.nlink, kind == 1 ? 2 : 1);
	assert_int_equal((attr.flags & CSV_INODE_IMAGE) != 0, kind == 0 && csv_name_is_image(name_of(name)));
}

static void do_link(struct model *m)
{
	int d = pick(m, true), f = pick(m, false);
	unsigned name = rnd(m, NAMES);
	struct node *dir = &m->node[d];
	enum csv_err err = VOL_RUN(m->v, csv_link(&m->v->ctx, m->node[f].ref, dir->ref, name_of(name), NULL, NULL));

	if (m->node[f].kind == DIR_) {
		assert_int_equal(err, CSV_PERM);
		return;
	}
	assert_int_equal(err, dir->name[name] >= 0 ? CSV_EXIST : CSV_OK);
	if (!err) {
		dir->name[name] = f;
		m->node[f].nlink++;
	}
}

static void do_remove(struct model *m)
{
	int d = pick(m, true), f;
	unsigned name = rnd(m, NAMES);
	struct node *dir = &m->node[d];
	bool rmdir = rnd(m, 2);
	uint32_t nlink = 99;
	enum csv_err err, want = CSV_OK;

	f = dir->name[name];
	if (f < 0) {
		err = VOL_RUN(m->v,
			      csv_unlink(&m->v->ctx, dir->ref, name_of(name), m->node[pick(m, false)].ref, NULL, NULL));
		assert_int_equal(err, CSV_NOENT);
		return;
	}
	if (rmdir)
		err = VOL_RUN(m->v, csv_rmdir(&m->v->ctx, dir->ref, name_of(name), m->node[f].ref, NULL));
	else
		err = VOL_RUN(m->v, csv_unlink(&m->v->ctx, dir->ref, name_of(name), m->node[f].ref, &nlink, NULL));
	if (rmdir != (m->node[f].kind == DIR_))
		want = rmdir ? CSV_NOTDIR : CSV_ISDIR;
	else if (rmdir && !dir_empty(&m->node[f]))
		want = CSV_NOTEMPTY;
	assert_int_equal(err, want);
	if (err)
		return;
	dir->name[name] = -1;
	lose_name(m, f);
	if (!rmdir)
		assert_int_equal(nlink, m->node[f].nlink);
}

/* What POSIX wants of a rename, in the order in which csv_rename finds it. */
static enum csv_err rename_expect(const struct model *m, int from, int to, int a, int b, unsigned flags)
{
	bool exchange = flags & RENAME_EXCHANGE, adir = m->node[a].kind == DIR_;

	if (b < 0 && exchange)
		return CSV_NOENT;
	if (b >= 0 && flags & RENAME_NOREPLACE)
		return CSV_EXIST;
	if (a == b)
		return CSV_OK;
	if (b >= 0 && !exchange) {
		bool bdir = m->node[b].kind == DIR_;

		if (adir != bdir)
			return bdir ? CSV_ISDIR : CSV_NOTDIR;
		if (bdir && !dir_empty(&m->node[b]))
			return CSV_NOTEMPTY;
	}
	if (from == to)
		return CSV_OK;
	if (adir && is_below(m, to, a))
		return CSV_INVAL;
	if (exchange && m->node[b].kind == DIR_ && is_below(m, from, b))
		return CSV_INVAL;
	return CSV_OK;
}

static void do_rename(struct model *m)
{
	static const unsigned flag[] = { 0, 0, 0, RENAME_NOREPLACE, RENAME_EXCHANGE };
	int from = pick(m, true), to = rnd(m, 3) ? pick(m, true) : from, a, b;
	unsigned n1 = rnd(m, NAMES), n2 = rnd(m, NAMES);
	struct csv_rename r = { .from_dir = m->node[from].ref, .to_dir = m->node[to].ref, .flags = flag[rnd(m, 5)] };
	uint32_t left = 99;
	enum csv_err err;

	for (unsigned i = 0; i < NAMES && m->node[from].name[n1] < 0; i++)
		n1 = (n1 + 1) % NAMES;
	a = m->node[from].name[n1];
	b = m->node[to].name[n2];
	if (a < 0)
		return;
	r.from = name_of(n1);
	r.to = name_of(n2);
	r.moved = m->node[a].ref;
	if (b >= 0)
		r.replaced = m->node[b].ref;
	err = VOL_RUN(m->v, csv_rename(&m->v->ctx, &r, &left, NULL));
	assert_int_equal(err, rename_expect(m, from, to, a, b, r.flags));
	if (err || a == b)
		return;
	m->node[to].name[n2] = a;
	m->node[from].name[n1] = r.flags & RENAME_EXCHANGE ? b : -1;
	m->node[a].parent = to;
	if (b >= 0 && r.flags & RENAME_EXCHANGE) {
		m->node[b].parent = from;
	} else if (b >= 0) {
		lose_name(m, b);
		assert_int_equal(left, m->node[b].nlink);
	}
}

static void do_destroy(struct model *m)
{
	for (int i = 1; i < NODES; i++) {
		if (m->node[i].kind != ORPHAN || rnd(m, 3) == 0)
			continue;
		VOL_OK(m->v, csv_inode_destroy(&m->v->ctx, m->node[i].ref));
		VOL_OK(m->v, csv_inode_destroy(&m->v->ctx, m->node[i].ref)); /* gone: nothing to do */
		m->node[i].kind = FREE;
	}
}

/* A listing in pieces of a few entries, against the model. */
struct listing {
	struct model *m;
	struct node *dir;
	uint64_t last;
	unsigned seen, left;
};

static bool on_entry(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	struct listing *l = arg;

	assert_true(cookie > l->last && cookie < 1ull << 63);
	l->last = cookie;
	l->seen++;
	if (cookie <= 2) {
		assert_string_equal(name, cookie == 1 ? "." : "..");
	} else {
		unsigned i = 0;

		while (i < NAMES && strcmp(name_of(i), name))
			i++;
		assert_in_range(i, 0, NAMES - 1);
		assert_true(l->dir->name[i] >= 0);
		assert_int_equal(l->m->node[l->dir->name[i]].ref.ino, ref.ino);
		assert_int_equal(l->m->node[l->dir->name[i]].kind == DIR_, type == DT_DIR);
	}
	return --l->left > 0;
}

static void compare_dir(struct model *m, int d)
{
	struct listing l = { .m = m, .dir = &m->node[d] };
	unsigned want = 2, before;
	struct csv_iref ref;

	for (unsigned i = 0; i < NAMES; i++) {
		enum csv_err err = csv_lookup(&m->v->ctx, l.dir->ref, name_of(i), &ref);

		assert_int_equal(err, l.dir->name[i] >= 0 ? CSV_OK : CSV_NOENT);
		if (!err)
			assert_int_equal(ref.ino, m->node[l.dir->name[i]].ref.ino);
		want += l.dir->name[i] >= 0;
	}
	assert_int_equal(csv_lookup(&m->v->ctx, l.dir->ref, "..", &ref), CSV_OK);
	assert_int_equal(ref.ino, d ? m->node[l.dir->parent].ref.ino : vol_root(m->v).ino);
	do {
		before = l.seen;
		l.left = 1 + rnd(m, 5);
		assert_int_equal(csv_readdir(&m->v->ctx, l.dir->ref, l.last, on_entry, &l), CSV_OK);
	} while (l.seen > before);
	assert_int_equal(l.seen, want);
}

static void compare(struct model *m)
{
	for (int i = 0; i < NODES; i++) {
		struct csv_attr attr;

		if (m->node[i].kind == FREE)
			continue;
		assert_int_equal(csv_getattr(&m->v->ctx, m->node[i].ref, &attr), CSV_OK);
		if (m->node[i].kind == DIR_)
			compare_dir(m, i);
		else
			assert_int_equal(attr.nlink, m->node[i].nlink);
	}
	vol_check(m->v, NULL);
}

static void run_model(uint64_t seed, unsigned ops)
{
	struct model *m = malloc(sizeof(*m));
	struct vol v;

	assert_non_null(m);
	vol_make(&v, shape);
	model_init(m, &v, seed);
	for (unsigned i = 0; i < ops; i++) {
		static void (*const op[])(struct model *) = { do_create, do_create, do_create, do_link,	 do_remove,
							      do_remove, do_rename, do_rename, do_rename };

		if (rnd(m, 4) == 0)
			vol_drop_groups(&v);
		op[rnd(m, sizeof(op) / sizeof(op[0]))](m);
		if (i % 300 == 299) {
			do_destroy(m);
			compare(m);
		}
		if (i % 1500 == 1499)
			vol_remount(&v);
	}
	compare(m);
	vol_free(&v);
	free(m);
}

static void test_model(void **state)
{
	hash_mask = ~0ull;
	run_model(test_seed("namei"), 12000);
}

static void test_model_collisions(void **state)
{
	hash_mask = 1ull << 20; /* two hashes for all names, 0 is one of them */
	run_model(test_seed("namei_collisions"), 6000);
	hash_mask = 0;
	run_model(test_seed("namei_one_hash"), 3000);
	hash_mask = ~0ull;
}

/* SipHash's own vector: key 00..0f, input 00..0e. */
static void test_siphash(void **state)
{
	uint8_t in[15];

	for (unsigned i = 0; i < sizeof(in); i++)
		in[i] = (uint8_t)i;
	assert_true(csv_siphash(0x0706050403020100ull, 0x0f0e0d0c0b0a0908ull, in, sizeof(in)) == 0xa129ca6149be45e5ull);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_siphash),
		cmocka_unit_test(test_model),
		cmocka_unit_test(test_model_collisions),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
