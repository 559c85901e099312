/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Journal: physical redo of whole metadata blocks, one per slot.
 *
 * Operations join the running transaction one after the other, each through a
 * handle (struct csv_txn) that owns fs->meta exclusively from begin to end.  A
 * handle keeps pre-images, so that an operation that fails half-way is undone in
 * memory as if it had never been.  The commit takes images of all blocks of the
 * running transaction (J5), lets a new one start, and writes:
 *   data (already out) -> flush -> images and commit block -> flush   (J3)
 * The first flush is skipped if no handle was ordered (csv_txn_ordered).
 * Checkpoint writes the last *committed* image of each block home; the tail moves
 * after the flush that follows.
 */
#ifndef CSV_JOURNAL_H
#define CSV_JOURNAL_H

#include "fs/disk/buf.h"
#include "fs/fs.h"
#include "lib/base/list.h"

struct csv_txn;

/*
 * Begins an operation that changes at most `credits` blocks (0: the default, 64). Takes fs->meta exclusively and
 * keeps it until end or abort. May commit and checkpoint first if the journal is short of space.
 * Errors: ROFS, WITHDRAWN, FENCED, NOMEM, IO; then nothing is held.
 */
enum csv_err csv_txn_begin(struct csv_fs *fs, unsigned credits, struct csv_txn **txn);
/*
 * The same for a thread that must not wait, with the default credits.  AGAIN: it would have to.  The operation gets
 * AGAIN too if it needs a block that is not cached, or a new tree node.
 */
enum csv_err csv_txn_try_begin(struct csv_fs *fs, struct csv_txn **txn);
struct csv_fs *csv_txn_fs(struct csv_txn *txn);
/* Before the first change to buf in this operation. NOMEM, INTERNAL (credits used up): abort the operation. */
enum csv_err csv_txn_dirty(struct csv_txn *txn, struct csv_buf *buf);
/* How many further blocks the operation may change. */
unsigned csv_txn_credits_left(const struct csv_txn *txn);
/* The operation makes data visible that was written before: the commit flushes it first (J3). */
void csv_txn_ordered(struct csv_txn *txn);
/*
 * One pointer that belongs to the allocator, NULL at begin; what it points to must be released by both a durable
 * and an abort hook.
 */
void **csv_txn_private(struct csv_txn *txn);
/*
 * Runs fn when the transaction is durable (err CSV_OK) or will never be; in the commit thread, no lock held, before
 * any other thread can see it as durable; not if aborted.
 */
struct csv_txn_hook {
	struct csv_list link;
	void (*fn)(struct csv_txn_hook *hook, enum csv_err err);
};
void csv_txn_on_durable(struct csv_txn *txn, struct csv_txn_hook *hook);
/* Runs fn if this operation is aborted, fs->meta still held. */
void csv_txn_on_abort(struct csv_txn *txn, struct csv_txn_hook *hook);
/*
 * C2: tells the successor of a crashed csvfs whether a request has had its effect.  It lies in shared memory and starts as
 * zeros.  Whoever signs it fills in the results first.
 */
struct csv_receipt {
	_Atomic uint64_t op; /* the journal's */
	uint64_t ino;        /* these two: the file that was made or got a name */
	uint32_t gen;
	bool image;          /* that name is to make it an image */
	uint64_t bytes;      /* that a write has appended */
};
/* The receipt is signed if and only if this operation counts.  NULL is allowed. */
void csv_txn_sign(struct csv_txn *txn, struct csv_receipt *receipt);
/* NULL is not signed.  Takes no lock. */
bool csv_receipt_is_signed(struct csv_fs *fs, const struct csv_receipt *receipt);
/* Ends the operation; its changes are in the running transaction, whose number (> 0, growing) is returned. */
uint64_t csv_txn_end(struct csv_txn *txn);
/* Undoes all changes of this operation. */
void csv_txn_abort(struct csv_txn *txn);

/* Makes the transaction `tid` and all before it durable. fn runs in any thread, maybe before this returns. */
struct csv_commit_wait {
	struct csv_list link;
	uint64_t tid;
	void (*fn)(struct csv_commit_wait *w, enum csv_err err);
};
void csv_journal_commit_async(struct csv_fs *fs, struct csv_commit_wait *w);
/* The same, and faster for a small transaction.  w->tid is not 0.  w->fn may run in the device's thread. */
void csv_journal_commit_direct(struct csv_fs *fs, struct csv_commit_wait *w);
enum csv_err csv_journal_commit(struct csv_fs *fs, uint64_t tid); /* tid 0: everything until now; waits */
void csv_journal_start_commit(struct csv_fs *fs);                 /* everything until now; does not wait */
uint64_t csv_journal_last_tid(struct csv_fs *fs);                 /* number of the running transaction */
bool csv_journal_is_durable(struct csv_fs *fs, uint64_t tid);
/* Whether the commit of `tid` has not begun and will flush the device: it then covers all writes that are done by now. */
bool csv_journal_will_flush(struct csv_fs *fs, uint64_t tid);

