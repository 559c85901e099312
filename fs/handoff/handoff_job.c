/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The jobs of a handoff: what is read and written on disk.
 *
 * Who may write is decided by one journal transaction over all lease blocks of the bundle: before its commit block is
 * durable the old holder, after it the new one.  So a job that writes ends in one of three ways: OK (durable and home),
 * NO (nothing of it reached the journal), UNKNOWN (the commit did not say; the journal has withdrawn the volume, the
 * slot's recovery will tell).
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/journal/journal.h"
#include "fs/handoff/handoff_op.h"
#include "fs/lease/lease_move.h"
#include "fs/lock/volume.h"
#include "fs/meta/namei.h"
#include "lib/base/bug.h"

#define RECLAIM_NS 5000000000ull /* for lease.I; then the leases are looked at again: somebody may have taken one */

enum csv_ho_job_end csv_ho_no(struct ho_bundle *b, enum csv_err err, const char *fmt, ...)
{
	va_list ap;

	b->err = err;
	va_start(ap, fmt);
	vsnprintf(b->why, sizeof(b->why), fmt, ap);
	va_end(ap);
	return CSV_HO_JOB_NO;
}

static double now_ms(const struct csv_handoffs *hs)
{
	return (double)csv_ho_now_ns(hs) / 1e6;
}

/* ---- looking ---- */

static enum csv_err look_up(struct ho_op *j)
{
	for (unsigned i = 0; i < j->b->nfiles; i++) {
		struct csv_ctx ctx = { .fs = j->hs->cfg.fs };
		struct csv_attr attr;
		enum csv_err err = csv_getattr(&ctx, j->b->file[i].ref, &attr);

		if (err == CSV_OK && !attr.lease)
			err = CSV_INVAL;
		if (err != CSV_OK)
			return err;
		err = csv_ho_look_lun(j->hs, &j->b->file[i]);
		if (err != CSV_OK)
			return err;
		j->b->file[i].block = attr.lease;
		j->b->file[i].size = attr.size;
	}
	return CSV_OK;
}

/* Where the leases lie; also warms the inodes. */
static enum csv_err find_leases_until(struct csv_handoffs *hs, struct ho_bundle *b, uint64_t until_ns)
{
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (!b->file[i].block)
			return csv_ho_run_until(hs, b, CSV_RES_INODE, CSV_PR, look_up, until_ns);
	}
	return CSV_OK;
}

enum csv_err csv_ho_find_leases(struct csv_handoffs *hs, struct ho_bundle *b)
{
	return find_leases_until(hs, b, UINT64_MAX);
}

void csv_ho_warm(struct csv_handoffs *hs, struct ho_bundle *b)
{
	const struct csv_fs *fs = hs->cfg.fs;

	if (b->src.slot != fs->slot || b->src.incarnation != fs->incarnation)
		return;
	/* Nothing is read while another node has the volume for itself. Then the commit reads it. */
	if (csv_volume_pin(hs->cfg.locks, fs->env->mono_ns(fs->env)) != CSV_OK)
		return;
	csv_ho_find_leases(hs, b);
	csv_ho_pin_uses(hs, b);
	csv_volume_unpin(hs->cfg.locks);
}

bool csv_ho_is_life(const struct csv_lease *l, const struct csv_ho_life *life)
{
	return l->mode != CSV_LEASE_NONE && l->slot == life->slot && l->incarnation == life->incarnation;
}

bool csv_ho_is_ours(const struct ho_bundle *b, const struct csv_lease *l)
{
	return csv_ho_is_life(l, &b->dst) && !memcmp(l->handoff, b->id, sizeof(b->id));
}

bool csv_ho_is_sources(const struct ho_bundle *b, const struct ho_file *f, const struct csv_lease *l)
{
	return csv_ho_is_life(l, &b->src) && (!l->run || (!b->went && l->epoch <= f->epoch));
}

static enum csv_ho_job_end arm(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = csv_ho_find_leases(hs, b);

	for (unsigned i = 0; i < b->nfiles && err == CSV_OK; i++)
		err = csv_lease_peek(hs->cfg.fs, b->file[i].ref, b->file[i].block, &b->file[i].armed);
	if (err != CSV_OK)
		return csv_ho_no(b, err, "the files cannot be served here: %s", csv_err_text(err));
	return csv_ho_may_take_luns(hs, b) == CSV_OK ? CSV_HO_JOB_OK : CSV_HO_JOB_NO;
}

