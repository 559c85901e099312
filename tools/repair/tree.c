/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A tree's records: read by its own ways, and where these are broken from the leaves that say whose they are. */
#include <stdlib.h>
#include <string.h>

#include "fs/meta/tree.h"
#include "tools/repair/tree.h"

/* ---- records ----------------------------------------------------------------------------- */

static bool room_for(struct rep *r, struct rep_tree *t, size_t len)
{
	if (!rep_grow(r, t->rec, t->n, t->room))
		return false;
	if (!t->values || t->vroom - t->nvalues < len) {
		size_t room = 2 * t->vroom + 4096;
		void *more = rep_realloc(r, t->values, room);

		if (!rep_ok(r, more ? CSV_OK : CSV_NOMEM))
			return false;
		t->values = more;
		t->vroom = room;
	}
	return true;
}

static void add(struct rep *r, struct rep_tree *t, uint64_t key, uint64_t version, const void *value, unsigned len)
{
	if (!room_for(r, t, len))
		return;
	memcpy(t->values + t->nvalues, value, len);
	t->rec[t->n++] = (struct rep_rec){ key, version, t->nvalues, len };
	t->nvalues += len;
}

void rep_tree_insert(struct rep *r, struct rep_tree *t, uint64_t key, const void *value, unsigned len)
{
	size_t before = t->n, lo = 0, hi = before;
	struct rep_rec last;

	add(r, t, key, 0, value, len);
	if (t->n == before)
		return;
	last = t->rec[before];
	while (lo < hi) { /* the first that is above */
		size_t mid = lo + (hi - lo) / 2;

		if (t->rec[mid].key > key)
			hi = mid;
		else
			lo = mid + 1;
	}
	memmove(&t->rec[lo + 1], &t->rec[lo], (before - lo) * sizeof(last));
	t->rec[lo] = last;
	t->dirty = true;
}

void rep_tree_sweep(struct rep_tree *t)
{
	size_t n = 0;

	for (size_t i = 0; i < t->n; i++)
		if (t->rec[i].len != REP_GONE)
			t->rec[n++] = t->rec[i];
	if (n < t->n)
		t->dirty = true;
	t->n = n;
}

static int by_key(const void *a, const void *b)
{
	const struct rep_rec *x = a, *y = b;

	if (x->key != y->key)
		return x->key < y->key ? -1 : 1;
	return x->version > y->version ? -1 : x->version < y->version;
}

static void sort(struct rep_tree *t)
{
	if (t->n)
		qsort(t->rec, t->n, sizeof(*t->rec), by_key);
	for (size_t i = 1; i < t->n; i++)
		if (t->rec[i].key == t->rec[i - 1].key)
			t->rec[i].len = REP_GONE;
	rep_tree_sweep(t);
}

static void add_node(struct rep *r, struct rep_tree *t, uint64_t block)
{
	for (size_t i = 0; t->broken && i < t->nnodes; i++)
		if (t->node[i] == block)
			return;
	if (rep_grow(r, t->node, t->nnodes, t->nroom))
		t->node[t->nnodes++] = block;
}

void rep_tree_free(struct rep_tree *t)
{
	free(t->rec);
	free(t->values);
	free(t->node);
	*t = (struct rep_tree){ 0 };
}

/* ---- areas -------------------------------------------------------------------------------- */

static const struct csv_disk_tree_head *head_of(const uint8_t *area)
{
	return (const void *)area;
}

static const struct csv_disk_tree_slot *slot_of(const uint8_t *area, unsigned i)
{
	return (const struct csv_disk_tree_slot *)(const void *)(area + sizeof(struct csv_disk_tree_head)) + i;
}

static uint64_t key_of(const uint8_t *area, unsigned i)
{
	return csv_le64_get(slot_of(area, i)->key);
}

/* Slots of a leaf that may be damaged, no more than fit. */
static unsigned slots_of(const uint8_t *area, unsigned size)
{
	unsigned n = csv_le16_get(head_of(area)->count);
	unsigned most =
	    (size - (unsigned)sizeof(struct csv_disk_tree_head)) / (unsigned)sizeof(struct csv_disk_tree_slot);

	return n < most ? n : most;
}

