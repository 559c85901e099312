/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Making references to another file's blocks, and cleaning up after them. */
#include "fs/data/share.h"

#include <sys/param.h>

#include "fs/data/map_int.h"
#include "fs/meta/op.h"
#include "fs/meta/xattr.h"
#include "lib/base/bug.h"
#include "lib/base/try.h"

#define PIECES_MAX 128u /* of one transaction, during which no guest's I/O starts */

/* Each caller is one of many steps. */
static enum csv_err begin_counted(struct csv_ctx *ctx, struct csv_txn **txn)
{
	csv_op_give_way(ctx);
	if (ctx->counts && !ctx->keep_blocks)
		return csv_op_begin(ctx, txn);
	ctx->need_counts = true;
	return CSV_WAIT;
}

/* Sets or clears the flag of [lblk, lblk+len), which lies in the written extent e. */
static enum csv_err flag(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_tree *t, const struct ext *e,
			 uint64_t lblk, uint64_t len, bool shared)
{
	struct ext part = { .lblk = lblk, .len = len, .phys = e->phys + (lblk - e->lblk), .shared = shared };

	TRY(ext_replace(txn, &ctx->ags, t, e, &part));
	TRY(ext_join(txn, &ctx->ags, t, lblk));
	return ext_join(txn, &ctx->ags, t, lblk + len);
}

/* ---- sharing ---- */

/* The target has a hole at s->to_block.  *len becomes the length of the piece that has been shared. */
static enum csv_err add_reference(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_share *s,
				  struct csv_buf *from, struct csv_buf *to, uint64_t *len)
{
	struct csv_tree source = map_tree(ctx->fs, from), target = map_tree(ctx->fs, to);
	struct ext e, copy, before;
	struct csv_count piece;
	enum csv_err err;

	TRY(map_extent(ctx->fs, from, s->from_block, &e));
	TRY(csv_counts_first(ctx->fs, e.phys + (s->from_block - e.lblk), *len, &piece));
	if (!e.shared && piece.refs != 1)
		return CSV_DAMAGED;
	*len = piece.len;
	if (!e.shared)
		TRY(flag(txn, ctx, &source, &e, s->from_block, piece.len, true));
	TRY(csv_counts_raise(txn, ctx, &piece));
	map_account(to, (int64_t)piece.len);
	copy = (struct ext){ .lblk = s->to_block, .len = piece.len, .phys = piece.phys, .shared = true };
	err = ext_floor(&target, copy.lblk, &before);
	if (err && err != CSV_NOENT)
		return err;
	if (!err && ext_adjoins(ctx->fs, &before, &copy)) {
		before.len += copy.len;
		copy = before;
	}
	TRY(ext_set(txn, &ctx->ags, &target, &copy));
	return ext_join(txn, &ctx->ags, &target, ext_end(&copy));
}

/*
 * The old blocks of a piece go in the transaction that brings the new ones, so a crash shows no zeros.  *len becomes
 * the length of the piece.
 */
static enum csv_err share_piece(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_share *s,
				struct csv_buf *from, struct csv_buf *to, uint64_t *len)
{
	struct csv_map source, target;
	struct csv_count piece;
	uint64_t left;

	TRY(csv_map_lookup(ctx->fs, from, s->from_block, s->blocks, &source));
	TRY(csv_map_lookup(ctx->fs, to, s->to_block, source.len, &target));
	*len = target.len;
	if (target.kind == CSV_MAP_HOLE)
		return csv_map_has_data(source.kind) ? add_reference(txn, ctx, s, from, to, len) : CSV_OK;
	if (source.kind == CSV_MAP_SHARED && source.phys == target.phys)
		return CSV_OK;
	if (source.kind == CSV_MAP_SHARED) {
		TRY(csv_counts_first(ctx->fs, source.phys, *len, &piece));
		*len = piece.len;
	}
	if (target.kind == CSV_MAP_SHARED) {
		TRY(csv_counts_first(ctx->fs, target.phys, *len, &piece));
		*len = piece.len;
	}
	TRY(csv_map_punch(txn, ctx, to, s->to_block, *len, &left));
	CSV_ASSERT(!left);
	/* If both pieces lay in one record of the counts, the punch may have divided the source's. */
	for (struct csv_share rest = *s; csv_map_has_data(source.kind) && rest.to_block < s->to_block + *len;) {
		uint64_t some = s->to_block + *len - rest.to_block;

		TRY(add_reference(txn, ctx, &rest, from, to, &some));
		rest.from_block += some;
		rest.to_block += some;
	}
	return CSV_OK;
}