/* Without locks: nobody can be writing these leases now. */
static enum csv_ho_job_end resolve(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = csv_ho_find_leases(hs, b);
	unsigned dst = 0, src = 0;
	struct csv_lease l;

	for (unsigned i = 0; i < b->nfiles && err == CSV_OK; i++) {
		err = csv_lease_peek(hs->cfg.fs, b->file[i].ref, b->file[i].block, &l);
		dst += err == CSV_OK && csv_ho_is_ours(b, &l);
		src += err == CSV_OK && csv_ho_is_sources(b, &b->file[i], &l);
	}
	if (err != CSV_OK) {
		csv_ho_no(b, err, "the leases cannot be read: %s", csv_err_text(err));
		return CSV_HO_JOB_UNKNOWN;
	}
	b->found = dst ? CSV_HO_EV_IS_DST : src ? CSV_HO_EV_IS_SRC : CSV_HO_EV_IS_OTHER;
	if (dst && src)
		csv_error("handoff %02x%02x%02x%02x: %u leases have moved, %u have not", b->id[0], b->id[1], b->id[2],
			  b->id[3], dst, src);
	return CSV_HO_JOB_OK;
}

/* ---- giving ---- */

void csv_ho_name_holder(struct csv_lease *l, const struct csv_ho_life *to, const uint8_t *id, struct timespec mtime)
{
	l->mode = CSV_LEASE_EXCLUSIVE;
	l->epoch++;
	l->slot = to->slot;
	l->incarnation = to->incarnation;
	l->nodeid = to->nodeid;
	memcpy(l->node, to->node, sizeof(l->node));
	l->run = false;
	if (id)
		memcpy(l->handoff, id, sizeof(l->handoff));
	else
		memset(l->handoff, 0, sizeof(l->handoff));
	if (mtime.tv_sec)
		l->mtime = l->ctime = mtime;
}

/* In the transaction, which nobody else's can overlap: what the block says now counts, not what is remembered. */
static enum csv_err give_one(struct csv_txn *txn, struct ho_bundle *b, unsigned i, bool back, struct timespec mtime)
{
	struct ho_file *f = &b->file[i];
	struct csv_lease l;
	enum csv_err err = csv_lease_read(csv_txn_fs(txn), f->ref, f->block, &l);

	if (err != CSV_OK)
		return err;
	if (back && csv_ho_is_sources(b, f, &l)) {
		f->epoch = l.epoch;
		return CSV_OK; /* given back by one who could not tell any more */
	}
	if (back ? !csv_ho_is_ours(b, &l) : !csv_ho_is_life(&l, &b->src))
		return CSV_STALE;
	if (back && !csv_ho_may_return(l.run))
		return CSV_BUSY;
	csv_ho_name_holder(&l, back ? &b->src : &b->dst, back ? NULL : b->id, mtime);
	f->epoch = l.epoch;
	return csv_lease_write(txn, &l);
}

/* Only a commit that nobody has been promised may be given up; then until the last moment at which it can. */
static bool too_late(const struct csv_handoffs *hs, const struct ho_bundle *b)
{
	return csv_ho_now_ns(hs) > b->until_ns;
}

/*
 * csvlockd was lost after it had ordered the commit.  If all have died, nobody knows of the handoff any more, and the
 * destination looks at the leases as soon as there is a csvlockd again: what it finds then must stay so.
 */
static bool is_forgotten(struct csv_handoffs *hs, const struct ho_bundle *b)
{
	bool named;

	pthread_mutex_lock(&hs->mutex);
	named = b->named;
	pthread_mutex_unlock(&hs->mutex);
	return !named && b->until_ns != UINT64_MAX;
}

/* The point of no return: one transaction, all leases. lease.I EX is held or pinned for each. */
static enum csv_ho_job_end give(struct csv_handoffs *hs, struct ho_bundle *b, bool back, const struct timespec *mtime)
{
	struct csv_fs *fs = hs->cfg.fs;
	struct csv_txn *txn;
	enum csv_err err = csv_txn_begin(fs, 0, &txn);
	uint64_t tid;

