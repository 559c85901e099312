/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The journal's shadow: a copy in shared memory of every block that an operation has changed and that is not home yet.
 * It lets a successor continue after a crash of the process (C1, docs/internals/SURVIVE.md).  shadow.c keeps it, and
 * inherit.c writes a predecessor's shadow to the LUN.  Without shared memory there is none, and these calls do nothing.
 */
#ifndef CSV_JOURNAL_SHADOW_H
#define CSV_JOURNAL_SHADOW_H

#include "fs/journal/journal_priv.h"
#include "lib/base/try.h"
#include "lib/shm/shm_pool.h"

/* The key of a page.  Its stamp is the number of the operation.  Its data has the version from before the commit. */
enum { SHADOW_HOME, SHADOW_TID };

#define SHADOW_VOIDS 256u /* many more than the crashes that one request can see */

/* Where the journal on the LUN ends, as far as it is known to be durable. */
struct csv_shadow_end {
	uint64_t tid; /* the last durable transaction */
	uint64_t seq; /* these two: of the next record */
	uint32_t pos;
};

struct csv_shadow_state {
	_Atomic uint64_t owner;   /* slot and incarnation; 0: none yet */
	_Atomic uint64_t last_op; /* the commit point: pages and receipts of later operations do not count */
	struct csv_shadow_end end[2];
	_Atomic unsigned current;    /* index of the end that counts */
	uint64_t voids[SHADOW_VOIDS]; /* operations that a crash may have interrupted */
	_Atomic unsigned nvoids;
};

struct csv_shadow {
	struct csv_shadow_state *state;
	struct csv_shm_pool *pool; /* the journal's mutex */
};

/* ---- shadow.c ---- */

/* Sets j->shadow.  *inherited: a predecessor has used it.  NOMEM; IDENTITY: it is another mount's. */
enum csv_err csv_shadow_open(struct csv_journal *j, bool *inherited);
/* The shadow is empty, and the journal on the LUN ends at j->commit_pos.  Operations may begin. */
void csv_shadow_start(struct csv_journal *j);
void csv_shadow_close(struct csv_journal *j);

/* The end of an operation: a copy of each buffer, and then the commit point.  fs->meta and the mutex are held. */
struct csv_shm_page *csv_shadow_copy(struct csv_journal *j, const struct csv_cbuf *b);
void csv_shadow_end_op(struct csv_journal *j, struct csv_receipt *receipt);
/* Transaction `tid` is durable, and the next record gets `seq` and `pos`.  Mutex held. */
void csv_shadow_durable(struct csv_journal *j, uint64_t tid, uint64_t seq, uint32_t pos);
/* Drops *page unless it is NULL, and sets it to NULL.  Mutex held. */
void csv_shadow_drop(struct csv_journal *j, struct csv_shm_page **page);

/* ---- inherit.c ---- */

/* Leaves all that the predecessor has finished at home, and the journal empty.  It can be cut anywhere and repeated. */
enum csv_err csv_shadow_inherit(struct csv_journal *j, struct csv_why *why);

#endif