static enum csv_err share_some(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_share *s, struct csv_buf *from,
			       struct csv_buf *to)
{
	struct csv_disk_inode *di = csv_inode_of(to);
	uint64_t len, size;

	TRY(csv_txn_dirty(txn, to));
	for (unsigned n = 0; s->blocks && n < PIECES_MAX && csv_txn_credits_left(txn) >= MAP_PIECE_CREDITS; n++) {
		TRY(share_piece(txn, ctx, s, from, to, &len));
		s->from_block += len;
		s->to_block += len;
		s->blocks -= len;
	}
	size = MIN(s->size, s->to_block << CSV_BLOCK_SHIFT);
	if (csv_le64_get(di->size) < size)
		di->size = csv_le64_of(size);
	csv_inode_touch(ctx->fs, to, CSV_TOUCH_M | CSV_TOUCH_C);
	/* S1: the source's writes may still be in the target's cache, and another node may read the clone. */
	if (!CSV_BUG(S1_SHARE_NOT_ORDERED))
		csv_txn_ordered(txn);
	return CSV_OK;
}

enum csv_err csv_share_step(struct csv_ctx *ctx, struct csv_share *s)
{
	struct csv_buf *from, *to = NULL;
	struct csv_share next = *s;
	struct csv_txn *txn;
	enum csv_err err;

	TRY(begin_counted(ctx, &txn));
	err = csv_inode_get(ctx->fs, s->from, &from);
	if (!err)
		err = csv_inode_get(ctx->fs, s->to, &to);
	if (!err)
		err = share_some(txn, ctx, &next, from, to);
	csv_buf_put(ctx->fs, from);
	csv_buf_put(ctx->fs, to);
	TRY(csv_op_end(ctx, txn, err, 1, &next.tid));
	*s = next;
	return CSV_OK;
}

/* ---- cleaning up ---- */

enum csv_err csv_share_reap(struct csv_ctx *ctx, struct csv_iref ref, bool *more)
{
	struct csv_buf *inode;
	struct csv_txn *txn;
	uint64_t left = 0;
	enum csv_err err;

	TRY(begin_counted(ctx, &txn));
	err = csv_inode_get(ctx->fs, ref, &inode);
	if (!err)
		err = csv_map_punch(txn, ctx, inode, CSV_RETIRED_FIRST, CSV_RETIRED_END - CSV_RETIRED_FIRST, &left);
	csv_buf_put(ctx->fs, inode);
	*more = left > 0;
	return csv_op_end(ctx, txn, err, 1, NULL);
}

static enum csv_err own_some(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode, uint64_t *lblk)
{
	struct csv_tree t = map_tree(ctx->fs, inode);

	for (unsigned n = 0; n < PIECES_MAX && csv_txn_credits_left(txn) >= MAP_PIECE_CREDITS; n++) {
		struct csv_count piece;
		struct ext e;
		enum csv_err err = ext_at_or_after(&t, *lblk, &e);

		if (err == CSV_NOENT || (!err && e.lblk >= CSV_MAP_BLOCKS_MAX)) {
			*lblk = CSV_MAP_BLOCKS_MAX;
			break;
		}
		TRY(err);
		*lblk = MAX(*lblk, e.lblk);
		piece = (struct csv_count){ .len = ext_end(&e) - *lblk };
		if (e.shared)
			TRY(csv_counts_first(ctx->fs, e.phys + (*lblk - e.lblk), piece.len, &piece));
		if (piece.refs == 1)
			TRY(flag(txn, ctx, &t, &e, *lblk, piece.len, false));
		*lblk += piece.len;
	}
	return CSV_OK;
}

enum csv_err csv_share_own(struct csv_ctx *ctx, struct csv_iref ref, uint64_t *lblk)
{
	struct csv_fs *fs = ctx->fs;
	struct csv_buf *inode;
	struct csv_txn *txn;
	uint64_t next = *lblk, tid;
	enum csv_err err;

	/* S3: a power failure must not bring back another reference to a block that has been overwritten. */
	for (;;) {
		TRY(begin_counted(ctx, &txn));
		tid = fs->lowered_tid;
		if (!tid || csv_journal_is_durable(fs, tid) || CSV_BUG(S3_OWNED_EARLY))
			break;
		csv_txn_abort(txn);
		TRY(csv_journal_commit(fs, tid));
	}
	err = csv_inode_get(fs, ref, &inode);
	if (!err)
		err = own_some(txn, ctx, inode, &next);
	csv_buf_put(fs, inode);
	TRY(csv_op_end(ctx, txn, err, 1, NULL));
	*lblk = next;
	return CSV_OK;
}