	if (err != CSV_OK)
		return csv_ho_no(b, err, "no transaction: %s", csv_err_text(err));
	for (unsigned i = 0; i < b->nfiles && err == CSV_OK; i++)
		err = give_one(txn, b, i, back, mtime[i]);
	if (err == CSV_OK && !back && too_late(hs, b))
		err = CSV_TIMEOUT;
	if (err == CSV_OK && !back && is_forgotten(hs, b))
		err = CSV_NOTCONN;
	if (err != CSV_OK) {
		csv_txn_abort(txn);
		if (err == CSV_NOTCONN)
			return csv_ho_no(b, err, "csvlockd was lost before the commit began");
		if (err == CSV_TIMEOUT)
			return csv_ho_no(b, err, "the journal was not ready in time");
		if (err == CSV_BUSY)
			return csv_ho_no(b, err, "the VM has written at the destination");
		return csv_ho_no(b, err, "the leases are not as they should be: %s", csv_err_text(err));
	}
	tid = csv_txn_end(txn);
	CSV_STOP(back ? "RETURN" : "COMMIT", "transaction");
	err = csv_journal_commit(fs, tid);
	if (err != CSV_OK) {
		csv_ho_no(b, err, "the commit's answer did not come: %s", csv_err_text(err));
		return CSV_HO_JOB_UNKNOWN;
	}
	return CSV_HO_JOB_OK;
}

/* Whoever gets lease.I next reads the block from the LUN. A failure has withdrawn the volume; the commit stands. */
static void bring_home(struct csv_handoffs *hs, const struct ho_bundle *b)
{
	struct csv_res res[CSV_HO_FILES_MAX];

	for (unsigned i = 0; i < b->nfiles; i++)
		res[i] = csv_res(CSV_RES_LEASE, b->file[i].ref.ino);
	csv_journal_sync_many(hs->cfg.fs, res, b->nfiles);
}

/*
 * The leases are another node's now, durably.  Its process may lock the images' bytes as soon as it hears so: what our
 * handles had locked must be gone by then, whether we live to see them unlock or not.  csvlockd orders what we send,
 * and the answer to this job comes after it.
 */
static void drop_ranges(struct csv_handoffs *hs, const struct ho_bundle *b)
{
	for (unsigned i = 0; i < b->nfiles; i++)
		hs->cfg.ranges(hs->cfg.arg, b->file[i].ref, true);
}

static void let_go(struct csv_handoffs *hs, struct ho_bundle *b)
{
	bring_home(hs, b);
	for (unsigned i = 0; i < b->nfiles; i++)
		csv_lease_gone(hs->cfg.leases, b->file[i].ref, b->id);
}

void csv_ho_committed(struct csv_handoffs *hs, struct ho_bundle *b)
{
	b->given = false;
	let_go(hs, b);
	CSV_STOP("COMMIT", "home");
}

/* How long the guest has been silent, ms; 0: it has never done any I/O. */
static double silence(const struct csv_handoffs *hs, const struct ho_bundle *b)
{
	uint64_t last = b->closed_io_ns;

	for (unsigned i = 0; i < b->nfiles; i++) {
		uint64_t ns = hs->cfg.last_io(hs->cfg.arg, b->file[i].ref);

		if (ns > last)
			last = ns;
	}
	return last ? now_ms(hs) - (double)last / 1e6 : 0;
}

/* Nothing is in flight, all is told and on the LUN, and the leases are ours to give. The gate is closed. */
static enum csv_ho_job_end hold(struct csv_handoffs *hs, struct ho_bundle *b, struct timespec *mtime)
{
	enum csv_err err = b->late ? CSV_TIMEOUT : find_leases_until(hs, b, b->until_ns);

