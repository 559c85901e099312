/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * How much memory the copies of unflushed writes may take (J4), and how much of it one owner may have.  It does no I/O,
 * and the caller does the locking.  All sizes are pages.
 *
 * Shares.  An owner may write while it holds at most twice as much as is free.  So one stream gets two thirds of the
 * budget, and n streams leave 1/(2n + 1) of it to the owners that hold less.  This is the dynamic threshold of Choudhury
 * and Hahne (IEEE/ACM Transactions on Networking 6, 1998).  Writes without an owner, such as the journal's, may use all.
 *
 * Size.  A flush starts when an owner holds a third.  Its writes go on at full speed if the second third lasts until
 * that flush ends.  So the budget aims at six times what is written during a flush, which leaves a margin of two.
 * But on a LUN that is slower than its writers, more unflushed data only makes each flush longer, and a guest's flush,
 * a handoff and a reload all wait for one.  So a slow flush stops the growth, and a very slow one halves the budget.
 */
#ifndef CSV_LIB_KEEP_BUDGET_H
#define CSV_LIB_KEEP_BUDGET_H

#include <stddef.h>
#include <stdint.h>

#define KEEP_SLOW_FLUSH_NS 500000000ull
#define KEEP_VERY_SLOW_FLUSH_NS 1000000000ull
#define KEEP_REVIEW_TICKS 30u

/* least <= goal <= limit <= most.  `held` in the calls is what all copies and writes in flight take, at most `limit`. */
struct keep_budget {
	size_t least, most;
	size_t goal;   /* decides when a flush starts */
	size_t limit;  /* decides when a write waits.  It follows a falling goal only as the copies go */
	size_t needed; /* the most that a flush has asked for since the last review */
	unsigned ticks;
};

void keep_budget_init(struct keep_budget *b, size_t least, size_t most, size_t held);
/* A flush has succeeded after `ns`, and `written` pages were written meanwhile. */
void keep_budget_flushed(struct keep_budget *b, uint64_t ns, uint64_t written, size_t held);
/* Once a second.  The budget falls to what the recent flushes have needed. */
void keep_budget_tick(struct keep_budget *b, size_t held);

static inline bool keep_budget_has_room(const struct keep_budget *b, size_t held, size_t pages)
{
	return held + pages <= b->limit;
}

/* `own`: the part of `held` that is the writer's owner's, or 0 if it has no owner. */
static inline bool keep_budget_in_share(const struct keep_budget *b, size_t held, size_t own)
{
	return own <= 2 * (b->limit - held);
}

/* `kept` and `own` count only copies, because a flush frees nothing else. */
static inline bool keep_budget_wants_flush(const struct keep_budget *b, size_t kept, size_t own)
{
	return kept > b->goal / 2 || own > b->goal / 3;
}

#endif
