/* SPDX-License-Identifier: GPL-2.0-or-later */
/* An inode's attribute tree: each attribute whole, under its own name's hash, once. */
#include <inttypes.h>
#include <string.h>

#include "fs/meta/dir.h"
#include "fs/meta/xattr.h"
#include "tools/check/check_int.h"

/* The attribute whose parts come just now. */
struct attribute {
	uint64_t ino, key;
	uint32_t gen;
	unsigned parts, next; /* next == parts: it is whole, or there was none yet */
	size_t left;	      /* bytes of the value that are still to come */
	uint64_t hash;	      /* whose names are kept, for doubles */
	char names[CSV_XATTR_COLLISIONS][CSV_XATTR_NAME_MAX + 1];
	unsigned n;
};

static void tell(struct chk *c, const struct attribute *a, uint64_t key, const char *what)
{
	chk_report(c, CSV_CHECK_XATTR, a->ino, a->ino, "attribute record %016" PRIx64 " %s", key, what);
}

static void part(struct chk *c, struct attribute *a, const struct chk_rec *r)
{
	size_t want = a->left < CSV_TREE_VALUE_MAX ? a->left : CSV_TREE_VALUE_MAX;

	if (a->next == a->parts || r->key != a->key + a->next || r->len != want) {
		tell(c, a, r->key, "is no part of the attribute before it");
		return;
	}
	a->next++;
	a->left -= want;
}

static bool is_double(struct attribute *a, uint64_t hash, const char *name)
{
	if (hash != a->hash || a->n == CSV_XATTR_COLLISIONS) {
		a->hash = hash;
		a->n = 0;
	}
	for (unsigned i = 0; i < a->n; i++)
		if (!strcmp(a->names[i], name))
			return true;
	memcpy(a->names[a->n++], name, CSV_XATTR_NAME_MAX + 1);
	return false;
}

static void whole_before(struct chk *c, struct attribute *a)
{
	if (a->next < a->parts)
		tell(c, a, a->key, "lacks parts");
	a->next = a->parts = 0;
}

static void record(struct chk *c, void *arg, const struct chk_rec *r)
{
	struct attribute *a = arg;
	union {
		struct csv_disk_xattr x;
		uint8_t bytes[CSV_TREE_VALUE_MAX];
	} aligned;
	const struct csv_disk_xattr *x = &aligned.x;
	char name[CSV_XATTR_NAME_MAX + 1] = "";
	uint64_t hash;

	if (r->key % CSV_XATTR_PARTS) {
		part(c, a, r);
		return;
	}
	whole_before(c, a);
	memcpy(&aligned, r->value, r->len);
	if (!csv_xattr_head_good(x, r->len, r->key)) {
		tell(c, a, r->key, "has impossible fields");
		return;
	}
	memcpy(name, x->name, x->namelen);
	hash = csv_dir_hash(c->sb.hash_seed, name, x->namelen);
	if (hash != r->key - r->key % (CSV_XATTR_PARTS * CSV_XATTR_COLLISIONS))
		tell(c, a, r->key, "lies under the hash of another name");
	else if (is_double(a, hash, name))
		tell(c, a, r->key, "has the name of another one");
	else
		chk_relation_note(c, a->ino, a->gen, name, x->name + x->namelen, csv_le32_get(x->len));
	a->key = r->key;
	a->parts = csv_xattr_parts(x->namelen, csv_le32_get(x->len));
	a->next = 1;
	a->left = csv_le32_get(x->len) - (r->len - sizeof(*x) - x->namelen);
}

bool chk_xattrs(struct chk *c, const struct csv_disk_inode *d, uint64_t *nodes)
{
	struct attribute a = { .ino = csv_le64_get(d->hdr.block), .gen = csv_le32_get(d->gen) };
	struct chk_tree t = { .ino = a.ino,
			      .root = d->xtree,
			      .size = CSV_INODE_XTREE_SIZE,
			      .xattr = true,
			      .rec = csv_le32_get(d->nlink) ? record : NULL, /* an orphan may be half taken apart */
			      .arg = &a };

	chk_tree_walk(c, &t);
	if (!t.broken)
		whole_before(c, &a);
	*nodes = t.nodes;
	return !t.broken;
}
