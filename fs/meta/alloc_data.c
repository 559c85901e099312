/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Where data goes: on from the goal if there is room, large wishes to rows of
 * whole stretches (their bitmaps stay untouched), small ones to stretches that
 * are broken into already.  The same state gives the same answer.
 */
#include "fs/meta/alloc_priv.h"

/* A run at the goal this long is taken, whatever else there is: 8 MiB. */
#define GOAL_ENOUGH 2048u
/* Less room is not made, because metadata chunks and the runs of thin images need long pieces. */
#define GROW_ROOM_MIN 256u

/* Free blocks from `off` on without a break, up to `want`, whole stretches and the rest of the first one. */
static enum csv_err run_at(struct csv_group *g, uint64_t off, uint64_t want, struct csv_run *run)
{
	uint32_t i = (uint32_t)(off / CSV_BITS_PER_BLOCK), end, bit = (uint32_t)(off % CSV_BITS_PER_BLOCK);
	uint8_t bits[CSV_BITMAP_BYTES];
	enum csv_err err;

	*run = (struct csv_run){ off, 0 };
	if (off < csv_ag_own(g->len) || off >= g->len || csv_group_free(g, i) == 0)
		return CSV_OK;
	err = csv_group_view(g, i, bits);
	if (err != CSV_OK)
		return err;
	end = (uint32_t)(csv_stretch_end(g, i) - (uint64_t)i * CSV_BITS_PER_BLOCK);
	run->len = csv_bits_next(bits, bit, end, true) - bit;
	while (off + run->len == csv_stretch_end(g, i) && run->len < want && ++i < g->bitmaps &&
	       csv_group_is_whole(g, i))
		run->len += csv_stretch_end(g, i) - csv_stretch_start(g, i);
	if (run->len > want)
		run->len = want;
	return CSV_OK;
}

/* The first row of whole stretches that holds `want` blocks, else the longest. */
static void run_whole(struct csv_group *g, uint64_t want, struct csv_run *best)
{
	struct csv_run run = { 0, 0 };

	*best = run;
	for (uint32_t i = 0; i < g->bitmaps && best->len < want; i++) {
		if (!csv_group_is_whole(g, i)) {
			run.len = 0;
			continue;
		}
		if (run.len == 0)
			run.off = csv_stretch_start(g, i);
		run.len += csv_stretch_end(g, i) - csv_stretch_start(g, i);
		if (run.len > best->len)
			*best = run;
	}
	if (best->len > want)
		best->len = want;
}

/* The best run of one group. goal: offset in the group, or 0. */
static enum csv_err group_find(struct csv_group *g, uint64_t goal, uint64_t want, struct csv_run *run)
{
	struct csv_run at_goal = { 0, 0 };
	enum csv_err err;

	*run = at_goal;
	if (csv_le64_get(g->d->free_total) == 0)
		return CSV_OK;
	if (goal) {
		err = run_at(g, goal, want, &at_goal);
		if (err != CSV_OK)
			return err;
		*run = at_goal;
		if (run->len >= want || run->len >= GOAL_ENOUGH)
			return CSV_OK;
	}
	if (want >= CSV_BITS_PER_BLOCK) {
		run_whole(g, want, run);
		if (run->len >= CSV_BITS_PER_BLOCK / 2)
			return CSV_OK;
	}
	return csv_group_search(g, goal, want, run);
}

/* Looks through the groups of the set, the goal's first; the first good answer, else the longest. *g is got. */
static enum csv_err set_find(struct csv_fs *fs, const struct csv_agset *ags, uint64_t goal, uint64_t want,
			     struct csv_group *best_g, struct csv_run *best)
{
	uint32_t goal_ag = goal && csv_geo_in_group(&fs->sb, goal, 1) ? csv_fs_ag_of(fs, goal) : UINT32_MAX;
	uint64_t good = want < CSV_BITS_PER_BLOCK ? want : CSV_BITS_PER_BLOCK;
	struct csv_group g;
	struct csv_run run;
	enum csv_err err;

