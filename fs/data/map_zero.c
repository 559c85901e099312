/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Zeros on the LUN: in a part of a written block, durably, and over whole blocks. fs->meta is not held meanwhile. */
#include <stdlib.h>
#include <string.h>

#include "fs/data/map_int.h"
#include "fs/meta/op.h"
#include "lib/base/try.h"

static enum csv_err find_block(struct csv_fs *fs, struct csv_iref ref, uint64_t lblk, struct csv_map *m)
{
	struct csv_buf *inode;
	enum csv_err err;

	csv_fs_lock_shared(fs);
	err = csv_inode_get(fs, ref, &inode);
	if (!err) {
		err = csv_map_lookup(fs, inode, lblk, 1, m);
		csv_buf_put(fs, inode);
	}
	csv_fs_unlock(fs);
	return err;
}

/* Only the device blocks that hold some of the bytes are read and written. */
static enum csv_err zero_bytes(struct csv_bdev *dev, uint64_t block, unsigned from, unsigned to)
{
	unsigned unit = dev->geo.block, lo = from / unit * unit, hi = (to + unit - 1) / unit * unit;
	uint64_t at = (block << CSV_BLOCK_SHIFT) + lo;
	uint8_t *mem = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	enum csv_err err;

	if (!mem)
		return CSV_NOMEM;
	err = csv_bdev_read(dev, at, mem + lo, hi - lo);
	if (!err) {
		memset(mem + from, 0, to - from);
		err = csv_bdev_write(dev, at, mem + lo, hi - lo, 0);
	}
	if (!err)
		err = csv_bdev_flush(dev);
	free(mem);
	return err;
}

static enum csv_err move_block(struct csv_ctx *ctx, struct csv_iref ref, uint64_t lblk, uint64_t phys)
{
	struct csv_buf *inode;
	struct csv_txn *txn;
	enum csv_err err;

	TRY(csv_op_begin(ctx, &txn));
	err = csv_inode_get(ctx->fs, ref, &inode);
	if (!err) {
		err = csv_txn_dirty(txn, inode);
		if (!err)
			err = map_move(txn, ctx, inode, lblk, 1, phys);
		csv_buf_put(ctx->fs, inode);
	}
	csv_txn_ordered(txn);
	return csv_op_end(ctx, txn, err, 1, NULL);
}

/* Usually the bytes are zeros already, and the block stays shared. */
static enum csv_err zero_in_copy(struct csv_ctx *ctx, struct csv_iref ref, const struct csv_map *m, unsigned from,
				 unsigned to)
{
	static const uint8_t zeros[CSV_BLOCK_SIZE];
	uint8_t *mem = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	struct csv_claim_run claim = { 0 };
	struct csv_fs *fs = ctx->fs;
	enum csv_err err = mem ? csv_bdev_read(fs->dev, m->phys << CSV_BLOCK_SHIFT, mem, CSV_BLOCK_SIZE) : CSV_NOMEM;

	if (!err && memcmp(mem + from, zeros, to - from) != 0) {
		memset(mem + from, 0, to - from);
		err = csv_alloc_claim(fs, &ctx->ags, 0, 1, &claim);
		if (err == CSV_NOSPC)
			csv_op_want_groups(ctx, 1);
		if (!err)
			err = csv_bdev_write(fs->dev, claim.start << CSV_BLOCK_SHIFT, mem, CSV_BLOCK_SIZE, 0);
		if (!err)
			err = move_block(ctx, ref, m->lblk, claim.start);
		csv_alloc_drop_claim(fs, &claim);
	}
	free(mem);
	return err;
}

enum csv_err map_zero_part(struct csv_ctx *ctx, struct csv_iref ref, uint64_t from, uint64_t to)
{
	uint64_t lblk = blk_floor(from), start = lblk << CSV_BLOCK_SHIFT;
	struct csv_map m = { .kind = CSV_MAP_HOLE };

	CSV_ASSERT(from <= to && to <= start + CSV_BLOCK_SIZE);
	if (from < to)
		TRY(find_block(ctx->fs, ref, lblk, &m));
	if (m.kind == CSV_MAP_SHARED)
		return zero_in_copy(ctx, ref, &m, (unsigned)(from - start), (unsigned)(to - start));
	if (m.kind != CSV_MAP_WRITTEN)
		return CSV_OK;
	return zero_bytes(ctx->fs->dev, m.phys, (unsigned)(from - start), (unsigned)(to - start));
}

/* Bytes of zeros in memory, and such requests in flight at once. */
#define ZERO_PIECE (1u << 20)
#define ZERO_PIECES 8u

/* Some of the range, from its front: *n blocks. */
static enum csv_err zero_some(struct csv_bdev *dev, const void *zeros, uint64_t phys, uint64_t len, uint64_t *n)
{
	uint64_t piece = ZERO_PIECE >> CSV_BLOCK_SHIFT;
	struct csv_bdev_batch *batch;
	enum csv_err err = csv_bdev_batch_begin(dev, &batch);

	*n = 0;
	if (err)
		return err;
	for (unsigned i = 0; i < ZERO_PIECES && *n < len; i++) {
		uint64_t now = len - *n < piece ? len - *n : piece;

		csv_bdev_batch_write(batch, (phys + *n) << CSV_BLOCK_SHIFT, zeros, now << CSV_BLOCK_SHIFT, 0);
		*n += now;
	}
	return csv_bdev_batch_wait(batch);
}

enum csv_err map_zero_blocks(struct csv_fs *fs, uint64_t phys, uint64_t len)
{
	void *zeros = len ? aligned_alloc(CSV_BLOCK_SIZE, ZERO_PIECE) : NULL;
	enum csv_err err = CSV_OK;
	uint64_t n;

	if (!len)
		return CSV_OK;
	if (!zeros)
		return CSV_NOMEM;
	memset(zeros, 0, ZERO_PIECE);
	for (; !err && len; phys += n, len -= n)
		err = zero_some(fs->dev, zeros, phys, len, &n);
	free(zeros);
	return err;
}

/* *m: where the written blocks are that come first in [lblk, end); len 0: none. */
static enum csv_err next_written(struct csv_fs *fs, struct csv_iref ref, uint64_t lblk, uint64_t end, struct csv_map *m)
{
	struct csv_buf *inode;
	enum csv_err err;

	*m = (struct csv_map){ 0 };
	csv_fs_lock_shared(fs);
	err = csv_inode_get(fs, ref, &inode);
	for (; !err && lblk < end; lblk += m->len) {
		err = csv_map_lookup(fs, inode, lblk, end - lblk, m);
		if (err || csv_map_has_data(m->kind))
			break;
	}
	if (inode)
		csv_buf_put(fs, inode);
	csv_fs_unlock(fs);
	if (lblk >= end)
		m->len = 0;
	return err;
}

enum csv_err map_zero_written(struct csv_fs *fs, struct csv_iref ref, uint64_t lblk, uint64_t end)
{
	struct csv_map m;
	enum csv_err err = next_written(fs, ref, lblk, end, &m), flushed;

	while (!err && m.len) {
		err = m.kind == CSV_MAP_SHARED ? CSV_NOSPC : map_zero_blocks(fs, m.phys, m.len);
		if (!err)
			err = next_written(fs, ref, m.lblk + m.len, end, &m);
	}
	flushed = csv_bdev_flush(fs->dev); /* also after an error: no zeros may stay unflushed (J4) */
	return err ? err : flushed;
}
