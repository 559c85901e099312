/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Extended attributes: those that are whole stay, under their own name's hash. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/relation.h"
#include "fs/meta/dir.h"
#include "fs/meta/xattr.h"
#include "tools/repair/tree.h"

/* Part 0 of an attribute, aligned. */
union part0 {
	struct csv_disk_xattr x;
	uint8_t bytes[CSV_TREE_VALUE_MAX];
};

/* Records of the attribute that begins at i, which is whole; 0: it is not. */
static size_t whole(const struct rep_tree *t, size_t i, union part0 *p)
{
	uint64_t key = t->rec[i].key;
	unsigned parts;
	size_t left;

	if (key % CSV_XATTR_PARTS || t->rec[i].len > sizeof(*p))
		return 0;
	memcpy(p, rep_value(t, i), t->rec[i].len);
	if (!csv_xattr_head_good(&p->x, t->rec[i].len, key))
		return 0;
	parts = csv_xattr_parts(p->x.namelen, csv_le32_get(p->x.len));
	left = csv_le32_get(p->x.len) - (t->rec[i].len - sizeof(p->x) - p->x.namelen);
	for (unsigned k = 1; k < parts; k++) {
		size_t want = left < CSV_TREE_VALUE_MAX ? left : CSV_TREE_VALUE_MAX;

		if (i + k >= t->n || t->rec[i + k].key != key + k || t->rec[i + k].len != want)
			return 0;
		left -= want;
	}
	return parts;
}

/* Whether an attribute before i, of the same hash, has this name. */
static bool twice(const struct rep_tree *t, size_t i, const union part0 *p)
{
	const uint64_t span = CSV_XATTR_PARTS * CSV_XATTR_COLLISIONS;

	for (size_t k = i; k-- > 0 && t->rec[k].key / span == t->rec[i].key / span;) {
		const size_t at = offsetof(struct csv_disk_xattr, name);
		const uint8_t *v = rep_value(t, k);

		if (t->rec[k].len != REP_GONE && t->rec[k].key % CSV_XATTR_PARTS == 0 &&
		    v[offsetof(struct csv_disk_xattr, namelen)] == p->x.namelen &&
		    !memcmp(v + at, p->x.name, p->x.namelen))
			return true;
	}
	return false;
}

/* The next scan of csvfs makes a damaged record of a parent or child anew. */
static bool is_possible(const union part0 *p)
{
	char name[CSV_XATTR_NAME_MAX + 1] = "";

	memcpy(name, p->x.name, p->x.namelen);
	return chk_relation_good(name, csv_le32_get(p->x.len));
}

/* The lowest collision number under this hash that no record has.  The records need not be sorted. */
static uint64_t free_key(const struct rep_tree *t, uint64_t key)
{
	for (size_t i = 0; i < t->n; i++) {
		if (t->rec[i].key == key) {
			key += CSV_XATTR_PARTS;
			i = SIZE_MAX;
		}
	}
	return key;
}

static int by_key(const void *a, const void *b)
{
	const struct rep_rec *x = a, *y = b;

	return (x->key > y->key) - (x->key < y->key);
}

/* All attributes lie under wrong hashes if the superblock was rebuilt with a new seed.  All are whole here. */
static void rehash(struct rep *r, struct rep_tree *t)
{
	union part0 p;

	for (size_t i = 0, n; i < t->n && (n = whole(t, i, &p)); i += n) {
		uint64_t key = csv_dir_hash(r->sb.hash_seed, (const char *)p.x.name, p.x.namelen);

		if (t->rec[i].key - key < CSV_XATTR_PARTS * CSV_XATTR_COLLISIONS)
			continue;
		key = free_key(t, key);
		for (size_t k = 0; k < n; k++)
			t->rec[i + k].key = key + k;
		t->dirty = true;
	}
	if (t->dirty && t->n)
		qsort(t->rec, t->n, sizeof(*t->rec), by_key);
}

static void add_child(struct rep *r, struct rep_tree *t, uint64_t child)
{
	const struct chk_ient *e = chk_inode_find(&r->c->chunks, child);
	union part0 p = { 0 };
	uint64_t key;

	if (!e)
		return;
	p.x.namelen = (uint8_t)sprintf((char *)p.x.name, CSV_RELATION_CHILD CSV_RELATION_REF, child, e->gen);
	key = free_key(t, csv_dir_hash(r->sb.hash_seed, (const char *)p.x.name, p.x.namelen));
	rep_tree_insert(r, t, key, &p, sizeof(p.x) + p.x.namelen);
	t->dirty = true;
}

/* Such a finding names the parent as its inode, and the child as its block. */
static void add_missing_children(struct rep *r, struct rep_tree *t)
{
	for (size_t i = 0; r->c->sum->per_code[CSV_CHECK_RELATION] && i < r->nf; i++)
		if (r->f[i].id == CSV_CHECK_RELATION && r->f[i].inode == t->ino && r->f[i].block != t->ino)
			add_child(r, t, r->f[i].block);
}

void rep_xattrs(struct rep *r, struct rep_tree *t)
{
	union part0 p;

	for (size_t i = 0; i < t->n;) {
		size_t n = whole(t, i, &p);

		if (n && !twice(t, i, &p) && is_possible(&p)) {
			i += n;
			continue;
		}
		rep_lost(r, t->ino, "an extended attribute that is not whole is gone");
		t->rec[i++].len = REP_GONE;
	}
	rep_tree_sweep(t);
	rehash(r, t);
	add_missing_children(r, t);
}
