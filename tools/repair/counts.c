/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The counts of shared blocks are made anew from the files' extents.  One round empties the count inode, the next ones
 * free its old tree, and the last one stores the new tree.
 */
#include "tools/repair/tree.h"

/* Returns false if it was sound and empty already. */
static bool empty(struct rep *r, struct csv_disk_inode *d)
{
	const struct csv_disk_tree_head *root = (const void *)d->tree;

	if (rep_good(r, CSV_COUNTS_BLOCK, CSV_MAGIC_INODE, d) && !csv_le16_get(root->count) &&
	    !csv_le16_get(root->level) && !csv_le64_get(d->blocks))
		return false;
	csv_counts_init(d, &r->sb);
	rep_put(r, CSV_COUNTS_BLOCK, d);
	return true;
}

void rep_empty_counts(struct rep *r)
{
	struct csv_disk_inode *d = rep_page(r);

	if (d)
		empty(r, d);
	free(d);
}

void rep_counts(struct rep *r)
{
	struct csv_disk_inode *d = rep_page(r);
	struct rep_tree t = { .ino = CSV_COUNTS_BLOCK };
	const struct chk_edge *edges = r->c->edges;
	int64_t refs = 0;

	if (!d || empty(r, d))
		goto out;
	for (size_t i = 0; i + 1 < r->c->nedges && r->err == CSV_OK; i++) {
		struct csv_disk_count count;

		refs += edges[i].found;
		count.len = csv_le32_of((uint32_t)(edges[i + 1].block - edges[i].block));
		count.refs = csv_le32_of((uint32_t)refs);
		if (refs > 1)
			rep_tree_insert(r, &t, edges[i].block, &count, sizeof(count));
	}
	if (r->err != CSV_OK)
		goto out;
	if (rep_tree_store(r, &t, d->tree, CSV_INODE_TREE_SIZE)) {
		d->blocks = csv_le64_of(t.nnodes);
		rep_put(r, CSV_COUNTS_BLOCK, d);
	} else {
		rep_lost(
		    r, 0,
		    "no metadata block is free for the counts of shared blocks: grow the volume, and repair again");
	}
out:
	rep_tree_free(&t);
	free(d);
}
