/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Writes to shared blocks (S1).  The write is widened to whole units, and goes to blocks that are claimed in memory.
 * One transaction, ordered behind the data, then takes these blocks and retires the old ones.  A crash leaves the old
 * data or the new.  No count changes, so the write needs only its inode and a group of this node's choice.
 */
#include <sys/param.h>

#include "fs/data/data_int.h"
#include "fs/meta/op.h"
#include "lib/base/try.h"

/* Looks up the extent that holds a block.  A hole has the length 0. */
static enum csv_err extent_of(struct csv_xfer *x, uint64_t lblk, struct ext *e)
{
	struct csv_fs *fs = x->req->d->fs;
	struct csv_buf *inode;
	enum csv_err err;

	csv_fs_lock_shared(fs);
	err = csv_inode_get(fs, x->req->file->ref, &inode);
	if (!err)
		err = map_extent(fs, inode, lblk, e);
	csv_buf_put(fs, inode);
	csv_fs_unlock(fs);
	if (err == CSV_NOENT)
		*e = (struct ext){ .lblk = lblk };
	return err == CSV_NOENT ? CSV_OK : err;
}

/* The extent's flag may have been cleared since the look-up.  The copy is then needless, but still right. */
enum csv_err copy_widen(struct csv_xfer *x)
{
	struct csv_piece *head = &x->piece[0], *tail = &x->piece[x->n - 1];
	uint64_t first = round_down(head->lblk, COPY_UNIT), end = round_up(tail->lblk + tail->len, COPY_UNIT);
	bool before = head->kind == CSV_MAP_SHARED && first < head->lblk;
	bool behind = tail->kind == CSV_MAP_SHARED && end > tail->lblk + tail->len;
	struct ext e;

	if (before)
		x->need_first = MIN(x->need_first, first);
	if (behind)
		x->need_last = MAX(x->need_last, end - 1);
	if (x->need_first < x->req->span.first || x->need_last > x->req->span.last)
		return CSV_AGAIN;
	if (behind) {
		TRY(extent_of(x, tail->lblk + tail->len - 1, &e));
		tail->len = MAX(tail->len, MIN(end, ext_end(&e)) - tail->lblk);
	}
	if (before) {
		TRY(extent_of(x, head->lblk, &e));
		first = MAX(first, e.lblk);
		head->phys -= head->lblk - first;
		head->len += head->lblk - first;
		head->lblk = first;
	}
	return CSV_OK;
}

enum csv_err copy_redirect(struct csv_xfer *x)
{
	struct csv_ctx *ctx = &x->req->ctx;

	for (unsigned i = 0; i < x->n; i++) {
		struct csv_piece *p = &x->piece[i];
		struct csv_claim_run claim;
		struct ext before = { 0 };
		uint64_t goal;
		enum csv_err err;

		if (p->kind != CSV_MAP_SHARED)
			continue;
		if (!i && p->lblk)
			TRY(extent_of(x, p->lblk - 1, &before));
		goal = i ? p[-1].phys + p[-1].len : before.shared ? 0 : before.phys + before.len;
		ctx->need.n = 0;
		err = csv_alloc_claim(ctx->fs, &ctx->ags, goal, p->len, &claim);
		if (err == CSV_NOSPC)
			csv_op_want_groups(ctx, p->len);
		TRY(err);
		err = claim.len < p->len ? xfer_split(x, i, claim.len) : CSV_OK;
		p = &x->piece[i];
		p->claim = claim;
		TRY(err);
		p->kind = CSV_MAP_UNWRITTEN;
		p->phys = claim.start;
	}
	return CSV_OK;
}

bool copy_end(struct csv_xfer *x)
{
	bool any = false;

	for (unsigned i = 0; i < x->n; i++) {
		any |= x->piece[i].claim.id != 0;
		csv_alloc_drop_claim(x->req->d->fs, &x->piece[i].claim);
	}
	return any;
}