	for (unsigned i = 0; i < b->nfiles && err == CSV_OK; i++) {
		if (!csv_lease_held(hs->cfg.leases, b->file[i].ref, NULL))
			err = CSV_STALE; /* or lease.I may not even be pinned here */
		else if (csv_lease_is_barred(hs->cfg.leases, b->file[i].ref))
			return csv_ho_no(b, CSV_BUSY, "a checkpoint is changing the VM's disks");
	}
	if (err != CSV_OK && err != CSV_TIMEOUT)
		return csv_ho_no(b, err, "not all leases are this node's: %s", csv_err_text(err));
	if (err == CSV_OK)
		err = csv_ho_quiet(hs, b, b->until_ns, mtime);
	if (err == CSV_TIMEOUT)
		return csv_ho_no(b, err,
				 "writes were still on their way to the LUN when the time for the commit was over");
	if (err != CSV_OK)
		return csv_ho_no(b, err, "writes cannot be brought to the LUN: %s", csv_err_text(err));
	return CSV_HO_JOB_OK;
}

static void note_given(struct csv_handoffs *hs, struct ho_bundle *b)
{
	/* Without a hook (pull.c) the source has unlocked already, and what it locks later has to meet the
	 * destination's: so its QEMU finds that the guest has left. */
	if (!b->implicit)
		drop_ranges(hs, b);
	b->given = b->went = true;
}

static enum csv_ho_job_end commit(struct csv_handoffs *hs, struct ho_bundle *b)
{
	struct timespec mtime[CSV_HO_FILES_MAX];
	double from = now_ms(hs), quiet_at;
	enum csv_ho_job_end end = hold(hs, b, mtime);

	if (end != CSV_HO_JOB_OK)
		return end;
	quiet_at = now_ms(hs);
	CSV_STOP("COMMIT", "quiet");
	end = give(hs, b, false, mtime);
	if (end != CSV_HO_JOB_OK)
		return end;
	CSV_STOP("COMMIT", "durable");
	note_given(hs, b);
	b->times = (struct csv_ho_times){ .drain = quiet_at - from,
					  .journal = now_ms(hs) - quiet_at,
					  .silence = silence(hs, b) };
	return CSV_HO_JOB_OK;
}

/* The leases are read at home, so a transaction that was not durable at the crash is durable then. */
enum csv_ho_job_end csv_ho_finish_commit(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = csv_volume_pin(hs->cfg.locks, UINT64_MAX);
	struct csv_lease l;
	bool moved = true;

	if (err != CSV_OK)
		return CSV_HO_JOB_UNKNOWN;
	bring_home(hs, b);
	err = csv_ho_find_leases(hs, b);
	for (unsigned i = 0; i < b->nfiles && moved && err == CSV_OK; i++) {
		err = csv_lease_peek(hs->cfg.fs, b->file[i].ref, b->file[i].block, &l);
		moved = err == CSV_OK && csv_ho_is_ours(b, &l);
		if (moved)
			b->file[i].epoch = l.epoch;
	}
	csv_volume_unpin(hs->cfg.locks);
	if (err != CSV_OK)
		csv_fs_withdraw(hs->cfg.fs, err, "cannot read the leases of an interrupted handoff");
	if (csv_fs_state(hs->cfg.fs) != CSV_OK)
		return CSV_HO_JOB_UNKNOWN;
	if (moved)
		note_given(hs, b);
	return moved ? CSV_HO_JOB_OK : CSV_HO_JOB_NO;
}

/* ---- back ---- */

static bool all_held(struct csv_handoffs *hs, const struct ho_bundle *b)
{
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (!csv_lease_held(hs->cfg.leases, b->file[i].ref, NULL))
			return false;
	}
	return true;
}

/* H12: once lease.I has gone, the source may keep it for as long as its VM runs.  A successor must not wait for it. */
static void note_returned(struct csv_handoffs *hs, struct ho_bundle *b)
{
	bring_home(hs, b);
	b->returned = true;
	csv_ho_keep(hs, b);
}

/* The leases name us, or still the source, and we have never taken them up: nothing here has written. */
static enum csv_err give_untaken(struct ho_op *j)
{
	struct timespec mtime[CSV_HO_FILES_MAX] = { 0 };
	enum csv_ho_job_end end = give(j->hs, j->b, true, mtime);

	if (end != CSV_HO_JOB_OK)
		return end == CSV_HO_JOB_UNKNOWN ? CSV_INTERNAL : j->b->err;
	note_returned(j->hs, j->b);
	return CSV_OK;
}

