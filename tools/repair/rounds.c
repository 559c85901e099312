/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Rounds of check and repair on the overlay.  In each, the findings of the lowest layer that has any are mended: what
 * is found above may only follow from them.  A layer that no round gets further with is left, and told by the last
 * check.
 */
#include <stdlib.h>

#include "fs/disk/geometry.h"
#include "tools/repair/repair_int.h"

#define ROUNDS_MAX 64u
#define LAYER_ROUNDS_MAX 16u	/* of one layer */
#define FINDINGS_MAX (1u << 18) /* of one round; what is left out is found again by the next */

enum layer { LAYER_CHUNK, LAYER_OBJECT, LAYER_SPACE, LAYER_CROSS, LAYER_COUNTS, LAYER_NAME, LAYER_LINK, LAYERS };

/* A finding about a block: by what the block is. */
static enum layer layer_of_block(struct rep *r, const struct rep_finding *f)
{
	struct chk_chunk *k;
	uint64_t off;
	unsigned bit = 0;

	if (f->inode || !csv_geo_in_group(&r->sb, f->block, 1))
		return LAYER_OBJECT;
	off = f->block - rep_ag_first_of(r, f->block);
	if (off == 0)
		return LAYER_CHUNK;
	if (off < csv_ag_own(csv_ag_len(&r->sb, chk_ag_of(&r->sb, f->block))))
		return LAYER_SPACE;
	k = chk_chunks_find(&r->c->chunks, f->block, &bit);
	if (!k || bit == 0)
		return LAYER_CHUNK;
	return (k->used >> bit) & 1 ? LAYER_OBJECT : LAYER_SPACE;
}

/* A shared block that has another owner too is the fault of a file. */
static bool is_about_counts(const struct rep_finding *f)
{
	return f->inode == CSV_COUNTS_BLOCK && f->id != CSV_CHECK_CROSSLINK;
}

static enum layer layer_of(struct rep *r, const struct rep_finding *f)
{
	if (is_about_counts(f))
		return LAYER_COUNTS;
	switch ((int)f->id) {
	case CSV_CHECK_BLOCK_IO:
	case CSV_CHECK_BLOCK_CHECKSUM:
	case CSV_CHECK_BLOCK_IDENTITY:
	case CSV_CHECK_BLOCK_OWNER:
	case CSV_CHECK_BLOCK_DAMAGED:
		return layer_of_block(r, f);
	case CSV_CHECK_META_OUTSIDE:
	case CSV_CHECK_META_NOT_FREE:
	case CSV_CHECK_AG_JOURNAL:
		return LAYER_CHUNK;
	case CSV_CHECK_CROSSLINK:
		return f->inode == 0 ? LAYER_CHUNK : LAYER_CROSS;
	case CSV_CHECK_AG_FREE:
	case CSV_CHECK_AG_CHUNK_FREE:
	case CSV_CHECK_BITMAP_TAIL:
	case CSV_CHECK_LOST:
	case CSV_CHECK_WRONGLY_FREE:
	case CSV_CHECK_META_LOST:
	case CSV_CHECK_META_FREE:
		return LAYER_SPACE;
	case CSV_CHECK_DIRENT_BAD:
	case CSV_CHECK_DIRENT_NO_INODE:
	case CSV_CHECK_DIRENT_GEN:
	case CSV_CHECK_DIRENT_TYPE:
	case CSV_CHECK_DIRENT_HASH:
	case CSV_CHECK_DIRENT_TWICE:
	case CSV_CHECK_DIR_TWICE:
		return LAYER_NAME;
	case CSV_CHECK_INODE_NLINK:
	case CSV_CHECK_INODE_PARENT:
	case CSV_CHECK_INODE_UNREACHABLE:
		return LAYER_LINK;
	default:
		return LAYER_OBJECT;
	}
}

static void mend(struct rep *r, enum layer layer)
{
	static void (*const fn[LAYERS])(struct rep *) = {
		[LAYER_CHUNK] = rep_chunks,  [LAYER_OBJECT] = rep_objects, [LAYER_SPACE] = rep_space,
		[LAYER_CROSS] = rep_cross,   [LAYER_NAME] = rep_names,	   [LAYER_LINK] = rep_links,
		[LAYER_COUNTS] = rep_counts,
	};

	fn[layer](r);
}

