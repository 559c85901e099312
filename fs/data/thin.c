/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Thin images.  A run is an aligned MiB of an image.  A write into a hole allocates the hole as far as it lies in the
 * write's runs and within the file's size.  The extra blocks are ordinary unwritten ones: they read as zeros, count as
 * a hole for SEEK_HOLE, and join their neighbours when they are written.
 *
 * The writer is not alone on the extra blocks (J7), and need not be.  A hole and an unwritten block read alike, and
 * another writer that has seen the hole skips what is mapped by now and looks its blocks up again.
 */
#include "fs/data/thin.h"

#define RUN_BLOCKS 256u
/* Runs leave this fraction of the volume free. */
#define RESERVE_FRACTION 8u
/* A node counts the free space again when it has asked for this fraction of the volume: other nodes allocate too. */
#define RECOUNT_FRACTION 1024u
/* The search of a fragmented group reads all its bitmaps, so this many allocations do without it. */
#define PAUSE_ALLOCATIONS 256

static uint64_t lesser(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static uint64_t greater(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

bool thin_applies(struct csv_buf *inode)
{
	return csv_le32_get(csv_inode_of(inode)->flags) & CSV_INODE_IMAGE;
}

static uint64_t size_of(struct csv_buf *inode)
{
	return csv_le64_get(csv_inode_of(inode)->size);
}

/* Rounds a range out to whole runs, but adds nothing beyond the end of the file. */
static struct blocks runs_of(struct blocks b, uint64_t size)
{
	uint64_t end = (b.end + RUN_BLOCKS - 1) / RUN_BLOCKS * RUN_BLOCKS;

	if (b.first >= blk_ceil(size))
		return b;
	return (struct blocks){ b.first / RUN_BLOCKS * RUN_BLOCKS, greater(b.end, lesser(end, blk_ceil(size))) };
}

/* ---- allocation ------------------------------------------------------------------ */

bool thin_prepare(struct thin *thin, struct csv_fs *fs, uint64_t size, uint64_t lblk, uint64_t len)
{
	struct blocks runs = runs_of((struct blocks){ lblk, lblk + len }, size);
	uint64_t unused;

	if (lblk + len > blk_ceil(size) || runs.end - runs.first == len)
		return false;
	if (atomic_load(&thin->paused) > 0) {
		atomic_fetch_sub(&thin->paused, 1);
		return false;
	}
	if (atomic_fetch_sub(&thin->until_recount, 1) > 0)
		return true;
	if (csv_alloc_free_blocks(fs, &unused) != CSV_OK)
		return false;
	atomic_store(&thin->until_recount, (int64_t)(fs->sb.blocks / RECOUNT_FRACTION / RUN_BLOCKS));
	return true;
}

/*
 * Beyond the reserve, the volume must have room for all the image's holes, or for as much again as the image has.  So
 * scattered writes to an image that is larger than the free space take at most half of that space in runs.
 */
static bool has_room(struct csv_fs *fs, struct csv_buf *inode, uint64_t want)
{
	uint64_t size = blk_ceil(size_of(inode)), has = lesser(csv_le64_get(csv_inode_of(inode)->blocks), size);

	return csv_alloc_free_known(fs) >= fs->sb.blocks / RESERVE_FRACTION + greater(want, lesser(has, size - has));
}

static bool any_group_mostly_free(struct csv_fs *fs)
{
	for (uint32_t ag = 0; ag < fs->sb.ag_count; ag++)
		if (csv_alloc_hint(fs, ag) >= fs->sb.ag_blocks / 4 * 3)
			return true;
	return false;
}

/*
 * A run has been taken from the group.  NOSPC: it must be given back, because metadata chunks need long pieces too.  A
 * run may take a group's last long piece only if that fills the group up and another group is mostly free.
 */
static enum csv_err check_fragmentation(struct thin *thin, struct csv_fs *fs, uint32_t ag)
{
	bool has_piece;
	enum csv_err err = csv_alloc_has_piece(fs, ag, RUN_BLOCKS, &has_piece);

	if (err || has_piece || (csv_alloc_hint(fs, ag) < 2ull * RUN_BLOCKS && any_group_mostly_free(fs)))
		return err;
	atomic_store(&thin->paused, PAUSE_ALLOCATIONS);
	return CSV_NOSPC;
}

/* Narrows *range to the hole that lblk lies in.  NOENT: lblk is mapped. */
static enum csv_err clip_to_hole(struct csv_fs *fs, struct csv_buf *inode, uint64_t lblk, struct blocks *range)
{
	struct csv_tree t = map_tree(fs, inode);
	struct csv_map m;
	struct ext before;
	enum csv_err err = csv_map_lookup(fs, inode, lblk, range->end - lblk, &m);

	if (err)
		return err;
	if (m.kind != CSV_MAP_HOLE)
		return CSV_NOENT;
	range->end = lblk + m.len;
	err = ext_floor(&t, lblk, &before);
	if (!err)
		range->first = greater(range->first, ext_end(&before));
	return err == CSV_NOENT ? CSV_OK : err;
}

enum csv_err thin_alloc(struct thin *thin, struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode,
			uint64_t lblk, uint64_t len, uint64_t *done)
{
	struct csv_fs *fs = ctx->fs;
	struct blocks needed = { lblk, lblk + len }, hole = runs_of(needed, size_of(inode));
	enum csv_err err = clip_to_hole(fs, inode, lblk, &hole);
	uint64_t want = hole.end - hole.first;
	struct ext got;

	if (err == CSV_NOENT || (!err && !has_room(fs, inode, want)))
		return csv_map_alloc(txn, ctx, inode, lblk, len, done);
	needed.end = lesser(needed.end, hole.end);
	if (!err)
		err = map_alloc_around(txn, ctx, inode, hole, needed, &got);
	if (!err)
		err = check_fragmentation(thin, fs, csv_fs_ag_of(fs, got.phys));
	if (err)
		return err;
	*done = lesser(ext_end(&got), needed.end) - lblk;
	return CSV_OK;
}

/* ---- discards -------------------------------------------------------------------- */

static enum csv_err any_written(struct csv_fs *fs, struct csv_buf *inode, uint64_t lblk, uint64_t end, bool *any)
{
	struct csv_map m;

	for (*any = false; !*any && lblk < end; lblk += m.len) {
		enum csv_err err = csv_map_lookup(fs, inode, lblk, end - lblk, &m);

		if (err)
			return err;
		*any = csv_map_has_data(m.kind);
	}
	return CSV_OK;
}

/* Adds the run of lblk if the punch frees all its written blocks.  A run that was never written stays. */
static enum csv_err add_emptied_run(struct csv_fs *fs, struct csv_buf *inode, uint64_t lblk, struct blocks *punch)
{
	struct blocks run = runs_of((struct blocks){ lblk, lblk + 1 }, size_of(inode));
	bool before = false, within = false, behind = false;
	enum csv_err err = any_written(fs, inode, run.first, punch->first, &before);

	if (!err)
		err = any_written(fs, inode, punch->end, run.end, &behind);
	if (!err && !before && !behind)
		err = any_written(fs, inode, run.first, run.end, &within);
	if (!err && within)
		*punch = (struct blocks){ lesser(punch->first, run.first), greater(punch->end, run.end) };
	return err;
}

enum csv_err thin_widen_punch(struct csv_fs *fs, struct csv_buf *inode, struct blocks *punch)
{
	enum csv_err err;

	if (!thin_applies(inode))
		return CSV_OK;
	err = add_emptied_run(fs, inode, punch->first, punch);
	return err ? err : add_emptied_run(fs, inode, punch->end - 1, punch);
}
