/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Blocks with two owners.  All inodes are gone through in the order of their numbers; who comes to a block that has an
 * owner already gets a copy of it, so that every file reads as before.  Copies lie in blocks that nobody owns and are
 * flushed before the log counts: a cut leaves nothing behind but them.  Shared extents come first, and do
 * not count against each other.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "fs/disk/geometry.h"
#include "tools/repair/gate.h"
#include "tools/repair/tree.h"

#define PIECE 256u /* blocks that are copied at once */

enum pass { SHARED_OFF_METADATA, SEE_SHARED, OTHERS };

struct cross {
	struct rep *r;
	enum pass pass;
	struct chk_bits seen;
	uint8_t *pages;
};

/* Blocks that are no file's. */
static void see_metadata(struct cross *x)
{
	struct rep *r = x->r;
	struct csv_disk_ag *d = rep_page(r);
	struct chk_walk w = { 0 };
	uint64_t dup;

	for (uint32_t ag = 0; ag < r->sb.ag_count && r->err == CSV_OK; ag++) {
		uint64_t first = csv_ag_first(&r->sb, ag);
		bool good = rep_good(r, first, CSV_MAGIC_AG, d);

		rep_ok(r, chk_bits_set(&x->seen, first, csv_ag_own(csv_ag_len(&r->sb, ag)), &dup));
		for (uint32_t i = 0; good && i < CSV_AG_JOURNALS_MAX; i++)
			if (csv_le32_get(d->journal[i].start))
				rep_ok(r, chk_bits_set(&x->seen, first + csv_le32_get(d->journal[i].start),
						       r->sb.journal_blocks, &dup));
	}
	free(d);
	while (r->err == CSV_OK && chk_chunks_next(&r->c->chunks, &w))
		rep_ok(r, chk_bits_set(&x->seen, w.block, r->sb.mchunk_blocks, &dup));
}

/* Blocks from `at` on that are seen, or are not, like the first; at most n. */
static uint64_t run_of(const struct cross *x, uint64_t at, uint64_t n, bool *seen)
{
	uint64_t len = 1;

	*seen = chk_bits_test(&x->seen, at);
	while (len < n && chk_bits_test(&x->seen, at + len) == *seen)
		len++;
	return len;
}

/* Blocks that the disk has lost are zeros in the copy. */
static void tell_lost(struct rep *r, uint64_t ino, uint64_t from, uint64_t n)
{
	uint64_t lost[PIECE];
	size_t some = csv_gate_lost(r->dev, from, from + n, lost, PIECE);

	if (some)
		rep_lost(r, ino, "%zu of its blocks cannot be read, the first is %llu: they are zeros now", some,
			 (unsigned long long)lost[0]);
	csv_gate_forget(r->dev, from, from + n);
}

static void copy(struct cross *x, uint64_t ino, uint64_t from, uint64_t to, uint64_t n)
{
	struct csv_bdev *dev = x->r->dev;

	while (n && x->r->err == CSV_OK) {
		uint64_t some = n < PIECE ? n : PIECE;
		enum csv_err err;

		err = csv_bdev_read(dev, from << CSV_BLOCK_SHIFT, x->pages, some << CSV_BLOCK_SHIFT);
		if (err == CSV_OK)
			err = csv_bdev_write(dev, to << CSV_BLOCK_SHIFT, x->pages, some << CSV_BLOCK_SHIFT, 0);
		rep_ok(x->r, err);
		tell_lost(x->r, ino, from, some);
		from += some;
		to += some;
		n -= some;
	}
}

static void add_part(struct cross *x, struct rep_tree *t, uint64_t lblk, uint64_t phys, uint64_t len, csv_le32 flags)
{
	struct csv_disk_extent d = { csv_le64_of(phys), csv_le32_of((uint32_t)len), flags };
	uint64_t dup;

	rep_tree_insert(x->r, t, lblk, &d, sizeof(d));
	if (x->pass == OTHERS)
		rep_ok(x->r, chk_bits_set(&x->seen, phys, len, &dup));
}

/* A run of blocks that are another's: copies of them, as far as there is space. */
static void add_copies(struct cross *x, struct rep_tree *t, uint64_t lblk, uint64_t phys, uint64_t len, csv_le32 flags)
{
	while (len && x->r->err == CSV_OK) {
		uint64_t got, to = rep_take_data(x->r, len, &got);

		if (!to) {
			rep_lost(x->r, t->ino,
				 "%llu blocks from %llu on are another file's, and there is no space: a hole",
				 (unsigned long long)len, (unsigned long long)lblk);
			return;
		}
		if (!(csv_le32_get(flags) & CSV_EXTENT_UNWRITTEN))
			copy(x, t->ino, phys, to, got);
		add_part(x, t, lblk, to, got, csv_le32_of(csv_le32_get(flags) & ~CSV_EXTENT_SHARED));
		lblk += got;
		phys += got;
		len -= got;
	}
}