/*
 * Records of a leaf that fails its check: those whose value lies within, and whose key all others agree to be in order.
 * Of two in the wrong order nobody knows which is right.
 */
static void salvage_leaf(struct rep *r, struct rep_tree *t, const uint8_t *area, unsigned size, uint64_t version,
			 uint64_t limit)
{
	unsigned n = slots_of(area, size), slots_end = (unsigned)sizeof(struct csv_disk_tree_head) + 16 * n;
	uint64_t least[(CSV_TREE_NODE_AREA - 8) / 16 + 1], most = 0;

	least[n] = UINT64_MAX;
	for (unsigned i = n; i-- > 0;)
		least[i] = key_of(area, i) < least[i + 1] ? key_of(area, i) : least[i + 1];
	for (unsigned i = 0; i < n; i++) {
		unsigned off = csv_le16_get(slot_of(area, i)->off), len = csv_le16_get(slot_of(area, i)->len);
		uint64_t key = key_of(area, i);

		if ((i == 0 || key > most) && key < least[i + 1] && key < limit && len <= CSV_TREE_VALUE_MAX &&
		    off >= slots_end && off + len <= size)
			add(r, t, key, version, area + off, len);
		most = key > most ? key : most;
	}
}

static void add_leaf(struct rep *r, struct rep_tree *t, const uint8_t *area, unsigned size, uint64_t version,
		     uint64_t limit)
{
	if (csv_tree_area_verify(area, size, NULL) != CSV_OK) {
		salvage_leaf(r, t, area, size, version, limit);
		return;
	}
	for (unsigned i = 0; i < csv_le16_get(head_of(area)->count) && r->err == CSV_OK; i++)
		if (key_of(area, i) < limit)
			add(r, t, key_of(area, i), version, area + csv_le16_get(slot_of(area, i)->off),
			    csv_le16_get(slot_of(area, i)->len));
}

/* ---- the way down --------------------------------------------------------------------------- */

struct walk {
	struct rep *r;
	struct rep_tree *t;
	struct chk_bits seen; /* so that it ends */
};

static void walk(struct walk *w, const uint8_t *area, unsigned size, uint64_t lo, uint64_t hi);

/* Reads the child and says whether it is this tree's, and where it should be. */
static bool child_good(struct walk *w, uint64_t block, unsigned level, uint8_t *page)
{
	const struct csv_block_hdr *h = (const void *)page;
	unsigned bit = 0;
	uint64_t dup;
	struct chk_chunk *k = chk_chunks_find(&w->r->c->chunks, block, &bit);

	if (!k || !rep_ok(w->r, chk_bits_set(&w->seen, block, 1, &dup)) || dup != CHK_NO_BLOCK)
		return false;
	if (!rep_good(w->r, block, CSV_MAGIC_TREE, page) ||
	    csv_le16_get(h->level) != (level | (w->t->xattr ? CSV_LEVEL_XATTR : 0)) ||
	    csv_le16_get(head_of(page + sizeof(*h))->count) == 0)
		return false;
	/* Another's by its header alone: its records are taken over, its block is not. */
	if (csv_le64_get(h->owner) != w->t->ino)
		w->t->dirty = true;
	else
		add_node(w->r, w->t, block);
	return true;
}

static void walk_inner(struct walk *w, const uint8_t *area, uint64_t lo, uint64_t hi)
{
	unsigned n = csv_le16_get(head_of(area)->count), level = csv_le16_get(head_of(area)->level);
	uint8_t *page = rep_page(w->r);

	for (unsigned i = 0; page && i < n && w->r->err == CSV_OK; i++) {
		csv_le64 child;

		memcpy(&child, area + csv_le16_get(slot_of(area, i)->off), sizeof(child));
		if (child_good(w, csv_le64_get(child), level - 1, page))
			walk(w, page + sizeof(struct csv_block_hdr), CSV_TREE_NODE_AREA, i ? key_of(area, i) : lo,
			     i + 1 < n ? key_of(area, i + 1) - 1 : hi);
		else
			w->t->broken = true;
	}
	free(page);
}

