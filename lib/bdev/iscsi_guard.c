/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The iSCSI side of the way back after the loss of the session or a reservation conflict (F2).  guard.c has the steps
 * and makes the decisions.
 *
 * Step 1: nothing is issued (`gate` shut, or `check` set by the call-back that saw the conflict).
 *
 * Step 2: every command of ours has been answered, or its session is gone: a new login with the same initiator name and
 * ISID makes the target end the old session before it grants the new one (RFC 7143 6.3.5).  But only within a portal
 * group: see end_old_sessions().
 *
 * A login does not show that a path works.  After a silence, each new session must first carry large frames.  And while
 * a command is stuck (csv_iscsi_stuck()), the routes take turns, the path stays paused, and its timeout keeps running.
 */
#include <stdio.h>

#include "csv/limits.h"
#include "csv/timeouts.h"
#include "lib/base/bug.h"
#include "lib/base/log.h"
#include "lib/bdev/iscsi_impl.h"
#include "lib/scsi/lun.h"
#include "lib/scsi/pr.h"

#define DRAIN_MS 2000 /* for the answers of a portal that is being left */
#define STUCK_REASON "the target accepts logins, but does not answer a command"

static_assert(CSV_PATH_MS / 3 * 2 >= ISCSI_SILENCE_MS, "with the default path time-out no session is given up early");

/* ---- the guard's steps ---- */

static struct iscsi_dev *iscsi_of(struct csv_bdev *dev)
{
	return (struct iscsi_dev *)dev;
}

static enum csv_err check_identity(struct csv_bdev *dev)
{
	return csv_lun_check_id(&iscsi_of(dev)->port, dev->lun_id);
}

static enum csv_err read_block(struct csv_bdev *dev, uint64_t block, void *buf)
{
	return csv_iscsi_read(iscsi_of(dev), block, buf, CSV_BLOCK_SIZE);
}

static bool left_elsewhere(struct csv_bdev *dev)
{
	return csv_iscsi_left_elsewhere(iscsi_of(dev)) || iscsi_of(dev)->route.moved;
}

/* Pumps events until the writes that a reset may have missed have had their time (F3). */
static enum csv_err wait_for_writes(struct iscsi_dev *d)
{
	unsigned ms;

	while ((ms = csv_guard_wait_left(&d->guard, csv_mono_ms())) > 0 && d->up && !d->lost && !csv_iscsi_may_end(d))
		csv_iscsi_pump(d, ms < 100 ? ms : 100);
	return ms == 0 && d->up && !d->lost ? CSV_OK : CSV_UNREACH;
}

/*
 * Step 2, as far as the login has not done it.  The old session may belong to another portal group, say to a controller
 * of the array that has hung.  It lives on there with a key that is good, and its write would be executed late, over
 * newer ones.  So its registration goes, and then its commands.  After a change of route (F7) the registration goes
 * even if there is no such write.  key 0: the device has no owner, and no registration.
 */
static enum csv_err end_old_sessions(struct csv_bdev *dev, uint64_t key)
{
	struct iscsi_dev *d = iscsi_of(dev);
	enum csv_pr_type type = d->port.held ? d->port.held : CSV_PR_WRITE_EXCLUSIVE_ALL_REG;
	enum csv_err err = CSV_OK;

	if (d->unknown_writes && !left_elsewhere(dev) && csv_pr_tgtd_restarted(&d->port, key))
		d->unknown_writes = false;
	if (key && (d->unknown_writes || d->route.moved))
		err = csv_pr_remove_lost_sessions(&d->port, key, type);
	if (err == CSV_OK && d->unknown_writes)
		err = csv_pr_end_commands(&d->port);
	if (err != CSV_OK)
		return err;
	if (d->unknown_writes)
		csv_guard_begin_wait(&d->guard, csv_mono_ms());
	snprintf(d->writes_at, sizeof(d->writes_at), "%s", d->peer);
	d->route.moved = d->unknown_writes = false;
	return wait_for_writes(d);
}

