/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Freeing parts of the map, from the end backwards; and which groups that takes. */
#include "fs/data/counts.h"
#include "fs/data/map_int.h"
#include "fs/meta/op.h"
#include "lib/base/try.h"

/* A scan lets a waiting transaction in after so many records.  Until then, that one keeps out all other I/O. */
#define SCAN_RECORDS 128u

/* The last extent that has blocks in [lblk, end). NOENT: none. */
static enum csv_err last_in(const struct csv_tree *t, uint64_t lblk, uint64_t end, struct ext *e)
{
	enum csv_err err = ext_floor(t, end - 1, e);

	return !err && ext_end(e) <= lblk ? CSV_NOENT : err;
}

/*
 * Takes [from, to) out of e. The record goes first: it alone can say WAIT, and then nothing has changed. A rest
 * behind `to` is a new record.
 */
static enum csv_err unmap(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_tree *t, const struct ext *e,
			  uint64_t from, uint64_t to)
{
	struct ext head = *e, tail = *e;
	enum csv_err err;

	head.len = from - e->lblk;
	tail.lblk = to;
	tail.phys += to - e->lblk;
	tail.len = ext_end(e) - to;
	if (head.len)
		err = ext_set(txn, &ctx->ags, t, &head);
	else
		err = csv_tree_remove(txn, &ctx->ags, &ctx->need, t, e->lblk);
	if (!err && tail.len)
		err = ext_set(txn, &ctx->ags, t, &tail);
	return err ? err : csv_txn_dirty(txn, t->inode);
}

static enum csv_err cut(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_tree *t, const struct ext *e,
			uint64_t from, uint64_t to)
{
	TRY(csv_op_group_of(ctx, e->phys));
	TRY(unmap(txn, ctx, t, e, from, to));
	map_account(t->inode, -(int64_t)(to - from));
	return csv_free_data(txn, e->phys + (from - e->lblk), to - from);
}

/* If the leaf would run empty in a group that does not come, one new unwritten block keeps it in use. */
enum csv_err map_discard_shared(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_tree *t, const struct ext *e,
				uint64_t from, uint64_t to)
{
	enum csv_err err = unmap(txn, ctx, t, e, from, to);

	if (err == CSV_WAIT && ctx->keep_blocks) {
		struct ext filler = { .lblk = from, .unwritten = true }, rest = *e;

		ctx->need.n = 0;
		TRY(csv_alloc_data(txn, &ctx->ags, 0, 1, &filler.phys, &filler.len));
		TRY(ext_set(txn, &ctx->ags, t, &filler));
		map_account(t->inode, 1);
		rest.lblk = to;
		rest.phys += to - e->lblk;
		rest.len = ext_end(e) - to;
		err = rest.len ? ext_set(txn, &ctx->ags, t, &rest) : CSV_OK;
	}
	return err ? err : ext_retire(txn, ctx, t, e->phys + (from - e->lblk), to - from);
}

enum punching { PUNCH, DESTROY, DESTROY_WITHOUT_SPACE };

/*
 * Gives up the last piece of [*from, to), of a shared extent.  *from becomes the start of that piece.  AGAIN: a group
 * is missing, and half of the change has been made.
 */
static enum csv_err release(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_tree *t, const struct ext *e,
			    enum punching how, uint64_t *from, uint64_t to)
{
	struct csv_count piece;
	enum csv_err err;

	TRY(csv_counts_last(ctx->fs, e->phys + (*from - e->lblk), to - *from, &piece));
	*from = to - piece.len;
	if (how == DESTROY_WITHOUT_SPACE && (piece.divides || (to < ext_end(e) && *from > e->lblk)))
		return CSV_OK;
	if (piece.refs == 1)
		return cut(txn, ctx, t, e, *from, to);
	TRY(unmap(txn, ctx, t, e, *from, to));
	map_account(t->inode, -(int64_t)piece.len);
	err = csv_counts_lower(txn, ctx, &piece, how != PUNCH);
	return err == CSV_WAIT ? CSV_AGAIN : err;
}

/*
 * Instead of cut(), where a group is missing: the end of [*from, to) stays allocated and reads as zeros. *from becomes
 * the start of that part.
 */
