/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The destination takes the leases up that the source has given it.
 *
 * The source answers as soon as the commit is durable.  Then it brings the lease blocks home and gives up lease.I, and
 * the destination has to wait for that before it may write a block, but not before it may serve the VM: the guest's
 * first write waits for the run mark (H6), which is such a write.  So the destination takes up ahead of lease.I,
 * answers, and fetches it then (csv_ho_secure).  It reads the blocks behind it: what they say counts.
 */
#include <stdlib.h>

#include "fs/journal/journal.h"
#include "fs/handoff/handoff_op.h"
#include "fs/lease/lease_move.h"
#include "fs/lock/volume.h"
#include "lib/base/bug.h"

#define LOOK_NS 100000000ull /* so long a look counts: a lost path is noticed much later */

static enum csv_err take_up(struct ho_op *j)
{
	struct ho_bundle *b = j->b;
	enum csv_err err = csv_ho_read_leases(j);

	for (unsigned i = j->first; i < j->end && err == CSV_OK; i++) {
		if (!csv_ho_is_ours(b, &j->lease[i]))
			return CSV_STALE;
	}
	for (unsigned i = j->first; i < j->end && err == CSV_OK; i++) {
		b->file[i].epoch = j->lease[i].epoch;
		csv_ho_name_taker(j->hs, b, &j->lease[i]);
		if (!b->file[i].share)
			err = csv_lease_adopt(j->hs->cfg.leases, &j->run.op, &j->lease[i], &b->file[i].share);
	}
	return err;
}

/* ---- ahead of lease.I ---- */

/*
 * The answer to the commit was ordered, with the new epochs: nothing else in the leases has changed since this node
 * armed.  Pass-through disks need the run mark before the answer, and that needs lease.I.  A commit that was found out
 * from disk (RESOLVE) brings no epochs.
 */
static bool is_told(const struct ho_bundle *b)
{
	for (unsigned i = 0; i < b->nfiles; i++) {
		const struct ho_file *f = &b->file[i];

		if (!f->armed.block || f->epoch <= f->armed.epoch || *f->claim.lun)
			return false;
	}
	return true;
}

/*
 * One look at the LUN: a node that has lost it must not take up, however sure it is of what it would read.  It is made
 * while the source commits, and once more if that takes longer than usual.
 */
static enum csv_err look_at_lun(const struct csv_handoffs *hs, const struct ho_bundle *b)
{
	const struct ho_file *f = &b->file[0];
	struct csv_lease l;
	enum csv_err err = csv_lease_peek(hs->cfg.fs, f->ref, f->block, &l);

	if (err != CSV_OK)
		return err;
	return csv_ho_is_ours(b, &l) || csv_ho_is_life(&l, &b->src) ? CSV_OK : CSV_STALE; /* the source: not home yet */
}

void csv_ho_look_ahead(struct csv_handoffs *hs, struct ho_bundle *b)
{
	if (!b->armed || csv_volume_pin(hs->cfg.locks, csv_ho_now_ns(hs)) != CSV_OK)
		return; /* frozen: ACTIVATE waits for that */
	if (look_at_lun(hs, b) == CSV_OK)
		b->looked_ns = csv_ho_now_ns(hs);
	csv_volume_unpin(hs->cfg.locks);
}

/* Of what was taken up half-way nothing is left; the blocks stay as they are. */
static void drop_all(struct csv_handoffs *hs, struct ho_bundle *b)
{
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (b->file[i].share)
			csv_lease_gone(hs->cfg.leases, b->file[i].ref, b->id);
	}
	csv_ho_drop_shares(hs, b);
}

/* By the names that the blocks will bear; nothing is read or written. */
static enum csv_err adopt_all(struct csv_handoffs *hs, struct ho_bundle *b)
{
	static const struct timespec as_it_was;
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; i < b->nfiles && err == CSV_OK; i++) {
		struct ho_file *f = &b->file[i];
		struct csv_lease l = f->armed;

		csv_ho_name_holder(&l, &b->dst, b->id, as_it_was);
		csv_ho_name_taker(hs, b, &l);
		l.epoch = f->epoch;
		if (!f->share)
			err = csv_lease_adopt(hs->cfg.leases, NULL, &l, &f->share);
	}
	return err;
}

/* lease.I has come. */
static enum csv_err secure(struct ho_op *j)
{
	struct ho_file *f = &j->b->file[j->first];
	const struct csv_lease *l = &j->lease[j->first];
	enum csv_err err = csv_ho_read_leases(j);

	if (err == CSV_OK && !csv_ho_is_ours(j->b, l))
		err = CSV_STALE;
	if (err != CSV_OK)
		return err;
	pthread_mutex_lock(&j->hs->mutex); /* the handoffs' thread may be in csv_ho_keep() */
	f->epoch = l->epoch;
	pthread_mutex_unlock(&j->hs->mutex);
	if (csv_lease_is_late(j->hs->cfg.leases, f->ref))
		csv_lease_secure(j->hs->cfg.leases, &j->run.op, l);
	return CSV_OK;
}