static enum csv_err register_key(struct csv_bdev *dev, uint64_t key)
{
	return csv_pr_register(&iscsi_of(dev)->port, key);
}

static enum csv_err reserve_again(struct csv_bdev *dev, uint64_t key)
{
	struct csv_scsi_port *port = &iscsi_of(dev)->port;
	enum csv_err err = port->held == CSV_PR_NONE ? CSV_OK : csv_pr_reserve_again(port, key, port->held);

	return err == CSV_OK ? csv_pr_tgtd_repair(port, key) : err;
}

static bool is_blocked(struct csv_bdev *dev)
{
	return csv_pr_tgtd_is_blocked(&iscsi_of(dev)->port);
}

static void unregister(struct csv_bdev *dev)
{
	if (iscsi_of(dev)->up)
		register_key(dev, 0);
}

/* A fenced device keeps its session, so that it can still read the keys. */
static void stop(struct csv_bdev *dev, enum csv_path_state state)
{
	struct iscsi_dev *d = iscsi_of(dev);

	d->gate = false;
	d->check = false;
	if (state == CSV_PATH_FAILED)
		csv_iscsi_drop(d);
}

static void fail_all(struct csv_bdev *dev, enum csv_err err)
{
	csv_iscsi_fail_all(iscsi_of(dev), err);
}

const struct csv_guard_ops csv_iscsi_guard_ops = {
	.check_identity = check_identity,
	.read_block = read_block,
	.has_old_session = left_elsewhere,
	.end_old_session = end_old_sessions,
	.await_old_writes = end_old_sessions,
	.register_key = register_key,
	.reserve_again = reserve_again,
	.is_blocked = is_blocked,
	.unregister = unregister,
	.stop = stop,
	.fail_all = fail_all,
	.lost_without_owner = "session lost while the volume was being mounted or unmounted",
};

/* ---- sessions and portals ---- */

/*
 * A node that has lost its path gives up path_timeout after the target's last sign of life.  A third of that is for the
 * way back, so a silent session ends before.  But not lightly: what was written and not flushed in it is lost (J4).
 * If a relay could take over, waiting costs more than that.
 */
unsigned csv_iscsi_patience(struct iscsi_dev *d)
{
	unsigned ms = csv_guard_timeout(&d->guard) / 3 * 2;

	if (ms < ISCSI_SILENCE_MIN_MS || d->single || csv_iscsi_may_redirect(d))
		ms = ISCSI_SILENCE_MIN_MS;
	return ms < ISCSI_SILENCE_MS ? ms : ISCSI_SILENCE_MS;
}

/* A short path time-out does not shorten this: a busy target is there, and no other node would do better. */
unsigned csv_iscsi_busy_ms(struct iscsi_dev *d)
{
	unsigned ms = csv_guard_timeout(&d->guard);

	return ms > CSV_PATH_MS ? ms : CSV_PATH_MS;
}

/* Of the time until `deadline`, the share of the first of `n` portals: a dead one leaves some for the others. */
static uint64_t share_of(uint64_t deadline, int n)
{
	uint64_t now = csv_mono_ms();

	return deadline > now ? now + (deadline - now) / (uint64_t)n : now;
}

static bool carries_frames(struct iscsi_dev *d)
{
	enum iscsi_frames found = d->fell_silent ? csv_iscsi_test_frames(d) : ISCSI_FRAMES_PASS;

	if (found == ISCSI_FRAMES_DROPPED && !d->route.relayed)
		csv_guard_explain(&d->guard, CSV_GUARD_DROPS_FRAMES, true);
	return found == ISCSI_FRAMES_PASS;
}

