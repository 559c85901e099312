/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Shared blocks against the count inode.  Only the places where the number of references changes are kept, so a
 * thousand clones of one file need no more memory than one.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tools/check/check_int.h"

static int by_block(const void *a, const void *b)
{
	const struct chk_edge *x = a, *y = b;

	return (x->block > y->block) - (x->block < y->block);
}

/* Edges that cancel out stay, because a repair divides its records there. */
static void merge_edges(struct chk *c)
{
	size_t kept = 0;

	if (c->nedges)
		qsort(c->edges, c->nedges, sizeof(*c->edges), by_block);
	for (size_t i = 0; i < c->nedges; i++) {
		if (kept && c->edges[kept - 1].block == c->edges[i].block) {
			c->edges[kept - 1].found += c->edges[i].found;
			c->edges[kept - 1].counted += c->edges[i].counted;
		} else {
			c->edges[kept++] = c->edges[i];
		}
	}
	c->nedges = kept;
}

static void add_range(struct chk *c, uint64_t phys, uint64_t len, int64_t found, int64_t counted)
{
	if (c->nedges + 2 > c->edges_room) {
		merge_edges(c);
		if (2 * c->nedges + 2 > c->edges_room) {
			size_t room = 2 * c->nedges + 1024;
			struct chk_edge *more = realloc(c->edges, room * sizeof(*more));

			if (!more) {
				chk_ok(c, CSV_NOMEM);
				return;
			}
			c->edges = more;
			c->edges_room = room;
		}
	}
	c->edges[c->nedges++] = (struct chk_edge){ phys, found, counted };
	c->edges[c->nedges++] = (struct chk_edge){ phys + len, -found, -counted };
}

void chk_note_shared(struct chk *c, uint64_t phys, uint64_t len)
{
	add_range(c, phys, len, 1, 0);
}

static void count_rec(struct chk *c, void *arg, const struct chk_rec *r)
{
	struct csv_disk_count d = { 0 };
	uint64_t *end = arg;

	if (r->len == sizeof(d))
		memcpy(&d, r->value, sizeof(d));
	if (csv_le32_get(d.refs) < 2 || r->key < *end || !chk_is_data(&c->sb, r->key, csv_le32_get(d.len))) {
		chk_report(c, CSV_CHECK_SHARED_COUNT, CSV_COUNTS_BLOCK, CSV_COUNTS_BLOCK,
			   "the count of block %" PRIu64 " has impossible fields", r->key);
		return;
	}
	*end = r->key + csv_le32_get(d.len);
	add_range(c, r->key, csv_le32_get(d.len), 0, csv_le32_get(d.refs));
}

/* False: it is damaged.  That hides no owner of a block, because a repair makes the counts anew. */
static bool read_counts(struct chk *c)
{
	struct csv_disk_inode *d = chk_page(c);
	bool hidden = c->hidden_blocks;
	uint64_t end = 0;
	struct chk_tree t = { .ino = CSV_COUNTS_BLOCK, .size = CSV_INODE_TREE_SIZE, .rec = count_rec, .arg = &end };
	bool whole = d && chk_read(c, CSV_COUNTS_BLOCK, CSV_MAGIC_INODE, CSV_COUNTS_BLOCK, d, CSV_COUNTS_BLOCK);

	if (whole) {
		t.root = d->tree;
		chk_tree_walk(c, &t);
		whole = !t.broken;
	}
	if (whole)
		chk_inode_blocks(c, d, t.nodes);
	c->hidden_blocks = hidden;
	free(d);
	return whole;
}

void chk_counts(struct chk *c)
{
	int64_t found = 0, counted = 0;
	bool whole;

	if (!csv_super_has_clones(&c->sb))
		return;
	whole = read_counts(c);
	merge_edges(c);
	for (size_t i = 0; i + 1 < c->nedges && c->err == CSV_OK; i++) {
		uint64_t first = c->edges[i].block, end = c->edges[i + 1].block;
		int64_t expected;

		found += c->edges[i].found;
		counted += c->edges[i].counted;
		expected = found > 1 ? found : 0;
		if (found)
			chk_claim_data(c, first, end - first, CSV_COUNTS_BLOCK, "shared extent");
		if (whole && (counted < expected || (counted > expected && !c->hidden_blocks)))
			chk_report(c, CSV_CHECK_SHARED_COUNT, CSV_COUNTS_BLOCK, CSV_COUNTS_BLOCK,
				   "blocks %" PRIu64 " to %" PRIu64 " have %" PRId64
				   " references, but the count is %" PRId64,
				   first, end - 1, found, counted ? counted : 1);
	}
}
