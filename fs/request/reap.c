/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The end of an inode without links (U4): whoever gets open.I EX without waiting frees
 * it, the unlinker or the last one to close it.  Who does not get it leaves the inode on
 * the orphan list, for the last closer or a recovery.  A dead node closes nothing: after each recovery every node looks
 * through its own list, for whoever unlinked it may be another than the one that replayed the opener.
 */
#include <pthread.h>
#include <stdlib.h>

#include "fs/data/share.h"
#include "fs/request/orphans.h"
#include "fs/request/retired.h"
#include "fs/request/steps.h"
#include "lib/base/bug.h"
#include "lib/base/log.h"

#define IN_USE_PAUSES 100u /* of 50 ms */
#define LEASE_TURN_MS 1000u
#define CLOSE_PAUSES 5u /* the kernel sends RELEASE after close(2) has returned */

enum csv_err reap_hold_lease(struct csv_freq *r, uint64_t ino)
{
	enum csv_err err = csv_hold_within(&r->op, csv_res(CSV_RES_LEASE, ino), LEASE_TURN_MS);

	return err == CSV_BUSY ? freq_pause(r) : err == CSV_WAIT ? CSV_OK : err;
}

/* The other locks that freeing the inode in r->attr takes. BUSY: somebody has it open. */
static enum csv_err hold_unused(struct csv_freq *r)
{
	enum csv_err err = csv_hold_noqueue(&r->op, csv_res(CSV_RES_OPEN, r->attr.ref.ino), CSV_EX);

	if (err != CSV_OK && err != CSV_WAIT)
		return err;
	if (r->attr.lease)
		TRY(reap_hold_lease(r, r->attr.ref.ino));
	return freq_missing(r);
}

/*
 * Locks of the inode itself and, if it is an image, its lease. BUSY: somebody has it open.  *gone: it has been freed,
 * and its block may be another inode by now, which is none of our business: open.I is not touched, or who frees that
 * one in the same moment, as all nodes do after a recovery, would take it for open.
 */
static enum csv_err hold_inode(struct csv_freq *r, bool *gone)
{
	enum csv_err err;

	TRY(freq_hold(r, CSV_RES_INODE, r->victim.ino, CSV_EX));
	TRY(freq_missing(r));
	err = csv_getattr(&r->ctx, r->victim, &r->attr);
	*gone = err == CSV_STALE;
	if (err != CSV_OK)
		return *gone ? CSV_OK : err;
	if (r->attr.nlink > 0)
		return CSV_BUSY; /* it has got a name again: a rename may bring it back before we come */
	return hold_unused(r);
}

static enum csv_err hold_groups(struct csv_freq *r)
{
	struct csv_fs *fs = &r->m->fs;
	enum csv_err err = CSV_OK;

	if (r->groups.required.n == 0) {
		csv_fs_lock_shared(fs);
		err = csv_inode_groups(fs, r->victim, &r->groups.required);
		csv_fs_unlock(fs);
	}
	if (err != CSV_OK && err != CSV_STALE)
		return err;
	TRY(freq_hold_ags(r));
	return r->ctx.keep_blocks ? CSV_OK : freq_missing(r);
}

static enum csv_err reap_body(struct csv_freq *r);

/*
 * The inode cannot be freed at once. The caller gets its answer now, because the kernel keeps the directory locked
 * until then; a request of our own waits. Without memory for that, the inode stays on the orphan list.
 */
static enum csv_err reap_later(struct csv_freq *r)
{
	struct csv_freq *later = freq_new_own(r->m, reap_body);

	if (!later)
		return CSV_NOMEM;
	later->victim = r->victim;
	later->succeeded = true;
	csv_op_done(&r->op); /* open.I EX would make it think that the file is open */
	freq_again(later);
	return CSV_OK;
}

static enum csv_err reap(struct csv_freq *r)
{
	enum csv_err err;
	bool gone;

	TRY(hold_inode(r, &gone));
	if (gone)
		return csv_inode_destroy(&r->ctx, r->victim); /* only its entry is left */
	TRY(hold_groups(r));
	if (r->ctx.keep_blocks)
		return reap_later(r); /* another node does not give a group up */
	err = csv_file_condemn(r->m->data, r->victim);
	/* No handle is left to free it later. Its last user is an answered request or a flush, which ends soon. */
	if (err == CSV_BUSY && r->pauses < IN_USE_PAUSES)
		return r->front ? reap_later(r) : freq_pause(r);
	TRY(err);
	err = csv_inode_destroy(&r->ctx, r->victim);
	csv_file_bury(r->m->data, r->victim, err == CSV_OK);
	CSV_STOP("REAP", "freed");
	return err;
}

static enum csv_err reap_body(struct csv_freq *r)
{
	enum csv_err err = reap(r);

	/* A count has found no tree node.  Another group, or the blocks that are free by now, may give one. */
	if (err == CSV_NOSPC && r->ctx.counts) {
		retired_note(r->m, r->victim, RETIRED_DELETED);
		return err;
	}
	if (err != CSV_OK && err != CSV_WAIT && err != CSV_BUSY)
		csv_warn("inode %llu has no name and cannot be freed now: %s", (unsigned long long)r->victim.ino,
			 csv_err_text(err));
	return err;
}

enum csv_err reap_then_reply(struct csv_freq *r, struct csv_iref victim)
{
	r->victim = victim;
	r->succeeded = true;
	csv_groups_succeeded(&r->groups, &r->m->ag_hint);
	csv_groups_reset(&r->groups);
	r->groups.impatient = r->front != NULL;
	r->ctx.ags.n = 0;
	r->ctx.counts = false;
	r->rounds = 0;
	if (r->slow)
		return freq_continue(r, reap_body);
	freq_next(r, reap_body);
	return FREQ_LATER;
}

