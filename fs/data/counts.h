/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * How many references each shared block has (S2).  The records lie in the count inode's tree, under that inode's lock.
 * They are divided but never joined, so that releasing an extent which was shared as a whole needs no new record.
 */
#ifndef CSV_DATA_COUNTS_H
#define CSV_DATA_COUNTS_H

#include "fs/meta/inode.h"

#define CSV_COUNTS_RES csv_res(CSV_RES_INODE, CSV_COUNTS_BLOCK)

/* Blocks on the LUN that have the same number of references, and lie in one record or between two. */
struct csv_count {
	uint64_t phys, len;
	uint32_t refs;
	bool divides; /* a change of the count would leave one record more */
};

/* The first and the last such piece of a shared range.  The count inode is held PR, and fs->meta shared. */
enum csv_err csv_counts_first(struct csv_fs *fs, uint64_t phys, uint64_t len, struct csv_count *piece);
enum csv_err csv_counts_last(struct csv_fs *fs, uint64_t phys, uint64_t len, struct csv_count *piece);
/* It grows whenever a deleted file may have left another one as the only owner of a block.  Locks as above. */
enum csv_err csv_counts_deletions(struct csv_fs *fs, uint64_t *number);

/*
 * These change the count of a piece, and need ctx->counts.  After any error, WAIT too, the operation must be aborted.
 * MLINK: the count has reached its limit.
 */
enum csv_err csv_counts_raise(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_count *piece);
/* The piece has more than one reference. */
enum csv_err csv_counts_lower(struct csv_txn *txn, struct csv_ctx *ctx, const struct csv_count *piece, bool deletion);

#endif