/* Record i is an extent; if some of it is another's, parts take its place. */
static void split(struct cross *x, struct rep_tree *t, size_t i)
{
	struct csv_disk_extent d;
	uint64_t lblk = t->rec[i].key, phys, len, dup, run;
	bool seen;

	memcpy(&d, rep_value(t, i), sizeof(d));
	phys = csv_le64_get(d.phys);
	len = csv_le32_get(d.len);
	if (!(csv_le32_get(d.flags) & CSV_EXTENT_SHARED) != (x->pass == OTHERS))
		return;
	if (x->pass == SEE_SHARED || (run_of(x, phys, len, &seen) == len && !seen)) {
		if (x->pass != SHARED_OFF_METADATA)
			rep_ok(x->r, chk_bits_set(&x->seen, phys, len, &dup));
		return;
	}
	t->rec[i].len = REP_GONE;
	rep_tree_sweep(t);
	for (; len && x->r->err == CSV_OK; lblk += run, phys += run, len -= run) {
		run = run_of(x, phys, len, &seen);
		if (seen && lblk >= CSV_RETIRED_FIRST)
			continue;
		if (seen)
			add_copies(x, t, lblk, phys, run, d.flags);
		else
			add_part(x, t, lblk, phys, run, d.flags);
	}
}

/* Extents of the file as it was, from the last to the first: what takes the place of one lies behind those to come. */
static void untangle(struct cross *x, struct csv_disk_inode *d, struct rep_tree *t)
{
	size_t nodes;

	for (size_t i = t->n; i-- > 0 && x->r->err == CSV_OK;)
		split(x, t, i);
	if (!t->dirty)
		return;
	nodes = t->nnodes;
	if (!rep_tree_store(x->r, t, d->tree, CSV_INODE_TREE_SIZE)) {
		rep_lost(x->r, t->ino, "no metadata block is free: its blocks stay another file's too");
		return;
	}
	/* Where there was no space for a copy, the next round counts again. */
	d->blocks = csv_le64_of(csv_le64_get(d->blocks) - nodes + t->nnodes);
	rep_put(x->r, t->ino, d);
}

static void visit_files(struct cross *x, struct csv_disk_inode *d)
{
	struct rep *r = x->r;
	const struct chk_ient *e;
	struct chk_walk w = { 0 };

	while (r->err == CSV_OK && (e = chk_inodes_next(&r->c->chunks, &w))) {
		struct rep_tree t;

		if (e->flags & CHK_I_BAD || !S_ISREG(e->mode) || !rep_good(r, w.block, CSV_MAGIC_INODE, d))
			continue;
		rep_tree_load(r, w.block, d->tree, CSV_INODE_TREE_SIZE, false, &t);
		if (!t.broken)
			untangle(x, d, &t);
		rep_tree_free(&t);
		rep_relieve(r);
	}
}

void rep_cross(struct rep *r)
{
	struct cross x = { .r = r, .pages = aligned_alloc(CSV_BLOCK_SIZE, (size_t)PIECE * CSV_BLOCK_SIZE) };
	struct csv_disk_inode *d = rep_page(r);
	bool counts = false;
	unsigned bit;

	rep_ok(r, x.pages ? CSV_OK : CSV_NOMEM);
	/* A node or a lease: of two that refer to it, one is not its owner by its header. */
	for (size_t i = 0; i < r->nf && r->err == CSV_OK; i++) {
		if (!chk_chunks_find(&r->c->chunks, r->f[i].block, &bit))
			continue;
		counts |= r->f[i].inode == CSV_COUNTS_BLOCK;
		rep_inode(r, r->f[i].inode);
	}
	if (counts)
		rep_empty_counts(r);
	if (r->changed)
		goto out;
	if (r->err == CSV_OK && rep_ok(r, chk_bits_init(&x.seen, &r->sb)))
		see_metadata(&x);
	for (x.pass = csv_super_has_clones(&r->sb) ? SHARED_OFF_METADATA : OTHERS; x.pass <= OTHERS; x.pass++)
		visit_files(&x, d);
	chk_bits_free(&x.seen);
out:
	free(x.pages);
	free(d);
}
