/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Which allocation groups an operation locks (docs/internals/LOCKING.md, "Allocation groups").
 *
 * To free a block, an operation needs that block's group: it is "required". To allocate, any group with room will do:
 * it is "chosen", and the operation takes one that no other node has. One node's trouble then does not stop another
 * node's allocations.
 *
 * A struct csv_groups belongs to one operation and lives across its runs. All zeros is its initial state.
 */
#ifndef CSV_LOCK_GROUPS_H
#define CSV_LOCK_GROUPS_H

#include <stdatomic.h>

#include "fs/lock/hold.h"
#include "fs/meta/inode.h"

/* A node that has not given a lock up after this time is taken to have lost its path to the LUN. */
#define CSV_GROUPS_PATIENCE_MS 2000u

struct csv_groups {
	struct csv_agset required;
	struct csv_agset chosen; /* oldest first */
	/* Set by the operation: it does without a required group that does not come, and gets ctx->keep_blocks. */
	bool impatient;
	/* private to groups.c */
	bool *tried; /* by group number: it had no room for this operation */
	uint32_t tried_size, ntried;
	uint32_t asked; /* 1 + the chosen group that it has asked another node for; 0: none */
	bool moved;	   /* it has chosen another group than the node's home group */
	bool rescanned;	   /* the counts of free blocks have been read again */
	bool last_attempt; /* no group is left to choose: it waits for all before it reports NOSPC */
	uint64_t since_ns; /* a group that was seen busy after this time is not probed again; 0: not set yet */
};

/*
 * Names the operation's groups and lists them in ctx->ags. CSV_OK also if some are missing: ask csv_op_waits().
 * `home` is the group that this node allocates from, or UINT32_MAX. Errors as csv_hold().
 */
enum csv_err csv_groups_hold(struct csv_groups *g, struct csv_op *op, struct csv_ctx *ctx, uint32_t home);
/*
 * The operation has ended with CSV_WAIT or CSV_NOSPC: takes over ctx->need. True if the operation should give up its
 * holds and run again. May read from the LUN, so not with fs->meta held.
 */
bool csv_groups_retry(struct csv_groups *g, struct csv_ctx *ctx, enum csv_err err);
/* The operation cannot use a chosen group although it has room: its next run chooses another. */
void csv_groups_avoid(struct csv_groups *g, struct csv_fs *fs, uint32_t ag);
/* The operation has succeeded. If it had to leave the home group, the group that it went to becomes *home. */
void csv_groups_succeeded(const struct csv_groups *g, _Atomic uint32_t *home);
/* Frees its memory and returns to the initial state. */
void csv_groups_reset(struct csv_groups *g);

/* Like csv_hold() in EX, but CSV_BUSY once this node has waited CSV_GROUPS_PATIENCE_MS for the lock. */
enum csv_err csv_hold_impatient(struct csv_op *op, struct csv_res res);

/* Once a second: gives up the groups that this node has stopped using, so that it does not take them into an outage. */
void csv_groups_tick(struct csv_locks *locks, struct csv_fs *fs, uint32_t home);

#endif