	*best = (struct csv_run){ 0, 0 };
	best_g->buf = NULL;
	for (unsigned k = 0; k <= ags->n && best->len < good; k++) {
		uint32_t ag = k == 0 ? goal_ag : ags->ag[k - 1];

		if (k == 0 ? !csv_agset_has(ags, goal_ag) : ag == goal_ag)
			continue;
		err = csv_group_get_sound(fs, ag, CSV_AG_BITMAPS, &g);
		if (err == CSV_OK) {
			err = group_find(&g, ag == goal_ag ? goal - g.first : 0, want, &run);
			err = csv_alloc_skip(fs, ag, CSV_AG_BITMAPS, err);
		}
		if (err == CSV_OK && run.len > best->len) {
			csv_group_put(best_g);
			*best_g = g;
			*best = run;
		} else {
			csv_group_put(&g);
		}
		if (err == CSV_NOSPC)
			continue;
		if (err != CSV_OK)
			goto fail;
		/* A run that goes on at the goal is worth more than a longer one elsewhere. */
		if (ag == goal_ag && best->len && best->off == goal - g.first)
			return CSV_OK;
	}
	return best->len ? CSV_OK : CSV_NOSPC;
fail:
	csv_group_put(best_g);
	return err;
}

/* Moves the run into the middle of a free piece of its group: one with the full room, or else the longest. */
static enum csv_err make_room(struct csv_group *g, struct csv_run *run)
{
	struct csv_run piece;
	enum csv_err err = csv_group_search(g, run->off, run->len + 2ull * CSV_GROW_ROOM, &piece);

	if (err == CSV_OK && piece.len >= run->len + 2ull * GROW_ROOM_MIN)
		run->off = piece.off + (piece.len - run->len) / 2;
	return csv_alloc_skip(g->fs, g->ag, CSV_AG_BITMAPS, err);
}

/* Chooses the run. On success *g is got. */
static enum csv_err place(struct csv_fs *fs, const struct csv_agset *ags, uint64_t goal, uint64_t want, bool growing,
			  struct csv_group *g, struct csv_run *run)
{
	enum csv_err err;

	do {
		err = set_find(fs, ags, goal, want, g, run);
		if (err != CSV_OK || !growing || g->first + run->off == goal || run->len >= CSV_GROW_ROOM)
			return err;
		err = make_room(g, run);
		if (err != CSV_OK)
			csv_group_put(g);
	} while (err == CSV_NOSPC); /* that group is damaged, and set_find() now skips it */
	return err;
}

static enum csv_err alloc_data(struct csv_txn *txn, const struct csv_agset *ags, uint64_t goal, uint64_t want,
			       bool growing, uint64_t *start, uint64_t *len)
{
	struct csv_fs *fs = csv_txn_fs(txn);
	struct csv_group g;
	struct csv_run run;
	enum csv_err err;

	*start = *len = 0;
	if (want == 0)
		return CSV_INVAL;
	err = place(fs, ags, goal, want, growing, &g, &run);
	if (err != CSV_OK)
		return err;
	csv_fs_assert_lock(fs, csv_ag_res(g.ag), CSV_EX);
	err = csv_group_take(txn, &g, run.off, run.len);
	csv_alloc_skip(fs, g.ag, CSV_AG_BITMAPS, err); /* only for later operations: this one may have changed blocks */
	if (err == CSV_OK) {
		*start = g.first + run.off;
		*len = run.len;
	}
	csv_group_put(&g);
	return err;
}

enum csv_err csv_alloc_data(struct csv_txn *txn, const struct csv_agset *ags, uint64_t goal, uint64_t want,
			    uint64_t *start, uint64_t *len)
{
	return alloc_data(txn, ags, goal, want, false, start, len);
}