/* The state's reason has no room for the whole error, so the log gets that. */
static void explain_refusal(struct iscsi_dev *d, const struct csv_why *why)
{
	char reason[160] = "the target refuses this node's login";

	if (d->refusal_told)
		return;
	d->refusal_told = true;
	csv_warn("%s; %s", why->text, why->hint);
	if (*d->name.chap)
		snprintf(reason, sizeof(reason), "the login at the target fails; check /etc/csvfs/chap/%s",
			 d->name.chap);
	csv_guard_explain(&d->guard, reason, !d->route.relayed);
}

/* One login at one portal and, if it succeeds, steps 3 to 5. */
static enum csv_guard_outcome try_portal(struct iscsi_dev *d, int portal, uint64_t deadline)
{
	uint64_t until = csv_mono_ms() + ISCSI_LOGIN_MS;
	enum csv_guard_outcome v;
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = csv_iscsi_login(d, portal, until < deadline ? until : deadline, &why);
	if (err == CSV_ACCESS)
		explain_refusal(d, &why);
	if (err != CSV_OK)
		return CSV_GUARD_LOST;
	err = csv_iscsi_probe_again(d);
	if (err == CSV_IDENTITY)
		v = csv_guard_note_other_lun(&d->guard);
	else if ((err == CSV_OK || err == CSV_CONFLICT) && carries_frames(d))
		v = csv_guard_verify(&d->guard);
	else
		v = CSV_GUARD_LOST;
	/* The guard may have gone meanwhile. */
	if (v == CSV_GUARD_VERIFIED && !csv_guard_may_resend(&d->guard))
		v = CSV_GUARD_UNSURE;
	/* Unsure: from the start, at another portal perhaps. */
	if (v == CSV_GUARD_UNSURE || v == CSV_GUARD_LOST || v == CSV_GUARD_OTHER_LUN)
		csv_iscsi_drop(d);
	return v;
}

void csv_iscsi_resume(struct iscsi_dev *d)
{
	char text[96];

	snprintf(text, sizeof(text), "session is back after %.1f s", (double)(csv_mono_ms() - d->lost_ms) / 1000);
	d->on_trial = false;
	d->direct_works = false;
	csv_guard_resume(&d->guard, d->route.relayed ? d->route.relay.node : NULL, text, csv_mono_ms());
	if (d->route.relayed)
		csv_iscsi_start_prober(d);
}

/*
 * True if the course of the device is settled: online, fenced or failed.  try_portal() has already asked whether a new
 * session may resend.  A session that stands always may.
 */
static bool settle(struct iscsi_dev *d, enum csv_guard_outcome v, bool in_vain)
{
	enum csv_path_state state = csv_guard_settle(&d->guard, v, true, in_vain);

	if (state != CSV_PATH_ONLINE)
		return state != CSV_PATH_PAUSED;
	d->check = false;
	d->direct_works = false;
	csv_iscsi_open_gate(d);
	d->on_trial = csv_iscsi_stuck(d) != NULL;
	if (!d->on_trial)
		csv_iscsi_resume(d);
	return true;
}

/*
 * Tries each portal once, from `first` on, and then a few relays.  The first round skips the portals if `first` lies
 * behind the last one and there is a relay.  True if the course of the device is settled.
 */
static bool try_portals(struct iscsi_dev *d, int first, unsigned round, uint64_t deadline)
{
	unsigned relays = csv_iscsi_relay(d, 0, NULL);
	int n = d->name.nportals, all = n + (int)(relays < CSV_GUARD_RELAYS ? relays : CSV_GUARD_RELAYS);
	uint64_t lost_ms = d->lost_ms;

	for (int i = first == n && relays && !round ? n : 0; i < all; i++) {
		enum csv_guard_outcome v;
		struct csv_relay relay;

		/* This login would end the session of the node's next mount. */
		if (csv_guard_owner_is_out(&d->guard)) {
			csv_guard_fail(&d->guard, "the volume is out on this node");
			return true;
		}
		if (i >= n && !csv_iscsi_relay(d, d->route.turn++, &relay))
			break;
		csv_iscsi_set_route(d, i >= n ? &relay : NULL, round);
		v = try_portal(d, (first + i) % n, share_of(deadline, all - i));
		d->lost_ms = lost_ms;		    /* a session that was only tried is no new loss */
		d->check |= v == CSV_GUARD_BLOCKED; /* csv_iscsi_check() waits in this session */
		if (settle(d, v, false) || v == CSV_GUARD_BLOCKED)
			return true;
	}
	return false;
}