struct rounds {
	struct rep *r;
	unsigned tried[LAYERS];
	bool stuck[LAYERS];
	bool done;	  /* nothing is left that could be mended */
	unsigned most;	  /* findings that are kept */
	enum layer above; /* findings from this layer on are not kept in this round: there are too many */
};

/* The lowest layer that a finding may be of: which blocks are what is not known before the check's end. */
static enum layer lowest_of(struct rep *r, const struct rep_finding *f)
{
	switch ((int)f->id) {
	case CSV_CHECK_BLOCK_IO:
	case CSV_CHECK_BLOCK_CHECKSUM:
	case CSV_CHECK_BLOCK_IDENTITY:
	case CSV_CHECK_BLOCK_OWNER:
	case CSV_CHECK_BLOCK_DAMAGED:
		return LAYER_CHUNK;
	default:
		return layer_of(r, f);
	}
}

/* Makes room by leaving out the highest layer there is: it is the last one's turn. False: there is only one. */
static bool drop_highest(struct rounds *s)
{
	struct rep *r = s->r;
	enum layer highest = LAYER_CHUNK;
	size_t n = 0;

	for (size_t i = 0; i < r->nf; i++)
		if (lowest_of(r, &r->f[i]) > highest)
			highest = lowest_of(r, &r->f[i]);
	for (size_t i = 0; i < r->nf; i++)
		if (lowest_of(r, &r->f[i]) < highest)
			r->f[n++] = r->f[i];
	s->above = highest;
	if (n)
		r->nf = n;
	return n > 0;
}

/* Keeps the findings of one layer alone. */
static void keep_layer(struct rep *r, enum layer layer)
{
	size_t n = 0;

	for (size_t i = 0; i < r->nf; i++)
		if (layer_of(r, &r->f[i]) == layer)
			r->f[n++] = r->f[i];
	r->nf = n;
}

static void on_end(void *arg, struct chk *c)
{
	struct rounds *s = arg;
	struct rep *r = s->r;
	enum layer layer = LAYERS;

	r->c = c;
	r->changed = false;
	r->unshared = !c->sum->findings && !c->nedges;
	for (size_t i = 0; i < r->nf; i++) {
		enum layer l = layer_of(r, &r->f[i]);

		if (l < layer && !s->stuck[l])
			layer = l;
	}
	s->done = layer == LAYERS;
	if (!s->done) {
		keep_layer(r, layer);
		mend(r, layer);
		if (!r->changed || (s->above == LAYERS && ++s->tried[layer] == LAYER_ROUNDS_MAX))
			s->stuck[layer] = true;
	}
	free(r->owned);
	r->owned = NULL;
	r->nowned = 0;
	r->owned_ready = false;
	r->fresh = 0;
	r->c = NULL;
}

static void on_finding(void *arg, const struct csv_finding *f)
{
	struct rep_finding found = { f->id, f->block, f->inode };
	struct rounds *s = arg;
	struct rep *r = s->r;
	enum layer l = lowest_of(r, &found);

	if (f->note || l >= s->above || (l > LAYER_CHUNK && s->stuck[l]))
		return;
	/* One that is lower than all takes the place of any. */
	if (r->nf == s->most && !drop_highest(s) && l < s->above)
		r->nf--;
	if (l >= s->above)
		return;
	if (rep_grow(r, r->f, r->nf, r->room))
		r->f[r->nf++] = found;
}

enum csv_err rep_rounds(struct rep *r)
{
	struct rounds s = { .r = r, .most = r->opts->findings_max ? r->opts->findings_max : FINDINGS_MAX };
	const struct csv_check_opts opts = { .no_journals = true, .end = on_end, .end_arg = &s };
	struct csv_check_summary sum;
	enum csv_err err = CSV_OK;

	while (err == CSV_OK && !s.done && r->result->rounds++ < ROUNDS_MAX) {
		r->nf = 0;
		s.above = LAYERS;
		err = csv_check_run(r->over, r->env, &opts, on_finding, &s, &sum, r->why);
		if (err == CSV_OK)
			err = r->err;
	}
	free(r->f);
	free(r->salvaged);
	r->f = NULL;
	return err == CSV_OK ? err : csv_fail(r->why, err, "run it again", "the repair: %s", csv_err_text(err));
}
