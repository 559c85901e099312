/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Files that share blocks (S1 to S3).  Each call that changes something is one transaction.  It needs the inodes EX,
 * ctx->ags and ctx->counts, and ends with NOSPC and WAIT as struct csv_ctx describes.
 */
#ifndef CSV_DATA_SHARE_H
#define CSV_DATA_SHARE_H

#include "fs/data/counts.h"
#include "fs/data/map.h"

struct csv_share {
	struct csv_iref from, to;
	uint64_t from_block, to_block, blocks; /* what is left to do; the ranges do not overlap */
	uint64_t size; /* bytes: the target grows as the blocks arrive, but not beyond this */
	uint64_t tid;
};

/*
 * Makes the front of the target's range equal to the source's, and advances *s.  Unwritten blocks become holes.  No write
 * to the source's range and no I/O to the target's is in flight.
 */
enum csv_err csv_share_step(struct csv_ctx *ctx, struct csv_share *s);
/* Releases some of the file's retired extents.  *more: others are left. */
enum csv_err csv_share_reap(struct csv_ctx *ctx, struct csv_iref ref, bool *more);
/*
 * Clears the flag of some blocks from *lblk on that have no other reference, so that they are written in place again.
 * *lblk becomes CSV_MAP_BLOCKS_MAX at the end.  It may wait for a commit.
 */
enum csv_err csv_share_own(struct csv_ctx *ctx, struct csv_iref ref, uint64_t *lblk);

/* These only read.  The inode is held PR, and fs->meta is not held. */
bool csv_share_has_retired(struct csv_fs *fs, struct csv_iref ref);
enum csv_err csv_share_has_shared(struct csv_fs *fs, struct csv_iref ref, bool *has);
/*
 * What the file's record says, unless CSV_XATTR_THIN overrides it.  A file without a record stays UNKNOWN only if it looks
 * preallocated: it has unwritten blocks, and no hole.
 */
enum csv_err csv_share_space(struct csv_ctx *ctx, const struct csv_attr *attr, enum csv_space *space);
/*
 * Calls fn for the extents from the key *lblk on, retired ones too, until it returns false or *lblk is UINT64_MAX.  With
 * `counted` the count inode is held PR, and extents are divided where their count changes.  Otherwise refs is 0.
 */
typedef bool (*csv_share_fn)(void *arg, const struct csv_map *extent, uint32_t refs);
enum csv_err csv_share_list(struct csv_fs *fs, struct csv_iref ref, bool counted, uint64_t *lblk, csv_share_fn fn,
			    void *arg);

#endif
