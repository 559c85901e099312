/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Takes the right to write from another host, or from this host's own lost sessions, and ends their queued commands.
 *
 * A target's answers prove little.  LIO and FreeBSD's CTL answer PREEMPT AND ABORT with GOOD and abort nothing, and tgt
 * refuses it.  So every target gets both that command and a LUN reset, and the list of keys says whether a key is gone.
 * What a reset can miss is covered by the caller's wait (csv_bdev_geometry.reset_is_proof).
 */
#include <stdlib.h>

#include "lib/base/bug.h"
#include "lib/scsi/pr.h"

#define FENCE_TRIES 20
#define FENCE_PAUSE_MS 50

struct fence {
	struct csv_scsi_port *port;
	uint64_t key, victim;
	enum csv_pr_type type;
	bool aborted;
};

/* What the list of keys says about a fence. */
struct listing {
	bool has_own;
	uint64_t left;	 /* the victim's key, one of its spare keys, or the readers' key; 0: none */
	unsigned others; /* registrations of third hosts */
};

static enum csv_err list_keys(const struct fence *f, uint64_t victim, struct listing *l)
{
	uint64_t *keys;
	uint32_t generation;
	unsigned n;
	enum csv_err err = csv_pr_read_keys(f->port, &keys, &n, &generation);

	*l = (struct listing){ 0 };
	if (err != CSV_OK)
		return err;
	for (unsigned i = 0; i < n; i++) {
		if (keys[i] == f->key)
			l->has_own = true;
		else if (keys[i] == victim || csv_pr_is_spare_of(keys[i], victim) || keys[i] == CSV_PR_READER_KEY)
			l->left = keys[i];
		else
			l->others++;
	}
	free(keys);
	return CSV_OK;
}

static enum csv_scsi_answer preempt(const struct fence *f, uint64_t victim)
{
	return csv_pr_out(f->port, CSV_PR_PREEMPT, f->type, f->key, victim, false);
}

static void give_notice(struct csv_scsi_port *port)
{
	if (port->give_notice)
		port->give_notice(port);
}

static enum csv_err reset(struct csv_scsi_port *port)
{
	give_notice(port);
	return port->reset(port);
}

static enum csv_scsi_answer preempt_and_abort(const struct fence *f)
{
	enum csv_scsi_answer r = CSV_SCSI_REFUSED;

	if (!f->port->no_abort) {
		give_notice(f->port);
		r = csv_pr_out(f->port, CSV_PR_PREEMPT_AND_ABORT, f->type, f->key, f->victim, false);
	}
	f->port->no_abort = r == CSV_SCSI_REFUSED;
	return r;
}

/* ---- another host ---- */

static enum csv_err remove_lost_before_fence(const struct fence *f)
{
	uint32_t generation;
	unsigned n = 0;
	enum csv_err err = f->port->hold_io ? csv_pr_count_key(f->port, f->key, &n, &generation) : CSV_OK;

	if (err != CSV_OK || n < 2)
		return err;
	err = f->port->hold_io(f->port);
	if (err == CSV_OK)
		err = csv_pr_tgtd_remove_lost(f->port, f->type, f->key);
	return err == CSV_NOTSUP ? CSV_OK : err;
}

/* A target without PREEMPT AND ABORT may be tgt, which must remember us as the reservation's maker (pr_holder.c). */
static enum csv_scsi_answer preempt_as_maker(const struct fence *f)
{
	enum csv_scsi_answer r = CSV_SCSI_REFUSED;
	struct listing l;
	enum csv_err err;

	/* In a duel: all other registrations go, and we become the maker, in one step. */
	if (list_keys(f, f->victim, &l) == CSV_OK && l.has_own && !l.others)
		r = preempt(f, 0);
	if (r != CSV_SCSI_REFUSED)
		return r;
	err = remove_lost_before_fence(f);
	if (err != CSV_OK)
		return err == CSV_CONFLICT ? CSV_SCSI_CONFLICT : err == CSV_UNREACH ? CSV_SCSI_LOST : CSV_SCSI_ERROR;
	r = csv_pr_become_holder(f->port, f->type, f->key);
	if (r != CSV_SCSI_GOOD && r != CSV_SCSI_REFUSED)
		return r;
	r = preempt(f, f->victim);
	CSV_STOP("MAKER", "preempted");
	if (r == CSV_SCSI_GOOD && csv_pr_become_holder(f->port, f->type, f->key) == CSV_SCSI_LOST)
		return CSV_SCSI_LOST;
	return r;
}

/*
 * The reservation comes first (F1): after a restart of the target it may be that nobody has made it again, and then a
 * victim without a key may write.  RESERVE is GOOD for any registered host while one of the same type stands.
 *
 * A conflict means that the victim's key is gone already, or our own is.  Only the list of keys tells which.
 */
static enum csv_err remove_key(struct fence *f)
{
	enum csv_err err = csv_pr_reserve(f->port, f->key, f->type);
	enum csv_scsi_answer r;

