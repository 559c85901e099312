/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Allocation of data blocks and metadata blocks.
 *
 * An operation works on the groups of its csv_agset alone, whose `ag` locks its
 * caller holds EX.  If these are full it gets CSV_NOSPC and is undone; the caller
 * adds a group (csv_agset_add) and runs it again, until no group is left.
 *
 * A group in which an allocation meets a damaged block counts as full from then on (csv_alloc_skip).
 *
 * Freed data blocks can be taken again only once the transaction that freed them is
 * durable and the LUN has taken their discard (J2): until then they are in the allocator's pending list.
 *
 * Credits (blocks changed) at most: csv_alloc_data 3; csv_free_data 3 per group touched; csv_alloc_meta 6
 * (3 without a new chunk); csv_free_meta 3.  One group's header counts once per operation.
 */
#ifndef CSV_META_ALLOC_H
#define CSV_META_ALLOC_H

#include "fs/journal/journal.h"

#define CSV_AGSET_MAX 128u
struct csv_agset {
	unsigned n;
	uint32_t ag[CSV_AGSET_MAX];   /* in the order of preference */
};
bool csv_agset_has(const struct csv_agset *set, uint32_t ag);
bool csv_agset_add(struct csv_agset *set, uint32_t ag); /* false: full */

enum csv_err csv_alloc_new(struct csv_fs *fs);
/* Room for the groups that *sb has beyond fs->sb; fs->meta exclusive. NOMEM: nothing has changed. */
enum csv_err csv_alloc_grow(struct csv_fs *fs, const struct csv_super *sb);
void csv_alloc_free(struct csv_fs *fs);

/*
 * Takes up to `want` data blocks in one run, as near behind `goal` as can be (0: anywhere): *start, *len (1..want).
 * Prefers runs of whole bitmap blocks when want is large, so that bitmaps stay untouched.
 * Errors: NOSPC, IO, ...
 */
enum csv_err csv_alloc_data(struct csv_txn *txn, const struct csv_agset *ags, uint64_t goal, uint64_t want,
			    uint64_t *start, uint64_t *len);
/*
 * The same for a file that grows at its end.  If the run cannot begin at the goal, it leaves CSV_GROW_ROOM free blocks on
 * both sides where it can: behind it for this file, and before it for the file that may be growing there.
 */
#define CSV_GROW_ROOM 2048u
enum csv_err csv_alloc_growing(struct csv_txn *txn, const struct csv_agset *ags, uint64_t goal, uint64_t want,
			       uint64_t *start, uint64_t *len);
/*
 * A claim keeps free blocks from other allocations, in memory only.  Its owner can write them before a transaction takes
 * them, and a crash leaves nothing behind.  The group stays held until the claim is dropped.
 */
struct csv_claim_run {
	uint64_t id; /* 0: none */
	uint64_t start, len;
};
/* As csv_alloc_data().  Not with fs->meta held. */
enum csv_err csv_alloc_claim(struct csv_fs *fs, const struct csv_agset *ags, uint64_t goal, uint64_t want,
			     struct csv_claim_run *claim);
enum csv_err csv_alloc_take_claimed(struct csv_txn *txn, uint64_t start, uint64_t len);
/* Whether or not its blocks have been taken. */
void csv_alloc_drop_claim(struct csv_fs *fs, struct csv_claim_run *claim);
/* Whether a group, held EX, has `len` free blocks in one piece. */
enum csv_err csv_alloc_has_piece(struct csv_fs *fs, uint32_t ag, uint64_t len, bool *has);
/*
 * Gives data blocks back; the group is held EX. DAMAGED if any is free already, is not data, or if they span groups
 * (no run that csv_alloc_data() gave does).
 */
enum csv_err csv_free_data(struct csv_txn *txn, uint64_t start, uint64_t len);

/*
 * Takes one metadata block from a metadata chunk, adding a chunk if none has room (written home with valid headers and
 * flushed before: J1).  *buf is dirty in txn, zeroed but for its header (magic, owner, version goes on), tagged `res`.
 */