/* ---- reading ---- */

/* *go_on: fn has taken all that it was given. */
static enum csv_err list_some(struct csv_fs *fs, struct csv_buf *inode, bool counted, uint64_t *lblk, csv_share_fn fn,
			      void *arg, bool *go_on)
{
	for (unsigned n = 0; n < PIECES_MAX && *go_on && *lblk != UINT64_MAX; n++) {
		struct csv_count piece = { .refs = counted };
		struct csv_map m;

		TRY(csv_map_lookup(fs, inode, *lblk, UINT64_MAX - *lblk, &m));
		if (counted && m.kind == CSV_MAP_SHARED) {
			TRY(csv_counts_first(fs, m.phys, m.len, &piece));
			m.len = piece.len;
		}
		*go_on = m.kind == CSV_MAP_HOLE || fn(arg, &m, piece.refs);
		*lblk += *go_on ? m.len : 0;
	}
	return CSV_OK;
}

enum csv_err csv_share_list(struct csv_fs *fs, struct csv_iref ref, bool counted, uint64_t *lblk, csv_share_fn fn,
			    void *arg)
{
	enum csv_err err = CSV_OK;

	for (bool go_on = true; !err && go_on && *lblk != UINT64_MAX;) {
		struct csv_buf *inode;

		csv_fs_lock_shared(fs);
		err = csv_inode_get(fs, ref, &inode);
		if (!err)
			err = S_ISREG(csv_le32_get(csv_inode_of(inode)->mode))
				  ? list_some(fs, inode, counted, lblk, fn, arg, &go_on)
				  : CSV_INVAL;
		csv_buf_put(fs, inode);
		csv_fs_unlock(fs);
	}
	return err;
}

static bool note_any(void *found, const struct csv_map *extent, uint32_t refs)
{
	*(bool *)found = true;
	return false;
}

bool csv_share_has_retired(struct csv_fs *fs, struct csv_iref ref)
{
	uint64_t lblk = CSV_RETIRED_FIRST;
	bool found = false;

	return csv_super_has_clones(&fs->sb) && !csv_share_list(fs, ref, false, &lblk, note_any, &found) && found;
}

struct kinds {
	uint64_t next, end; /* blocks */
	unsigned seen, enough;
};

static bool note_kind(void *arg, const struct csv_map *extent, uint32_t refs)
{
	struct kinds *k = arg;

	if (extent->lblk >= k->end)
		return false;
	k->seen |= 1u << extent->kind | (extent->lblk > k->next ? 1u << CSV_MAP_HOLE : 0);
	k->next = extent->lblk + extent->len;
	return !(k->seen & k->enough);
}

enum csv_err csv_share_has_shared(struct csv_fs *fs, struct csv_iref ref, bool *has)
{
	struct kinds k = { .end = CSV_MAP_BLOCKS_MAX, .enough = 1u << CSV_MAP_SHARED };
	uint64_t lblk = 0;

	if (csv_super_has_clones(&fs->sb))
		TRY(csv_share_list(fs, ref, false, &lblk, note_kind, &k));
	*has = k.seen & k.enough;
	return CSV_OK;
}

enum csv_err csv_share_space(struct csv_ctx *ctx, const struct csv_attr *attr, enum csv_space *space)
{
	struct kinds k = { .end = blk_ceil(attr->size), .enough = 1u << CSV_MAP_HOLE | 1u << CSV_MAP_SHARED };
	uint64_t lblk = 0;
	size_t len;
	enum csv_err err;

	*space = CSV_SPACE_THIN;
	if (attr->space == CSV_SPACE_THIN)
		return CSV_OK;
	err = csv_xattr_get(ctx, attr->ref, CSV_XATTR_THIN, NULL, 0, &len);
	if (err != CSV_NODATA)
		return err;
	if (attr->space != CSV_SPACE_UNKNOWN) {
		*space = CSV_SPACE_RESERVED;
		return CSV_OK;
	}
	TRY(csv_share_list(ctx->fs, attr->ref, false, &lblk, note_kind, &k));
	if (!(k.seen & k.enough) && k.next >= k.end && k.seen & 1u << CSV_MAP_UNWRITTEN)
		*space = CSV_SPACE_UNKNOWN;
	return CSV_OK;
}