static void walk(struct walk *w, const uint8_t *area, unsigned size, uint64_t lo, uint64_t hi)
{
	unsigned n = csv_le16_get(head_of(area)->count);
	bool inner;

	if (csv_tree_area_verify(area, size, NULL) != CSV_OK) {
		w->t->broken = true;
		return;
	}
	inner = csv_le16_get(head_of(area)->level) > 0;
	if (n > (unsigned)inner && (key_of(area, inner) < lo || key_of(area, n - 1) > hi)) {
		w->t->broken = true;
		return;
	}
	if (inner)
		walk_inner(w, area, lo, hi);
	else
		add_leaf(w->r, w->t, area, size, 0, UINT64_MAX);
}

/* ---- leaves without a way --------------------------------------------------------------------- */

struct leaf {
	uint64_t first, block, version;
};

static int by_first(const void *a, const void *b)
{
	const struct leaf *x = a, *y = b;

	if (x->first != y->first)
		return x->first < y->first ? -1 : 1;
	return x->version > y->version ? -1 : x->version < y->version;
}

/* The leaves that say they are this tree's; all its nodes are noted. */
static size_t find_leaves(struct rep *r, struct rep_tree *t, struct leaf **leaves, uint8_t *page)
{
	const struct rep_owned *o;
	size_t n, found = 0;

	o = rep_owned_by(r, t->ino, &n);
	*leaves = calloc(n + 1, sizeof(**leaves));
	if (!rep_ok(r, *leaves ? CSV_OK : CSV_NOMEM))
		return 0;
	for (size_t i = 0; i < n; i++) {
		const uint8_t *area = page + sizeof(struct csv_block_hdr);

		if (o[i].magic != CSV_MAGIC_TREE || !(o[i].level & CSV_LEVEL_XATTR) == t->xattr)
			continue;
		add_node(r, t, o[i].block);
		rep_read(r, o[i].block, page);
		if ((o[i].level & ~CSV_LEVEL_XATTR) == 0 && csv_le16_get(head_of(area)->level) == 0 &&
		    slots_of(area, CSV_TREE_NODE_AREA))
			(*leaves)[found++] = (struct leaf){ key_of(area, 0), o[i].block, o[i].version };
	}
	return found;
}

static void rescue(struct rep *r, struct rep_tree *t, const uint8_t *root, unsigned size)
{
	uint8_t *page = rep_page(r);
	struct leaf *leaf = NULL;
	size_t n = page ? find_leaves(r, t, &leaf, page) : 0;

	if (csv_le16_get(head_of(root)->level) == 0)
		salvage_leaf(r, t, root, size, UINT64_MAX, UINT64_MAX);
	if (n)
		qsort(leaf, n, sizeof(*leaf), by_first);
	for (size_t i = 0; i < n && r->err == CSV_OK; i++) {
		size_t next = i + 1;

		while (next < n && leaf[next].first == leaf[i].first)
			next++;
		rep_read(r, leaf[i].block, page);
		add_leaf(r, t, page + sizeof(struct csv_block_hdr), CSV_TREE_NODE_AREA, leaf[i].version,
			 next < n ? leaf[next].first : UINT64_MAX);
	}
	free(leaf);
	free(page);
}

void rep_tree_load(struct rep *r, uint64_t ino, const void *area, unsigned size, bool xattr, struct rep_tree *t)
{
	struct walk w = { .r = r, .t = t };

	*t = (struct rep_tree){ .ino = ino, .xattr = xattr };
	if (rep_ok(r, chk_bits_init(&w.seen, &r->sb)))
		walk(&w, area, size, 0, UINT64_MAX);
	chk_bits_free(&w.seen);
	if (t->broken && r->err == CSV_OK) {
		rescue(r, t, area, size);
		t->dirty = true;
	}
	sort(t);
}