enum csv_err closed_body(struct csv_freq *r)
{
	TRY(freq_hold_attr(r, CSV_PR));
	if (r->attr.nlink > 0) {
		/* After a crash or a handoff, no node knows of them. */
		r->ctx.retired = S_ISREG(r->attr.mode) && csv_share_has_retired(&r->m->fs, r->ref);
		return CSV_OK;
	}
	return reap_then_reply(r, r->ref);
}

/* ---- removing a name on a full volume -------------------------------------------------- */

static bool has_no_name(struct csv_freq *r, struct csv_iref ref)
{
	enum csv_err err = csv_getattr(&r->ctx, ref, &r->attr);

	return err == CSV_STALE || (err == CSV_OK && r->attr.nlink == 0);
}

enum csv_err reap_remove_name(struct csv_freq *r, struct csv_iref victim, reap_remover remove, void *arg)
{
	enum csv_err err = remove(r, arg);

	if (err != CSV_NOSPC || !victim.ino)
		return err;
	TRY(csv_getattr(&r->ctx, victim, &r->attr));
	err = hold_unused(r);
	if (err == CSV_OK)
		err = csv_file_condemn(r->m->data, victim);
	if (err == CSV_BUSY) {
		bool groups_left = r->ctx.need.n && !r->groups.last_attempt;

		return groups_left || r->pauses >= CLOSE_PAUSES ? CSV_NOSPC : freq_pause(r);
	}
	TRY(err);
	r->ctx.victim_unused = true;
	err = remove(r, arg);
	r->ctx.victim_unused = false;
	csv_file_bury(r->m->data, victim, err == CSV_OK && has_no_name(r, victim));
	return err;
}

/* ---- all of our list: at mount, and after each recovery -------------------------------- */

#define REAP_AT_ONCE 256u

struct reaping {
	pthread_mutex_t lock;
	pthread_cond_t wake;
	unsigned running, freed;
};

static enum csv_err own_body(struct csv_freq *r)
{
	enum csv_err err = reap_body(r);

	if (err == CSV_OK) {
		pthread_mutex_lock(&r->u.reaping->lock);
		r->u.reaping->freed++;
		pthread_mutex_unlock(&r->u.reaping->lock);
	}
	return err;
}

static void own_ended(struct csv_freq *r)
{
	struct reaping *all = r->u.reaping;

	pthread_mutex_lock(&all->lock);
	all->running--;
	pthread_cond_signal(&all->wake);
	pthread_mutex_unlock(&all->lock);
}

static void wait_below(struct reaping *all, unsigned limit)
{
	pthread_mutex_lock(&all->lock);
	while (all->running >= limit)
		pthread_cond_wait(&all->wake, &all->lock);
	pthread_mutex_unlock(&all->lock);
}

/* False: no memory; the next round has it. */
static bool start_own(struct csv_mount *m, struct reaping *all, struct csv_iref victim)
{
	struct csv_freq *r = freq_new_own(m, own_body);

	if (!r)
		return false;
	r->victim = victim;
	r->succeeded = true;
	r->slow = true;
	r->cleanup = own_ended;
	r->u.reaping = all;
	pthread_mutex_lock(&all->lock);
	all->running++;
	pthread_mutex_unlock(&all->lock);
	freq_start(r);
	return true;
}

/* Frees those that nobody has open, and then `refs`. */
static void reap_all(struct csv_mount *m, uint32_t slot, struct csv_iref *refs, size_t n)
{
	struct reaping all = { .lock = PTHREAD_MUTEX_INITIALIZER, .wake = PTHREAD_COND_INITIALIZER };

	for (size_t i = 0; i < n && start_own(m, &all, refs[i]); i++)
		wait_below(&all, REAP_AT_ONCE);
	wait_below(&all, 1);
	if (all.freed > 0)
		csv_info("slot %u: %u inodes without a name freed", slot, all.freed);
	free(refs);
}

static enum csv_err reap_own(struct csv_mount *m, struct csv_why *why)
{
	struct csv_iref *refs;
	size_t n;
	enum csv_err err = csv_orphan_list(&m->fs, m->slot, &refs, &n);

	if (err != CSV_OK)
		return csv_fail(why, err, csv_err_mend(err), "orphan list of slot %u cannot be read", m->slot);
	reap_all(m, m->slot, refs, n);
	return CSV_OK;
}

/*
 * Orphans that did not fit on our list are freed where they are.  That makes room to adopt the open ones, and the
 * entries of the freed ones, which then go as any stale entry does.
 */
static void reap_unadopted(struct csv_mount *m, uint32_t slot)
{
	struct csv_iref *refs;
	size_t n;
	enum csv_err err = csv_list_unadopted(m, slot, &refs, &n);

	if (err == CSV_OK) {
		reap_all(m, slot, refs, n);
		err = csv_adopt_orphans(m, slot);
	}
	if (err != CSV_OK && err != CSV_BUSY) /* BUSY: a new mount has the slot, and frees them itself */
		csv_warn("the deleted files of slot %u stay until its next mount: %s", slot, csv_err_text(err));
}

enum csv_err csv_reap_own_orphans(struct csv_mount *m, struct csv_why *why)
{
	uint64_t slots;

	TRY(reap_own(m, why));
	slots = atomic_exchange(&m->unadopted, 0);
	for (uint32_t slot = 0; slot < CSV_SLOTS_MAX; slot++) {
		if (slots >> slot & 1) {
			reap_unadopted(m, slot);
			TRY(reap_own(m, why));
		}
	}
	return CSV_OK;
}
