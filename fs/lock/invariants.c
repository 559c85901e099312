/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The invariants of one lock in the cache.  They hold whenever the cache's mutex is free, also after the volume is out.
 *
 * An exclusive hold does not rule out pins or further EX holds, because csv_hold_keep() and csv_locks_borrow() ignore
 * it.
 */
#include "fs/lock/cache_int.h"

const char *csv_lock_violation(const struct csv_lock *l)
{
	enum csv_mode kept = l->state == LOCK_DEMOTING ? l->target : l->mode;

	if (l->state == LOCK_REQUESTING && l->mode != CSV_NL)
		return "a lock is requested only from NL (L7)";
	if (l->state == LOCK_DEMOTING && l->target != CSV_NL && l->target != (l->mode >= CSV_PW ? CSV_PR : CSV_CR))
		return "a lock goes down to NL, from EX or PW to PR, or from PR to CR";
	if ((l->holds[LOCK_EX] || l->pins[LOCK_EX]) && kept < CSV_PW && !l->implied)
		return "a lock with an EX hold or pin stays in EX";
	if ((l->holds[LOCK_PR] || l->pins[LOCK_PR]) && kept == CSV_NL)
		return "a lock with a PR hold or pin stays above NL";
	if ((uint64_t)l->holds[LOCK_PR] + l->holds[LOCK_EX] > l->refs)
		return "each hold has a reference to its lock";
	if (!l->refs && !csv_list_empty(&l->waiters))
		return "each waiting operation has a reference to its lock";
	if (l->excl && (!l->holds[LOCK_EX] || l->holds[LOCK_PR] || lock_counted(l)))
		return "an exclusive hold is in EX, without readers or open directories";
	if (l->implied && !l->excl)
		return "only an exclusive hold does without a grant";
	if (l->only_here && kept != CSV_EX)
		return "only an inode in EX is known to be open on no other node";
	if (l->guard != GUARD_NONE && !lock_counted(l))
		return "only the lock of an open directory is guarded";
	if (l->guard == GUARD_PINNED && !lock_pinned(l))
		return "a guarded directory has its pin";
	return NULL;
}
