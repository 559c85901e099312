/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A run of creates.  A new inode needs the lock of its block, and that block in the cache.  After a few creates, a
 * request of our own gets both for the blocks that come next.  It works twice as far ahead as the run is long.
 */
#include "fs/lock/ahead.h"
#include "fs/lock/volume.h"
#include "fs/ops/ahead.h"

#define RUN_MIN 4u    /* fewer creates take no lock that they do not use */
#define AHEAD_MAX 64u /* blocks; the end of a run leaves up to this many locks unused */

/* It waits for no lock: if the group has gone, so have the creates. */
static enum csv_err refill_body(struct csv_freq *r)
{
	struct csv_ahead *a = &r->m->ahead;
	struct csv_fs *fs = &r->m->fs;
	uint32_t ag = csv_fs_ag_of(fs, r->ref.ino);
	unsigned run = a->creates, want = run < AHEAD_MAX / 2 ? 2 * run : AHEAD_MAX;
	uint64_t blocks[AHEAD_MAX];

	if (!csv_hold_cached(&r->op, CSV_VOLUME_RES, CSV_PR) || fs->stale ||
	    !csv_hold_cached(&r->op, csv_res(CSV_RES_AG, ag), CSV_EX))
		return CSV_OK;
	a->until_refill = (int)want / 2;
	csv_spares_grow(fs, ag, want);
	csv_locks_ahead(r->m->locks, blocks, csv_spares_list(fs, ag, blocks, want), CSV_EX);
	csv_spares_read(fs, ag, want);
	return CSV_OK;
}

static void refill_ended(struct csv_freq *r)
{
	r->m->ahead.refilling = false;
}

void ahead_created(struct csv_freq *r)
{
	struct csv_ahead *a = &r->m->ahead;
	struct csv_freq *refill;

	if (++a->creates < RUN_MIN || --a->until_refill > 0 || atomic_exchange(&a->refilling, true))
		return;
	refill = freq_new_own(r->m, refill_body);
	if (!refill) {
		a->refilling = false;
		return;
	}
	refill->ref = r->attr.ref;
	refill->slow = true;
	refill->cleanup = refill_ended;
	freq_start(refill);
}

static void waiter_ended(struct csv_freq *r)
{
	if (--r->m->ahead.waiters == 0)
		r->m->ahead.turn = 0;
}

void ahead_spread(struct csv_freq *r)
{
	struct csv_ahead *a = &r->m->ahead;
	struct csv_fs *fs = &r->m->fs;
	uint64_t blocks[CSV_SPARES_MAX];
	unsigned n;

	if (!r->cleanup) {
		r->cleanup = waiter_ended;
		a->waiters++;
	}
	if (a->waiters == 1)
		return;
	n = csv_spares_list(fs, csv_fs_ag_of(fs, r->ctx.need_ino), blocks, CSV_SPARES_MAX);
	for (unsigned i = 0; i < n; i++) {
		uint64_t block = blocks[++a->turn % n];

		if (!freq_has_needed(r, block)) {
			r->ctx.need_ino = block;
			return;
		}
	}
}

void ahead_tick(struct csv_mount *m)
{
	struct csv_ahead *a = &m->ahead;

	a->creates = a->creates / 2;
	if (a->creates < RUN_MIN)
		a->until_refill = 0;
	if (!atomic_exchange(&a->unlinking, false))
		a->dir = 0;
}