static enum csv_ho_job_end give_back(struct csv_handoffs *hs, struct ho_bundle *b)
{
	struct timespec mtime[CSV_HO_FILES_MAX];
	enum csv_ho_job_end end;
	enum csv_err err;

	if (b->returned || !all_held(hs, b)) {
		err = b->returned ? CSV_OK : csv_ho_find_leases(hs, b);
		if (err == CSV_OK && !b->returned)
			err = csv_ho_run(hs, b, CSV_RES_LEASE, CSV_EX, give_untaken);
		if (err == CSV_INTERNAL)
			return CSV_HO_JOB_UNKNOWN;
		if (err != CSV_OK)
			return csv_ho_no(b, err, "the leases cannot be given back: %s", csv_err_text(err));
		for (unsigned i = 0; i < b->nfiles; i++) { /* of an ACTIVATE that came half-way */
			if (csv_lease_held(hs->cfg.leases, b->file[i].ref, NULL))
				csv_lease_gone(hs->cfg.leases, b->file[i].ref, b->id);
		}
		csv_ho_drop_shares(hs, b);
		return CSV_HO_JOB_OK;
	}
	err = csv_ho_quiet(hs, b, UINT64_MAX, mtime);
	if (err != CSV_OK)
		return csv_ho_no(b, err, "writes cannot be brought to the LUN: %s", csv_err_text(err));
	CSV_STOP("RETURN", "quiet");
	end = give(hs, b, true, mtime);
	if (end != CSV_HO_JOB_OK)
		return end;
	CSV_STOP("RETURN", "durable");
	drop_ranges(hs, b);
	note_returned(hs, b);
	let_go(hs, b);
	CSV_STOP("RETURN", "gone");
	csv_ho_drop_shares(hs, b);
	return CSV_HO_JOB_OK;
}

/* LEASED: another VM has one of them, or has had it.  Without lease.I, which that one keeps for as long as it runs. */
static enum csv_err none_is_taken(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = csv_ho_find_leases(hs, b);
	struct csv_lease l;

	for (unsigned i = 0; i < b->nfiles && err == CSV_OK; i++) {
		err = csv_lease_peek(hs->cfg.fs, b->file[i].ref, b->file[i].block, &l);
		if (err == CSV_OK && !csv_ho_is_ours(b, &l) && !csv_ho_is_sources(b, &b->file[i], &l))
			err = CSV_LEASED;
	}
	return err;
}

/* The destination is dead and recovered: lease.I can be had, and its leases be read and written here (H6). */
static enum csv_err take_back(struct ho_op *j)
{
	struct timespec mtime[CSV_HO_FILES_MAX] = { 0 };
	struct csv_handoffs *hs = j->hs;
	struct ho_bundle *b = j->b;
	enum csv_ho_job_end end = give(hs, b, true, mtime);
	enum csv_err err;

	if (end != CSV_HO_JOB_OK)
		return end == CSV_HO_JOB_UNKNOWN ? CSV_INTERNAL : b->err == CSV_STALE ? CSV_LEASED : b->err;
	bring_home(hs, b);
	err = csv_ho_read_leases(j);
	if (err != CSV_OK)
		return err; /* the next try finds them given back */
	for (unsigned i = 0; i < b->nfiles && err == CSV_OK; i++) {
		b->file[i].epoch = j->lease[i].epoch; /* the one who gave them back may not have lived to tell */
		err = csv_lease_again(hs->cfg.leases, &j->run.op, &j->lease[i], b->id);
	}
	if (err != CSV_OK) /* some of them are held and some are not: no try can mend that */
		csv_fs_withdraw(hs->cfg.fs, err, "a lease that was taken back cannot be held");
	return err;
}

static enum csv_ho_job_end reclaim(struct csv_handoffs *hs, struct ho_bundle *b)
{
	struct csv_env *env = hs->cfg.fs->env;
	enum csv_err err = none_is_taken(hs, b);

