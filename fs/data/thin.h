/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Images get their space in runs, so that neighbours in the file are neighbours on the LUN.  For fs/data alone. */
#ifndef CSV_DATA_THIN_H
#define CSV_DATA_THIN_H

#include <stdatomic.h>

#include "fs/data/map_int.h"

/* One for the mount.  All zeros is its initial state.  The counters only steer, so races between writers do no harm. */
struct thin {
	_Atomic int64_t until_recount; /* runs that may be asked for before the free space is counted again */
	_Atomic int64_t paused;	       /* allocations that take no run, because the free space is fragmented */
};

bool thin_applies(struct csv_buf *inode);
/*
 * Whether thin_alloc() is worth trying for the hole [lblk, lblk+len) of an image of `size` bytes.  May read group
 * headers, so not with fs->meta held.
 */
bool thin_prepare(struct thin *thin, struct csv_fs *fs, uint64_t size, uint64_t lblk, uint64_t len);
/*
 * Like csv_map_alloc(), but also allocates the rest of the hole within its runs if the volume has room for that.  After
 * NOSPC the caller aborts the transaction, and csv_map_alloc() may still succeed.
 */
enum csv_err thin_alloc(struct thin *thin, struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode,
			uint64_t lblk, uint64_t len, uint64_t *done);
/*
 * Extends a punch, which is not empty, over each run of an image whose last written block it frees.  fs->meta shared.
 * No write of the file may be in flight until the punch is done.
 */
enum csv_err thin_widen_punch(struct csv_fs *fs, struct csv_buf *inode, struct blocks *punch);

#endif
