/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The records of the count inode. */
#include "fs/data/counts.h"

#include <string.h>
#include <sys/param.h>

#include "fs/disk/geometry.h"
#include "lib/base/try.h"

static enum csv_err open_counts(struct csv_fs *fs, struct csv_tree *t)
{
	*t = (struct csv_tree){ .fs = fs };
	csv_fs_assert_lock(fs, CSV_COUNTS_RES, CSV_PR);
	if (!csv_super_has_clones(&fs->sb))
		return CSV_NOTSUP;
	return csv_buf_get(fs, CSV_COUNTS_BLOCK, CSV_MAGIC_INODE, CSV_COUNTS_BLOCK, CSV_COUNTS_RES, &t->inode);
}

static uint64_t end_of(const struct csv_count *c)
{
	return c->phys + c->len;
}

/* The record at or before `phys`, or with `after` at or after it.  Its length is 0 if there is none. */
static enum csv_err find(const struct csv_tree *t, uint64_t phys, bool after, struct csv_count *c)
{
	struct csv_tree_rec rec;
	struct csv_disk_count d;
	enum csv_err err = after ? csv_tree_ceil(t, phys, &rec) : csv_tree_floor(t, phys, &rec);

	*c = (struct csv_count){ .phys = after ? UINT64_MAX : 0 };
	if (err)
		return err == CSV_NOENT ? CSV_OK : err;
	if (rec.len != sizeof(d))
		return CSV_DAMAGED;
	memcpy(&d, rec.value, sizeof(d));
	*c = (struct csv_count){ rec.key, csv_le32_get(d.len), csv_le32_get(d.refs) };
	return c->refs >= 2 && csv_geo_in_group(&t->fs->sb, c->phys, c->len) ? CSV_OK : CSV_DAMAGED;
}

/* The piece of [first, end) that holds the block `at`. */
static enum csv_err piece_at(const struct csv_tree *t, uint64_t first, uint64_t end, uint64_t at,
			     struct csv_count *piece)
{
	struct csv_count before, behind;

	TRY(find(t, at, false, &before));
	if (at < end_of(&before)) {
		bool head = before.phys < first, tail = end < end_of(&before);

		first = MAX(first, before.phys);
		*piece = (struct csv_count){ first, MIN(end, end_of(&before)) - first, before.refs,
					     before.refs > 2 ? head || tail : head && tail };
		return CSV_OK;
	}
	TRY(find(t, at, true, &behind));
	first = MAX(first, end_of(&before));
	*piece = (struct csv_count){ first, MIN(end, behind.phys) - first, 1 };
	return CSV_OK;
}

static enum csv_err look_up(struct csv_fs *fs, uint64_t phys, uint64_t len, uint64_t at, struct csv_count *piece)
{
	struct csv_tree t;
	enum csv_err err;

	TRY(open_counts(fs, &t));
	err = piece_at(&t, phys, phys + len, at, piece);
	csv_buf_put(fs, t.inode);
	return err;
}

enum csv_err csv_counts_first(struct csv_fs *fs, uint64_t phys, uint64_t len, struct csv_count *piece)
{
	return look_up(fs, phys, len, phys, piece);
}

enum csv_err csv_counts_last(struct csv_fs *fs, uint64_t phys, uint64_t len, struct csv_count *piece)
{
	return look_up(fs, phys, len, phys + len - 1, piece);
}

enum csv_err csv_counts_deletions(struct csv_fs *fs, uint64_t *number)
{
	struct csv_tree t;

	TRY(open_counts(fs, &t));
	*number = csv_le64_get(csv_inode_of(t.inode)->dir_seq);
	csv_buf_put(fs, t.inode);
	return CSV_OK;
}

static enum csv_err store(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_tree *t, uint64_t first,
			  uint64_t end, uint32_t refs)
{
	struct csv_disk_count d = { csv_le32_of((uint32_t)(end - first)), csv_le32_of(refs) };

	return first < end ? csv_tree_set(txn, &ctx->ags, t, first, &d, sizeof(d)) : CSV_OK;
}

/* The old record goes first, so that its rest finds room in the same leaf. */
static enum csv_err replace(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_tree *t,
			    const struct csv_count *piece, uint32_t refs)
{
	struct csv_count old = *piece;

	if (piece->refs > 1)
		TRY(find(t, piece->phys, false, &old));
	CSV_ASSERT(old.refs == piece->refs && old.phys <= piece->phys && end_of(piece) <= end_of(&old));
	TRY(store(txn, ctx, t, old.phys, piece->phys, old.refs));
	if (refs > 1)
		TRY(store(txn, ctx, t, piece->phys, end_of(piece), refs));
	else if (old.phys == piece->phys)
		TRY(csv_tree_remove(txn, &ctx->ags, &ctx->need, t, old.phys));
	return store(txn, ctx, t, end_of(piece), end_of(&old), old.refs);
}

static enum csv_err change(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_count *piece, uint32_t refs,
			   bool deletion)
{
	struct csv_tree t;
	enum csv_err err;

	TRY(open_counts(ctx->fs, &t));
	err = replace(txn, ctx, &t, piece, refs);
	if (!err && deletion && refs == 1)
		csv_inode_of(t.inode)->dir_seq = csv_le64_of(csv_le64_get(csv_inode_of(t.inode)->dir_seq) + 1);
	csv_buf_put(ctx->fs, t.inode);
	return err;
}

enum csv_err csv_counts_raise(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_count *piece)
{
	CSV_ASSERT(ctx->counts);
	return piece->refs == UINT32_MAX ? CSV_MLINK : change(txn, ctx, piece, piece->refs + 1, false);
}

enum csv_err csv_counts_lower(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_count *piece, bool deletion)
{
	CSV_ASSERT(ctx->counts && piece->refs > 1);
	ctx->fs->lowered_tid = csv_journal_last_tid(ctx->fs);
	return change(txn, ctx, piece, piece->refs - 1, deletion);
}