/* until_ns 0: what has not come by now is taken back. */
static enum csv_err end_fetch(struct csv_handoffs *hs, struct ho_bundle *b, uint64_t until_ns)
{
	enum csv_err err = csv_ho_await_each(b, b->ahead, until_ns);

	free(b->ahead);
	b->ahead = NULL;
	csv_volume_unpin(hs->cfg.locks);
	return err;
}

/* volume.0 stays pinned until the locks are there: a freeze comes before the job or after it. */
static enum csv_err begin_fetch(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = csv_volume_pin(hs->cfg.locks, UINT64_MAX);

	if (err != CSV_OK)
		return err;
	b->ahead = calloc(b->nfiles, sizeof(struct ho_op *));
	CSV_ASSERT(b->ahead);
	csv_ho_begin_each(hs, b, CSV_RES_LEASE, CSV_EX, secure, b->ahead);
	return CSV_OK;
}

/* The locks are on their way while we look. */
static enum csv_err take_up_ahead(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = adopt_all(hs, b);

	if (err == CSV_OK)
		err = begin_fetch(hs, b);
	if (err == CSV_OK && (!b->looked_ns || csv_ho_now_ns(hs) - b->looked_ns > LOOK_NS))
		err = look_at_lun(hs, b);
	if (err != CSV_OK && b->ahead)
		(void)end_fetch(hs, b, 0);
	if (err != CSV_OK)
		drop_all(hs, b);
	return err;
}

void csv_ho_secure(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err;

	CSV_STOP("ACTIVATE", "ahead");
	csv_ho_fetch_rest(hs, b);
	err = end_fetch(hs, b, UINT64_MAX);
	if (err != CSV_OK && csv_fs_state(hs->cfg.fs) == CSV_OK)
		csv_fs_withdraw(hs->cfg.fs, err, "a lease that was handed to this node cannot be held");
}

void csv_ho_secure_again(struct csv_handoffs *hs, struct ho_bundle *b)
{
	bool late = false;

	for (unsigned i = 0; i < b->nfiles; i++)
		late |= b->here && csv_lease_is_late(hs->cfg.leases, b->file[i].ref);
	if (late && begin_fetch(hs, b) == CSV_OK)
		csv_ho_secure(hs, b);
}

/* ---- jobs ---- */

enum csv_ho_job_end csv_ho_activate(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = csv_ho_find_leases(hs, b);

	if (err == CSV_OK && is_told(b))
		err = take_up_ahead(hs, b);
	else if (err == CSV_OK)
		err = csv_ho_run_each(hs, b, CSV_RES_LEASE, CSV_EX, take_up);
	if (err != CSV_OK)
		return csv_ho_no(b, err, "the leases cannot be taken up: %s", csv_err_text(err));
	CSV_STOP("ACTIVATE", "taken");
	return csv_ho_take_luns(hs, b);
}

/*
 * Another volume than the deciding one, whose source died before it had given its leases away, and was recovered: what
 * still names it is taken.  Those of the deciding volume say whose the disks are.
 */
static enum csv_err seize_one(struct csv_txn *txn, struct ho_bundle *b, unsigned i)
{
	static const struct timespec as_it_is;
	struct ho_file *f = &b->file[i];
	struct csv_lease l;
	enum csv_err err = csv_lease_read(csv_txn_fs(txn), f->ref, f->block, &l);

	if (err != CSV_OK || csv_ho_is_ours(b, &l))
		return err;
	if (!csv_ho_is_life(&l, &b->src))
		return CSV_STALE;
	csv_ho_name_holder(&l, &b->dst, b->id, as_it_is);
	return csv_lease_write(txn, &l);
}

static enum csv_err take_all(struct ho_op *j)
{
	struct csv_fs *fs = j->hs->cfg.fs;
	struct csv_txn *txn;
	enum csv_err err = csv_txn_begin(fs, 0, &txn);

	if (err != CSV_OK)
		return err;
	for (unsigned i = 0; i < j->b->nfiles && err == CSV_OK; i++)
		err = seize_one(txn, j->b, i);
	if (err != CSV_OK) {
		csv_txn_abort(txn);
		return err;
	}
	err = csv_journal_commit(fs, csv_txn_end(txn));
	return err == CSV_OK ? take_up(j) : err;
}

enum csv_ho_job_end csv_ho_seize(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = csv_ho_find_leases(hs, b);

	if (err == CSV_OK)
		err = csv_ho_run(hs, b, CSV_RES_LEASE, CSV_EX, take_all);
	if (err != CSV_OK)
		return csv_ho_no(b, err, "the leases cannot be taken: %s", csv_err_text(err));
	return CSV_HO_JOB_OK;
}