enum csv_err csv_alloc_meta(struct csv_txn *txn, const struct csv_agset *ags, uint64_t goal, uint32_t magic,
			    uint64_t owner, struct csv_res res, struct csv_buf **buf);
/* For an inode the owner is its own number: magic INODE, owner UINT64_MAX means "itself". Same with res.id. */
#define CSV_OWNER_SELF UINT64_MAX
/* The same, but *buf is still a free block under its group's lock. It is the block `wish` (0: none) if that is free. */
enum csv_err csv_alloc_meta_block(struct csv_txn *txn, const struct csv_agset *ags, uint64_t wish, uint64_t goal,
				  struct csv_buf **buf);
/* Frees a metadata block: it becomes a tombstone (J1). Its group is held EX. buf is released, whatever the result. */
enum csv_err csv_free_meta(struct csv_txn *txn, struct csv_buf *buf);

/*
 * The free metadata blocks of a group, which is held EX; not with fs->meta held.  These calls only save a transaction its
 * I/O.  They report no error, because the transaction will meet it again.
 */
#define CSV_SPARES_MAX 128u
/* Adds chunks until `want` blocks are free, unless the group is nearly full. The caller may write to the LUN. */
void csv_spares_grow(struct csv_fs *fs, uint32_t ag, unsigned want);
/* Lists up to `max`, in the order in which they will be allocated. Returns their number. */
unsigned csv_spares_list(struct csv_fs *fs, uint32_t ag, uint64_t *blocks, unsigned max);
/* Reads the first `want` (at most CSV_SPARES_MAX) into the cache. */
void csv_spares_read(struct csv_fs *fs, uint32_t ag, unsigned want);

/*
 * Free data blocks: sum of the group headers, cached ones as they are, others read past the cache, at most once a
 * second: what other nodes do shows when it has gone home (docs/internals/JOURNAL.md). Blocks; not with fs->meta held.
 */
enum csv_err csv_alloc_free_blocks(struct csv_fs *fs, uint64_t *free_blocks);
/* The next count reads every header, and so also finds what other nodes have written home but not yet announced. */
void csv_alloc_doubt_counts(struct csv_fs *fs);
uint64_t csv_alloc_free_known(struct csv_fs *fs); /* the free blocks as of the last count; reads nothing */
/*
 * Freed blocks that wait for their commit or discard (J2). An operation that gets NOSPC from all groups while this is not
 * 0 waits for the commit, then for the discards (csv_discard_wait_async), and tries once more.
 */
uint64_t csv_alloc_pending(struct csv_fs *fs);
/*
 * Before the lock of a group is given up or down: what it covers is home and flushed, and nothing that was freed in it is
 * under way to the LUN (J2).  `res` is the group's.  Errors: as csv_journal_sync_res().
 */
enum csv_err csv_alloc_sync(struct csv_fs *fs, struct csv_res res);
/* Largest hint first: a group this node would like to try that is not in `set`; false if none is left. */
bool csv_alloc_candidate(struct csv_fs *fs, const struct csv_agset *set, uint64_t want, uint32_t *ag);
/* The first group of this slot's region, where it starts to look for room. */
uint32_t csv_alloc_region(const struct csv_fs *fs);
/* Free blocks of a group when this node last saw it; its full size if it never has. */
uint64_t csv_alloc_hint(struct csv_fs *fs, uint32_t ag);
/* Whether blocks freed in the group wait for their commit or discard. */
bool csv_alloc_has_pending(struct csv_fs *fs, uint32_t ag);
/* Notes that another node has the group's lock now; returns when that was last noted (monotonic clock, 0: never). */
void csv_alloc_note_busy(struct csv_fs *fs, uint32_t ag);
uint64_t csv_alloc_busy_ns(struct csv_fs *fs, uint32_t ag);

#endif