/* Makes the next route the first to try, and counts the loss from the command's first.  True: its time is over. */
static bool note_stuck(struct iscsi_dev *d, const struct iscsi_cmd *cmd)
{
	snprintf(d->reason, sizeof(d->reason), STUCK_REASON);
	if (!d->route.relayed)
		d->first_portal = d->portal + 1;
	if (cmd->losses < CSV_GUARD_STUCK_LOSSES)
		return false;
	d->lost_ms = cmd->lost_ms;
	return csv_guard_expired(&d->guard, d->lost_ms, d->lost_ms + csv_guard_timeout(&d->guard), csv_mono_ms());
}

void csv_iscsi_come_back(struct iscsi_dev *d)
{
	const struct iscsi_cmd *stuck = csv_iscsi_stuck(d);
	bool expired = stuck && note_stuck(d, stuck);
	unsigned timeout = csv_guard_timeout(&d->guard), backoff = CSV_GUARD_BACKOFF_MIN_MS, round = 0;
	uint64_t since = d->lost_ms, deadline = csv_guard_deadline(since, csv_mono_ms(), timeout), now;
	int first = d->first_portal;
	char reason[160];

	d->first_portal = 0;
	d->refusal_told = false;
	d->check = d->conflicted = false; /* the way back includes the check */
	d->conflict_ms = d->checks = 0;
	if (csv_guard_give_up_if_ownerless(&d->guard))
		return;
	snprintf(reason, sizeof(reason), "%s", d->reason);
	if (expired) {
		csv_guard_fail(&d->guard, reason);
		return;
	}
	csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, reason);
	if (stuck) /* a path that ends each session at once must not cause a storm of logins and resets */
		csv_iscsi_rest(d, csv_guard_conflict_pause(stuck->losses - 1));
	while (!csv_guard_expired(&d->guard, since, deadline, now = csv_mono_ms()) && !csv_iscsi_may_end(d)) {
		/* In an outage of all nodes, each round has the least time that a first one gets. */
		uint64_t end = now < deadline ? deadline : csv_guard_deadline(since, now, timeout);

		if (try_portals(d, first, round++, end) || csv_guard_give_up_if_ownerless(&d->guard))
			return;
		now = csv_mono_ms();
		csv_iscsi_rest(d, now + backoff < end ? backoff : now < end ? (unsigned)(end - now) : 0);
		backoff = csv_guard_next_backoff(backoff);
	}
	if (csv_iscsi_may_end(d))
		return;
	snprintf(reason, sizeof(reason), "no way to the target for %u s",
		 now - since > 2ull * timeout ? (unsigned)((now - since) / 1000) : timeout / 1000);
	csv_guard_fail(&d->guard, reason);
}

static void drain(struct iscsi_dev *d)
{
	uint64_t until = csv_mono_ms() + DRAIN_MS;

	while (d->ninflight > 0 && !d->lost && csv_mono_ms() < until)
		csv_iscsi_pump(d, 100);
}

/* If the direct path fails after all, csv_iscsi_come_back() goes on to the relays. */
void csv_iscsi_return(struct iscsi_dev *d)
{
	d->direct_works = false;
	if (!d->route.relayed || !csv_guard_has_owner(&d->guard))
		return;
	csv_guard_begin_return(&d->guard, csv_mono_ms());
	d->gate = false;
	drain(d);
	if (d->ninflight == 0)
		csv_iscsi_logout(d);
	csv_iscsi_drop(d);
}

