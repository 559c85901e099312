/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Witnesses: blocks that this mount knows to be durable on the LUN.  If one turns up in an older state, the LUN has
 * been rolled back (J9).  The table lies in shared memory, so the successor of a crashed csvfs has it too.
 *
 * Any thread may call these functions, and they take no lock but the table's own.  The notes accept NULL for the table.
 */
#ifndef CSV_DISK_WITNESS_H
#define CSV_DISK_WITNESS_H

#include "fs/fs.h"

#define CSV_WITNESSES_PER_SLOT 128u

/* The values are part of the state that a reload saves. */
enum csv_witness_kind {
	CSV_WITNESS_HEAD,   /* the head of this mount's journal */
	CSV_WITNESS_COMMIT, /* the commit block of its last transaction */
	CSV_WITNESS_HOME,   /* the last block that it has written home */
	CSV_WITNESS_READ,   /* the newest blocks of each writing slot that it has read under a lock */
};

struct csv_witness {
	uint64_t block; /* 0: unused */
	uint64_t version;
	uint64_t seq; /* these two: of the transaction that wrote the block */
	uint32_t slot;
	uint32_t kind;
};

enum csv_err csv_witnesses_new(const struct csv_super *sb, struct csv_witnesses **w);
void csv_witnesses_free(struct csv_witnesses *w);

void csv_witness_note(struct csv_witnesses *w, const struct csv_witness *seen);
/* The same for a valid metadata block.  False: this block cannot serve as a witness. */
bool csv_witness_note_block(struct csv_witnesses *w, enum csv_witness_kind kind, const void *block);
/* fn runs with the table's lock. */
void csv_witnesses_each(struct csv_witnesses *w, void (*fn)(void *arg, const struct csv_witness *seen), void *arg);

/*
 * Compares the LUN with the witnesses.  STALE: it has been rolled back.  IDENTITY: it has a foreign block in place of
 * the journal's head.  Any other error: it does not answer.  `slot` is the mount's own.
 */
enum csv_err csv_witnesses_check(struct csv_witnesses *w, uint32_t slot, csv_block_reader read, struct csv_bdev *dev);
/* The same for the journal's head alone. */
enum csv_err csv_witnesses_check_head(struct csv_witnesses *w, uint32_t slot, struct csv_bdev *dev);
/* The reader for callers outside the guard. */
enum csv_err csv_witness_read(struct csv_bdev *dev, uint64_t block, void *buf);

#endif