enum csv_err csv_alloc_growing(struct csv_txn *txn, const struct csv_agset *ags, uint64_t goal, uint64_t want,
			       uint64_t *start, uint64_t *len)
{
	return alloc_data(txn, ags, goal, want, true, start, len);
}

enum csv_err csv_alloc_claim(struct csv_fs *fs, const struct csv_agset *ags, uint64_t goal, uint64_t want,
			     struct csv_claim_run *claim)
{
	uint64_t id = csv_freed_id(fs->alloc);
	struct csv_group g;
	struct csv_run run;
	enum csv_err err;

	csv_fs_lock_excl(fs);
	err = place(fs, ags, goal, want, false, &g, &run);
	if (err == CSV_OK) {
		csv_fs_assert_lock(fs, csv_ag_res(g.ag), CSV_EX);
		err = csv_freed_hold(fs, g.ag, id, &run);
		if (err == CSV_OK)
			*claim = (struct csv_claim_run){ id, g.first + run.off, run.len };
		csv_group_put(&g);
	}
	csv_fs_unlock(fs);
	return err;
}

enum csv_err csv_alloc_take_claimed(struct csv_txn *txn, uint64_t start, uint64_t len)
{
	struct csv_fs *fs = csv_txn_fs(txn);
	struct csv_group g;
	enum csv_err err = csv_group_get(fs, csv_fs_ag_of(fs, start), &g);

	if (err != CSV_OK)
		return err;
	err = csv_group_take(txn, &g, start - g.first, len);
	csv_group_put(&g);
	return err;
}

void csv_alloc_drop_claim(struct csv_fs *fs, struct csv_claim_run *claim)
{
	uint32_t ag;

	if (!claim->id)
		return;
	ag = csv_fs_ag_of(fs, claim->start);
	csv_freed_forget(fs->alloc, claim->id, &ag, 1);
	claim->id = 0;
}

enum csv_err csv_alloc_has_piece(struct csv_fs *fs, uint32_t ag, uint64_t len, bool *has)
{
	struct csv_group g;
	struct csv_run run;
	enum csv_err err = csv_group_get(fs, ag, &g);

	if (err != CSV_OK)
		return err;
	err = csv_group_search(&g, 0, len, &run);
	*has = run.len >= len;
	csv_group_put(&g);
	return csv_alloc_skip(fs, ag, CSV_AG_BITMAPS, err);
}

/* True if the run touches a metadata chunk or a journal of the group. */
static bool hits_metadata(const struct csv_group *g, uint64_t off, uint64_t len)
{
	uint32_t n = csv_le32_get(g->d->mchunks);

	for (uint32_t i = 0; i < n; i++) {
		uint64_t start = csv_le32_get(g->d->mchunk[i].start);

		if (off < start + g->fs->sb.mchunk_blocks && start < off + len)
			return true;
	}
	for (uint32_t i = 0; i < CSV_AG_JOURNALS_MAX; i++) {
		uint64_t start = csv_le32_get(g->d->journal[i].start);

		if (start && off < start + g->fs->sb.journal_blocks && start < off + len)
			return true;
	}
	return false;
}

enum csv_err csv_free_data(struct csv_txn *txn, uint64_t start, uint64_t len)
{
	struct csv_fs *fs = csv_txn_fs(txn);
	struct csv_group g;
	enum csv_err err;
	uint64_t off;

	if (!csv_geo_in_group(&fs->sb, start, len))
		return CSV_DAMAGED;
	err = csv_group_get(fs, csv_fs_ag_of(fs, start), &g);
	if (err != CSV_OK)
		return err;
	off = start - g.first;
	if (hits_metadata(&g, off, len))
		err = CSV_DAMAGED;
	else
		err = csv_group_give(txn, &g, off, len);
	if (err == CSV_OK)
		err = csv_freed_add(txn, g.ag, off, len);
	csv_group_put(&g);
	return err;
}