/*
 * The portal answers, but cannot serve the LUN: it is in standby, say.  The way back then starts at the next portal.
 * The commands under way are answered first, because a write of unknown fate would cost a reset (end_old_sessions()).
 *
 * The path time-out counts from the first refusal of the command that waits, so portals that accept the login and then
 * refuse the command cannot keep it for ever.  While a volume is being mounted or unmounted the session cannot be
 * replaced (csv_guard_may_resend()), so the command waits in it.
 */
void csv_iscsi_leave(struct iscsi_dev *d)
{
	uint64_t since = d->leave_ms, waited = csv_mono_ms() - since;
	char reason[160];

	snprintf(reason, sizeof(reason), "%s", d->reason);
	if (csv_guard_expired(&d->guard, since, since + csv_guard_timeout(&d->guard), since + waited) || d->single) {
		csv_guard_fail(&d->guard, reason);
		return;
	}
	if (!csv_guard_may_resend(&d->guard)) {
		csv_iscsi_rest(d, CSV_GUARD_BACKOFF_MIN_MS);
		d->leave_ms = 0;
		return;
	}
	csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, reason);
	drain(d);
	csv_iscsi_drop(d);
	d->lost_ms = since;
	d->first_portal = (d->portal + 1) % d->name.nportals;
	/* The longer the command has been refused, the slower the logins follow each other. */
	csv_iscsi_rest(d, waited / 2 < CSV_GUARD_BACKOFF_MAX_MS ? (unsigned)(waited / 2) : CSV_GUARD_BACKOFF_MAX_MS);
}

/*
 * A registration that was taken from us counts like a lost session (J4): in between another host may have thought
 * that nothing of ours can be written any more.
 */
static void note_lost_registration(struct iscsi_dev *d)
{
	uint32_t pr_generation;
	unsigned n = 0;

	/* Without an answer it is taken for lost. */
	if (csv_pr_count_key(&d->port, csv_guard_owner_key(&d->guard), &n, &pr_generation) != CSV_OK || n == 0)
		csv_bdev_generation_bump(&d->dev);
}

/*
 * C4.  The kernel goes on sending what the dead process had put into its socket, and the target goes on executing it.
 * So these are writes of unknown fate, and end_old_sessions() applies.
 */
void csv_iscsi_take_over(struct iscsi_dev *d)
{
	if (!d->succeeds)
		return;
	d->succeeds = false;
	if (CSV_BUG(C4_SESSION_STAYS))
		return;
	d->gate = false;
	d->check = true;
	d->unknown_writes = d->trail->writes > 0;
	d->route.moved = true;
	snprintf(d->writes_at, sizeof(d->writes_at), "%.143s", d->trail->writes_at);
	snprintf(d->reason, sizeof(d->reason), "%s", /* a redirected node shows it for as long as that lasts */
		 d->route.relayed ? "no portal answered when csvfs restarted"
				  : "ending the session of the crashed csvfs");
}