/* Before a lock is given up: commits what touches `res`, writes its blocks home, flushes. Not with fs->meta held. */
enum csv_err csv_journal_sync_res(struct csv_fs *fs, struct csv_res res);
/* The same of several at once: one round of writes, one flush. */
enum csv_err csv_journal_sync_many(struct csv_fs *fs, const struct csv_res *res, unsigned n);
/* Everything home, journal empty. Not with fs->meta held. */
enum csv_err csv_journal_checkpoint(struct csv_fs *fs);
/*
 * The mount stops writing: operations that are under way end, all is committed and home, the journal empty, and from then
 * on csv_txn_begin() waits in its thread until csv_journal_resume() or the end of the volume.  Whoever may not wait
 * (U2) does not get that far: it needs volume.0, which is gone.  Not with fs->meta held.  An error: the volume is withdrawn.
 */
enum csv_err csv_journal_quiesce(struct csv_fs *fs);
void csv_journal_resume(struct csv_fs *fs); /* no-op if nothing waits */
bool csv_journal_is_quiet(struct csv_fs *fs);
/* Largest `credits` that csv_txn_begin() can grant with this journal; a larger wish is CSV_INVAL. */
unsigned csv_journal_credits_max(struct csv_fs *fs);
/* A running transaction is committed after this time at the latest; 0: only when asked or large. Default 5000. */
void csv_journal_set_interval(struct csv_fs *fs, unsigned ms);

/* The slot's journal is clean, or a crashed predecessor has left its shadow (shadow.h).  Starts the commit thread. */
enum csv_err csv_journal_open(struct csv_fs *fs, struct csv_why *why);
enum csv_err csv_journal_close(struct csv_fs *fs);
/* From now on the volume notes its witnesses in `w`, unless that is NULL (J9).  `crashed`: a stamp may be overdue. */
void csv_journal_use_witnesses(struct csv_fs *fs, struct csv_witnesses *w, bool crashed);
/* Stamps the journal's head now if writes have become durable since the last stamp, even if the journal is quiet. */
void csv_journal_stamp(struct csv_fs *fs);
struct csv_journal_stats {
	uint64_t commits, blocks_journalled, blocks_home, checkpoints;
};
void csv_journal_stats(struct csv_fs *fs, struct csv_journal_stats *st);

/* True if no life has begun in the journal of `slot` yet, by its head: there is nothing in it to look for. */
enum csv_err csv_journal_untouched(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, bool *yes,
				   struct csv_why *why);

/* The incompatible features that this mount of a slot has declared that it supports, in its journal's head. */
enum csv_err csv_journal_features(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, uint32_t incarnation,
				  uint64_t *known, struct csv_why *why);

/*
 * The groups whose headers another slot has written home since its head had the version *seen, which is 0 at first and
 * is updated.  False: any group may have changed.
 */
bool csv_journal_changes(struct csv_fs *fs, uint32_t slot, uint64_t *seen, uint32_t groups[CSV_JHEAD_CHANGES],
			 unsigned *n);

/* ---- replay (journal/replay.c): takes no cluster lock, needs no csv_fs ------ */
struct csv_replay_ops {
	/*
	 * J6: does any living member hold the lock that covers a block of this type and owner in use?  An error: there is
	 * no answer, and the replay ends with it.  NULL: nobody lives.
	 */
	enum csv_err (*in_use)(void *arg, uint64_t block, uint32_t magic, uint64_t owner, bool *yes);
	void *arg;
	/*
	 * For `check`: takes note that `home` is to be what block `image`, in the journal, holds, which then is not written.
	 * NULL: it is written home.
	 */
	enum csv_err (*place)(void *arg, uint64_t home, uint64_t image);
	/*
	 * For `check` of a volume in use: the journal's owner goes on writing it.  What lies behind the end that was found is
	 * not looked at, it may have come since; and if the tail has moved meanwhile, the journal is scanned again.
	 */
	bool live;
};
struct csv_replay_result {
	uint64_t transactions, blocks, written, skipped_older, skipped_in_use;
	uint64_t tail_seq; /* of the first transaction, or of the next if there is none */
};
/*
 * Replays the journal of `slot` as its slot block has it (J5, J6); leaves the journal empty; the slot's state is the
 * caller's to write.  Idempotent: may be cut at any point and run again.
 * write = false: only scans and counts, for `check`.
 * Errors: GAP (damaged record before a valid later commit), IO, CHECKSUM, NOMEM; BUSY (a home block is being written by
 * somebody whom in_use does not know), what in_use said.  After any of them the journal is as it was.
 */
enum csv_err csv_replay(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot, bool write,
			const struct csv_replay_ops *ops, struct csv_replay_result *res, struct csv_why *why);

#endif