	if (err != CSV_OK && err != CSV_CONFLICT)
		return err;
	r = preempt_and_abort(f);
	f->aborted |= r == CSV_SCSI_GOOD;
	if (r == CSV_SCSI_REFUSED)
		r = f->type == CSV_PR_WRITE_EXCLUSIVE ? preempt(f, f->victim) : preempt_as_maker(f);
	return r == CSV_SCSI_CONFLICT ? CSV_OK : csv_scsi_err(r);
}

/* F3.  Both keys may stand after a conflict, because another host is fencing at the moment.  Then it tries again. */
enum csv_err csv_pr_fence(struct csv_scsi_port *port, uint64_t key, uint64_t victim, enum csv_pr_type type,
			  bool *aborted)
{
	struct fence f = { .port = port, .key = key, .victim = victim, .type = type };

	*aborted = false;
	if (victim == key)
		return csv_scsi_err(preempt(&f, key));
	for (int i = 0; i < FENCE_TRIES; i++) {
		enum csv_err err = remove_key(&f);
		struct listing l;

		*aborted = f.aborted;
		if (err == CSV_OK)
			err = list_keys(&f, victim, &l);
		if (err != CSV_OK || !l.has_own)
			return err == CSV_OK ? CSV_CONFLICT : err;
		if (!l.left) {
			err = reset(port);
			/* A target that has the standard's abort and no reset is left to the caller's wait. */
			return err == CSV_NOTSUP && !port->no_abort ? CSV_OK : err;
		}
		f.victim = l.left;
		port->rest(port, FENCE_PAUSE_MS);
		csv_pr_tgtd_finish_move(port, type, key, victim);
	}
	return CSV_CONFLICT;
}

/* ---- this host's lost sessions ---- */

/*
 * Targets disagree on a PREEMPT of the sender's own key: it may spare the sender, remove it too, or be refused.  Under
 * a spare key it is an ordinary PREEMPT of another host.  NOTSUP: the target has refused it, and nothing has changed.
 */
static enum csv_err preempt_under_spare(struct csv_scsi_port *port, uint64_t key, enum csv_pr_type type, bool abort)
{
	struct fence f = { .port = port, .victim = key, .type = type };
	enum csv_scsi_answer r;
	unsigned index;
	enum csv_err err = csv_pr_find_spare(port, key, &index);

	f.key = csv_pr_spare_key(key, index);
	if (abort)
		give_notice(port); /* now, so that the spare key stands only for a moment */
	if (err == CSV_OK)
		err = csv_pr_change_key(port, key, f.key);
	if (err != CSV_OK)
		return err;
	r = abort ? preempt_and_abort(&f) : preempt(&f, key);
	while (r == CSV_SCSI_GOOD && index-- > 0)
		preempt(&f, csv_pr_spare_key(key, index));
	err = csv_pr_change_key(port, f.key, key);
	return err == CSV_OK && r != CSV_SCSI_CONFLICT ? csv_scsi_err(r) : err;
}

/* The reservation comes first, because without one nothing is refused. */
enum csv_err csv_pr_remove_lost_sessions(struct csv_scsi_port *port, uint64_t key, enum csv_pr_type type)
{
	enum csv_err err = csv_pr_register(port, key);
	uint32_t generation;
	unsigned n = 0;

	if (err == CSV_OK)
		err = csv_pr_reserve_again(port, key, type);
	if (err == CSV_OK || err == CSV_CONFLICT)
		err = csv_pr_count_key(port, key, &n, &generation);
	if (err != CSV_OK || n < 2)
		return err;
	err = port->no_abort ? CSV_NOTSUP : preempt_under_spare(port, key, type, true);
	if (err == CSV_NOTSUP)
		err = csv_pr_tgtd_remove_lost(port, type, key);
	if (err == CSV_NOTSUP)
		err = preempt_under_spare(port, key, type, false);
	if (err == CSV_OK)
		err = csv_pr_count_key(port, key, &n, &generation);
	return err == CSV_OK && n > 1 ? CSV_IO : err;
}

/*
 * After a restart, resets from all nodes at once would only delay each other.  A missing key proves a restart if no key
 * has been removed.  tgt's generation counts registrations and removals, so it then equals the number of keys.
 */
bool csv_pr_tgtd_restarted(struct csv_scsi_port *port, uint64_t key)
{
	uint64_t *keys;
	uint32_t generation;
	unsigned n;
	bool restarted;

	if (!port->tgtd || !key || csv_pr_read_keys(port, &keys, &n, &generation) != CSV_OK)
		return false;
	restarted = generation == n;
	for (unsigned i = 0; i < n; i++)
		restarted &= keys[i] != key;
	free(keys);
	return restarted;
}

/* A target must end a session's commands before it grants the login that replaces it (RFC 7143 6.3.5).  Not all do. */
enum csv_err csv_pr_end_commands(struct csv_scsi_port *port)
{
	enum csv_err err = reset(port);

	return err == CSV_NOTSUP ? CSV_OK : err;
}