/* F9.  Requests wait meanwhile only if `confirm` has asked for the check. */
void csv_iscsi_confirm(struct iscsi_dev *d)
{
	uint64_t key = csv_guard_has_owner(&d->guard) ? csv_guard_owner_key(&d->guard) : 0;
	unsigned keys = 1, confirm = d->confirm;
	bool gate = d->gate, needs_key, confirmed;
	struct csv_list covered;
	uint32_t generation;
	enum csv_err err;

	csv_list_take_all(&d->unchecked, &covered);
	csv_answers_begin_check(&d->answers, csv_mono_ns());
	d->gate &= !confirm;
	d->confirm = 0;
	err = csv_guard_confirm_id(&d->port, d->dev.lun_id, confirm | CSV_CONFIRM_QUICKLY, &needs_key);
	if (err == CSV_OK && key && needs_key)
		err = csv_pr_count_key(&d->port, key, &keys, &generation);
	if (err == CSV_IDENTITY || (err == CSV_OK && !keys)) {
		d->gate = false;
		d->answers.doubt_ns = csv_mono_ns();
		/* A request may get the report meanwhile, which clears read_ns. */
		if (d->answers.read_ns && csv_guard_swap_was_silent(&d->port) && d->answers.read_ns)
			d->guard.misread = err ? CSV_MISREAD_OTHER_LUN : CSV_MISREAD_NO_KEY;
	}
	confirmed = err == CSV_OK && keys && d->up;
	if (!confirmed && d->up) /* the loss of the session has been counted */
		csv_bdev_generation_bump(&d->dev);
	csv_iscsi_end_checked(&covered, confirmed);
	if (!d->up)
		return;
	d->gate = gate;
	csv_answers_end_check(&d->answers, csv_mono_ns(), confirmed);
	d->confirm &= ~(unsigned)CSV_CONFIRM_QUICKLY; /* this check has just done that */
	if (err == CSV_UNREACH)
		csv_iscsi_note_not_ready(d, &(uint64_t){ 0 }, "not ready");
	if (confirmed || err == CSV_UNREACH || d->check)
		return;
	d->check = true;
	snprintf(d->reason, sizeof(d->reason), "%s",
		 err == CSV_IDENTITY ? CSV_OTHER_LUN
		 : err == CSV_OK     ? CSV_GUARD_KEY_GONE
				     : "the LUN cannot be identified");
}

/* The session stands, but a conflict or a unit attention says that our registration may not. */
void csv_iscsi_check(struct iscsi_dev *d)
{
	char reason[160];
	uint64_t since, deadline;
	enum csv_guard_outcome v;
	unsigned checks;
	bool in_vain;

	snprintf(reason, sizeof(reason), "%s", d->reason);
	csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, reason);
	d->gate = false;
	while (d->ninflight > 0 && d->up && !d->lost)
		csv_iscsi_pump(d, 100);
	checks = d->conflicted ? d->checks++ : 0;
	in_vain = csv_guard_refused_too_long(checks, d->conflict_ms, csv_mono_ms(), csv_guard_timeout(&d->guard));
	if (checks > 0) /* the last check did not help */
		csv_iscsi_rest(d, csv_guard_conflict_pause(checks));
	/* A conflict has been counted. */
	if (d->up && !d->lost && !d->conflicted)
		note_lost_registration(d);
	d->conflicted = false;
	since = csv_mono_ms();
	deadline = since + csv_guard_timeout(&d->guard);
	while (d->up && !d->lost && csv_mono_ms() < deadline) {
		d->lost_ms = csv_mono_ms();
		d->check = false; /* what comes in from here on asks for another check */
		v = csv_guard_verify(&d->guard);
		if (v == CSV_GUARD_VERIFIED && d->check && csv_mono_ms() < deadline)
			continue;
		if (v == CSV_GUARD_VERIFIED && d->check)
			return; /* the wait for old writes has used up the time; the loop starts a new check */
		if (settle(d, v, in_vain))
			return;
		if (v == CSV_GUARD_BLOCKED) { /* That explains the conflicts so far. */
			uint64_t now = csv_mono_ms();

			d->conflict_ms = d->checks = 0;
			in_vain = false;
			if (csv_guard_expired(&d->guard, since, since + csv_guard_timeout(&d->guard), now))
				break;
			deadline = now + csv_guard_timeout(&d->guard);
		}
		if (v == CSV_GUARD_UNSURE || v == CSV_GUARD_BLOCKED)
			csv_iscsi_rest(d, CSV_GUARD_BACKOFF_MIN_MS);
		if (v == CSV_GUARD_LOST || v == CSV_GUARD_OTHER_LUN)
			csv_iscsi_drop(d); /* if the session stands, its portal cannot serve the LUN */
	}
	if (d->up && !d->lost)
		csv_guard_fail(&d->guard, CSV_GUARD_REFUSED);
}