	if (err == CSV_OK)
		err = csv_ho_run_until(hs, b, CSV_RES_LEASE, CSV_EX, take_back, env->mono_ns(env) + RECLAIM_NS);
	if (err == CSV_LEASED)
		return csv_ho_no(b, err, "another VM has been started on a disk since the destination failed");
	if (err == CSV_BUSY)
		return csv_ho_no(b, err, "the VM has written at the destination");
	if (err != CSV_OK) {
		csv_ho_no(b, err, "the leases cannot be taken back: %s", csv_err_text(err));
		return CSV_HO_JOB_UNKNOWN;
	}
	csv_ho_luns_again(hs, b);
	return CSV_HO_JOB_OK;
}

/* The lease came back to its old holder: by RETURN of the destination, before RESUME lets the handles go. */
static enum csv_err come_back(struct ho_op *j)
{
	enum csv_err err = csv_ho_read_leases(j);

	for (unsigned i = 0; i < j->b->nfiles && err == CSV_OK; i++) {
		if (!csv_ho_is_sources(j->b, &j->b->file[i], &j->lease[i]))
			return CSV_STALE;
		j->b->file[i].epoch = j->lease[i].epoch;
		err = csv_lease_again(j->hs->cfg.leases, &j->run.op, &j->lease[i], j->b->id);
	}
	return err;
}

enum csv_err csv_ho_resume(struct csv_handoffs *hs, struct ho_bundle *b)
{
	const struct ho_file *f = &b->file[0];
	struct csv_lease l;
	enum csv_err err;

	if (!b->went)
		return CSV_OK;
	/* RECLAIM may have them already.  What a crash has interrupted runs again, because the LUNs come last. */
	if (b->agent.done == CSV_HO_RECLAIM && csv_lease_held(hs->cfg.leases, f->ref, &l) &&
	    csv_ho_is_sources(b, f, &l))
		return CSV_OK;
	err = none_is_taken(hs, b);
	if (err == CSV_OK)
		err = csv_ho_run(hs, b, CSV_RES_LEASE, CSV_EX, come_back);
	if (err == CSV_OK)
		csv_ho_luns_again(hs, b);
	return err;
}

/* ---- any of them ---- */

static enum csv_ho_job_end run_job(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_ho_verb verb)
{
	struct timespec mtime[CSV_HO_FILES_MAX];

	switch (verb) {
	case CSV_HO_ARM:
		return arm(hs, b);
	case CSV_HO_COMMIT:
		return commit(hs, b);
	case CSV_HO_HOLD:
		return hold(hs, b, mtime);
	case CSV_HO_EXPECT: /* the commit will see what has come of it */
		(void)csv_ho_quiet(hs, b, b->until_ns, mtime);
		return CSV_HO_JOB_OK;
	case CSV_HO_ACTIVATE:
		return csv_ho_activate(hs, b);
	case CSV_HO_SEIZE:
		return csv_ho_seize(hs, b);
	case CSV_HO_RETURN:
		return give_back(hs, b);
	case CSV_HO_RECLAIM:
		return reclaim(hs, b);
	case CSV_HO_RESOLVE:
		return resolve(hs, b);
	case CSV_HO_NOTHING:
	case CSV_HO_WATCH:
	case CSV_HO_RESUME:
	case CSV_HO_REVOKE:
	case CSV_HO_MARK:
	case CSV_HO_RUN:
	case CSV_HO_DECIDED:
	case CSV_HO_SYNC:
	case CSV_HO_ANEW:
	case CSV_HO_VERB_COUNT:
		break;
	}
	return CSV_HO_JOB_UNKNOWN;
}

/* A freeze of the volume comes before a job or after it, never between what was drained and the commit. */
enum csv_ho_job_end csv_ho_job(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_ho_verb verb)
{
	bool limited = verb == CSV_HO_COMMIT || verb == CSV_HO_HOLD || verb == CSV_HO_EXPECT;
	enum csv_err err = csv_volume_pin(hs->cfg.locks, limited ? b->until_ns : UINT64_MAX);
	enum csv_ho_job_end end;

	if (err == CSV_TIMEOUT)
		return csv_ho_no(b, err, "the volume was frozen when the time for the commit was over");
	if (err != CSV_OK)
		return csv_ho_no(b, err, "the volume is out: %s", csv_err_text(err));
	end = run_job(hs, b, verb);
	csv_volume_unpin(hs->cfg.locks);
	return end;
}