static enum csv_err keep(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_tree *t, const struct ext *e,
			 uint64_t *from, uint64_t to)
{
	uint64_t done;

	if (e->unwritten)
		return CSV_OK;
	if (to - *from > MAP_UNWRITTEN_MAX)
		*from = to - MAP_UNWRITTEN_MAX;
	return csv_map_unwrite(txn, ctx, t->inode, *from, to - *from, &done);
}

/* All that the next cut, of e, can need: by itself enough to get on. */
static enum csv_err ask_for(struct csv_ctx *ctx, const struct csv_tree *t, const struct ext *e)
{
	if (e->shared)
		return CSV_OK; /* Its blocks are seldom freed, and it has asked for what it needs. */
	csv_agset_add(&ctx->need, csv_fs_ag_of(ctx->fs, e->phys));
	return csv_tree_groups(t, e->lblk, e->lblk, &ctx->need);
}

static enum csv_err take_out(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_tree *t, const struct ext *e,
			     enum punching how, uint64_t *from, uint64_t to)
{
	enum csv_err err;

	if (!e->shared) {
		err = cut(txn, ctx, t, e, *from, to);
		if (err != CSV_WAIT || !ctx->keep_blocks)
			return err;
		ctx->need.n = 0;
		return keep(txn, ctx, t, e, from, to);
	}
	if (ctx->counts && !ctx->keep_blocks)
		return release(txn, ctx, t, e, how, from, to);
	err = how == PUNCH && e->lblk < CSV_RETIRED_FIRST ? map_discard_shared(txn, ctx, t, e, *from, to) : CSV_WAIT;
	ctx->need_counts = err == CSV_NOSPC || (err == CSV_WAIT && !ctx->need.n);
	return err;
}

static enum csv_err punch(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode, enum punching how,
			  uint64_t lblk, uint64_t *end)
{
	struct csv_tree t = map_tree(ctx->fs, inode);
	enum csv_err err = CSV_OK;
	unsigned n;

	for (n = 0; !err && *end > lblk && n < MAP_RUNS_MAX; n++) {
		uint64_t from, to;
		struct ext e;

		err = last_in(&t, lblk, *end, &e);
		if (err)
			break;
		from = e.lblk > lblk ? e.lblk : lblk;
		to = ext_end(&e) < *end ? ext_end(&e) : *end;
		err = take_out(txn, ctx, &t, &e, how, &from, to);
		if (!err)
			*end = from;
		if (err == CSV_WAIT && n == 0 && ask_for(ctx, &t, &e))
			err = CSV_DAMAGED;
		if (!err && e.shared && csv_txn_credits_left(txn) < MAP_PIECE_CREDITS)
			break;
	}
	if (err == CSV_NOENT) {
		*end = lblk;
		err = CSV_OK;
	}
	if (err == CSV_AGAIN)
		return CSV_WAIT;
	return err == CSV_WAIT && n > 1 ? CSV_OK : err;
}

enum csv_err csv_map_punch(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode, uint64_t lblk, uint64_t len,
			   uint64_t *left)
{
	uint64_t end = lblk + len;
	enum csv_err err = punch(txn, ctx, inode, PUNCH, lblk, &end);

	*left = end - lblk;
	return err;
}

enum csv_err csv_map_destroy(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode, bool no_space,
			     uint64_t *end)
{
	return punch(txn, ctx, inode, no_space ? DESTROY_WITHOUT_SPACE : DESTROY, 0, end);
}

enum csv_err csv_map_groups(struct csv_fs *fs, struct csv_buf *inode, uint64_t lblk, uint64_t len,
			    struct csv_agset *set)
{
	struct csv_tree t = map_tree(fs, inode);
	uint64_t pos = lblk, end = lblk + len;
	struct ext e = { .lblk = lblk };
	enum csv_err err = CSV_OK;
	uint64_t first = lblk;

	for (unsigned n = 1; !err && pos < end && set->n < CSV_AGSET_MAX; n++) {
		if (n % SCAN_RECORDS == 0) {
			csv_fs_unlock(fs);
			csv_fs_lock_shared(fs);
		}
		err = ext_at_or_after(&t, pos, &e);
		if (err || e.lblk >= end)
			break;
		if (e.lblk < first)
			first = e.lblk;
		if (!e.shared)
			csv_agset_add(set, csv_fs_ag_of(fs, e.phys));
		pos = ext_end(&e);
	}
	if (err && err != CSV_NOENT)
		return err;
	return csv_tree_groups(&t, first, end, set);
}
