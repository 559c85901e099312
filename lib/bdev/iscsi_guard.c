/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The way back after the loss of the session or a reservation conflict (F2).
 *
 *  1. Nothing is issued (`gate` shut, or `check` set by the call-back that saw the
 *     conflict).
 *  2. Every command of ours has been answered, or its session is gone: a new login
 *     with the same initiator name and ISID makes the target end the old session
 *     before it grants the new one (RFC 7143 6.3.5).  But only within a portal group:
 *     see end_elsewhere().
 *  3. The slot block is read and judged.
 *  4. The key is registered.
 *  5. The slot block is read and judged again: if somebody marked it between 3 and 4,
 *     his PREEMPT may have come before our registration and found nothing.
 *  6. What is held is sent again.
 *
 * Until 6 the host has no registration, or one that nobody has preempted, and no
 * write on its way; from 4 on a PREEMPT hits it.  So no write passes after the fence.
 */
#include <stdio.h>
#include <stdlib.h>

#include "csv/limits.h"
#include "csv/timeouts.h"
#include "lib/bdev/iscsi_impl.h"
#include "lib/scsi/pr.h"

#define BACKOFF_MIN_MS 100
#define BACKOFF_MAX_MS 2000
#define DRAIN_MS 2000 /* for the answers of a portal that is being left */

static_assert(CSV_PATH_MS / 3 * 2 >= ISCSI_SILENCE_MS, "with the default path time-out no session is given up early");

enum verified { VERIFIED, IS_FENCED, IS_OTHER_LUN, UNSURE, LOST };

bool csv_iscsi_guarded(struct iscsi_dev *d)
{
	bool guarded;

	pthread_mutex_lock(&d->lock);
	guarded = d->has_guard;
	pthread_mutex_unlock(&d->lock);
	return guarded;
}

/* Tells the owner of a change; the guard cannot go away meanwhile. */
static void set_state(struct iscsi_dev *d, enum csv_path_state state, const char *reason)
{
	if (d->state == state)
		return;
	d->state = state;
	pthread_mutex_lock(&d->guard_lock);
	if (csv_iscsi_guarded(d) && d->guard.state)
		d->guard.state(d->guard.arg, state, reason);
	pthread_mutex_unlock(&d->guard_lock);
}

bool csv_iscsi_dead(struct iscsi_dev *d, enum csv_err *err)
{
	*err = d->state == CSV_PATH_FENCED ? CSV_FENCED : CSV_UNREACH;
	return d->state == CSV_PATH_FENCED || d->state == CSV_PATH_FAILED;
}

/* For good: a device that has failed requests cannot know what its owner did about it. */
static void die(struct iscsi_dev *d, enum csv_path_state state, const char *reason)
{
	enum csv_err err;

	d->gate = false;
	d->check = false;
	if (state == CSV_PATH_FAILED)
		csv_iscsi_drop(d);
	/* State first: who gets CSV_FENCED finds the reason there. */
	set_state(d, state, reason);
	csv_iscsi_dead(d, &err);
	csv_iscsi_fail_all(d, err);
}

static void fenced(struct iscsi_dev *d)
{
	/* Step 4 may have registered us; a fenced host must not keep others' PREEMPT busy. */
	if (d->up)
		csv_pr_register(&d->port, 0);
	die(d, CSV_PATH_FENCED, "this node's slot is fenced");
}

static void online(struct iscsi_dev *d, const char *reason)
{
	d->check = false;
	csv_iscsi_open_gate(d);
	set_state(d, CSV_PATH_ONLINE, reason);
}

/* Steps 3 and 5. */
static enum verified judge(struct iscsi_dev *d, void *block)
{
	enum csv_slot_verdict verdict = CSV_VERDICT_UNSURE;
	enum csv_err err;
	uint64_t slot;

	pthread_mutex_lock(&d->guard_lock);
	slot = d->guard.slot_block;
	pthread_mutex_unlock(&d->guard_lock);
	err = csv_iscsi_read_block(d, slot, block);
	if (err != CSV_OK)
		return err == CSV_UNREACH ? LOST : UNSURE;
	pthread_mutex_lock(&d->guard_lock);
	if (csv_iscsi_guarded(d))
		verdict = d->guard.judge(d->guard.arg, block);
	pthread_mutex_unlock(&d->guard_lock);
	switch (verdict) {
	case CSV_VERDICT_ALIVE:
		return VERIFIED;
	case CSV_VERDICT_FENCED:
		return IS_FENCED;
	case CSV_VERDICT_UNSURE:
		break;
	}
	return UNSURE;
}

static uint64_t guard_key(struct iscsi_dev *d)
{
	uint64_t key;

	pthread_mutex_lock(&d->guard_lock);
	key = d->guard.pr_key;
	pthread_mutex_unlock(&d->guard_lock);
	return key;
}

/* Step 4. A target that forgot everything has forgotten the reservation too (F1): take it again. */
static enum verified register_again(struct iscsi_dev *d)
{
	uint64_t key = guard_key(d);
	enum csv_err err = csv_pr_register(&d->port, key);

	if (err == CSV_OK && d->port.held != CSV_PR_NONE)
		err = csv_pr_reserve(&d->port, key, d->port.held);
	/* Reserved by somebody with another type: the writes will tell. */
	if (err == CSV_OK || err == CSV_CONFLICT)
		return VERIFIED;
	return err == CSV_UNREACH ? LOST : UNSURE;
}

/*
 * Step 2, where a write of unknown fate went to another portal.  That may belong to another portal group, say to a
 * controller of the array that has hung: the old session lives on there, with a key that is good, and its write would
 * be executed late, over newer ones.  So its registration goes, and its commands with it.
 */
static enum verified end_elsewhere(struct iscsi_dev *d)
{
	enum csv_pr_type type = d->port.held ? d->port.held : CSV_PR_WRITE_EXCLUSIVE_ALL_REG;
	uint64_t key = guard_key(d);
	enum csv_err err;

	if (!csv_iscsi_left_elsewhere(d))
		return VERIFIED;
	err = csv_pr_register(&d->port, key);
	if (err == CSV_OK)
		err = csv_pr_end_lost_session(&d->port, key, type);
	if (err != CSV_OK)
		return err == CSV_UNREACH ? LOST : UNSURE;
	snprintf(d->writes_at, sizeof(d->writes_at), "%s", d->peer);
	return VERIFIED;
}

/* Steps 3 to 5. */
static enum verified verify(struct iscsi_dev *d)
{
	void *block;
	enum verified v;

	/* Without a key nothing keeps out what another portal still has: only that portal will do. */
	if (!csv_iscsi_guarded(d))
		return csv_iscsi_left_elsewhere(d) ? UNSURE : VERIFIED;
	block = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	if (!block)
		return UNSURE;
	v = judge(d, block);
	if (v == VERIFIED)
		v = end_elsewhere(d);
	if (v == VERIFIED)
		v = register_again(d);
	if (v == VERIFIED)
		v = judge(d, block);
	free(block);
	return v;
}

static unsigned path_timeout(struct iscsi_dev *d)
{
	unsigned ms;

	pthread_mutex_lock(&d->guard_lock);
	ms = d->has_guard && d->guard.path_timeout_ms ? d->guard.path_timeout_ms : ISCSI_PATH_MS;
	pthread_mutex_unlock(&d->guard_lock);
	return ms;
}

/*
 * A node that has lost its path gives up path_timeout after the target's last sign of life.  A third of that is for the
 * way back, so a silent session ends before.  But not lightly: what was written and not flushed in it is lost (J4).
 */
unsigned csv_iscsi_patience(struct iscsi_dev *d)
{
	unsigned ms = path_timeout(d) / 3 * 2;

	if (ms < ISCSI_SILENCE_MIN_MS)
		ms = ISCSI_SILENCE_MIN_MS;
	return ms < ISCSI_SILENCE_MS ? ms : ISCSI_SILENCE_MS;
}

/* A short path time-out does not shorten this: a busy target is there, and no other node would do better. */
unsigned csv_iscsi_busy_ms(struct iscsi_dev *d)
{
	unsigned ms = path_timeout(d);

	return ms > CSV_PATH_MS ? ms : CSV_PATH_MS;
}

/* When the way back is given up. Its third is there even if the silence had to last longer than the other two. */
static uint64_t end_of_way_back(struct iscsi_dev *d)
{
	unsigned ms = path_timeout(d);
	uint64_t end = d->lost_ms + ms, least = csv_iscsi_now() + ms / 3;

	return end > least ? end : least;
}

/* Of the time until `deadline`, the share of the first of `n` portals: a dead one leaves some for the others. */
static uint64_t share_of(uint64_t deadline, int n)
{
	uint64_t now = csv_iscsi_now();

	return deadline > now ? now + (deadline - now) / (uint64_t)n : now;
}

/*
 * Without a guard the device is a tool's, which is alone on the volume: it reconnects
 * and sends again.  After a guard has been taken away (clean unmount) nothing that is
 * still held may be sent: others may own the blocks by then.  Nor before there is one, once a
 * key was registered: a mounter whose slot block waits here may have lost its turn meanwhile,
 * and with the key it has lost what would have refused it.
 */
static bool may_return(struct iscsi_dev *d)
{
	bool may;

	pthread_mutex_lock(&d->lock);
	may = d->has_guard || (!d->had_guard && !d->registered);
	pthread_mutex_unlock(&d->lock);
	return may;
}

/*
 * One login at one portal and, if it succeeds, steps 3 to 5.
 *
 * The rest of half a second: a target must end the old session's commands before it
 * grants the new login, but tgtd lets those run on that its worker threads have taken
 * up.  They take milliseconds; a new write to the same block must not overtake them.
 */
static enum verified try_portal(struct iscsi_dev *d, int portal, uint64_t deadline)
{
	uint64_t until = csv_iscsi_now() + ISCSI_LOGIN_MS;
	enum verified v;
	enum csv_err err;

	if (csv_iscsi_login(d, portal, until < deadline ? until : deadline, NULL) != CSV_OK)
		return LOST;
	if (d->unknown_writes)
		csv_iscsi_rest(d, ISCSI_SETTLE_MS);
	if (!d->up || d->lost)
		return LOST;
	err = csv_iscsi_probe_again(d);
	if (err == CSV_IDENTITY)
		return IS_OTHER_LUN;
	v = err == CSV_OK ? verify(d) : LOST;
	/* The guard may have gone meanwhile. */
	if (v == VERIFIED && !may_return(d))
		v = UNSURE;
	/* Unsure: from the start, at another portal perhaps. */
	if (v == UNSURE || v == LOST)
		csv_iscsi_drop(d);
	return v;
}

/* True if the course of the device is settled: online, fenced or failed. */
static bool settle(struct iscsi_dev *d, enum verified v)
{
	char text[96];

	switch (v) {
	case VERIFIED:
		snprintf(text, sizeof(text), "session is back after %.1f s",
			 (double)(csv_iscsi_now() - d->lost_ms) / 1000);
		online(d, text);
		return true;
	case IS_FENCED:
		fenced(d);
		return true;
	case IS_OTHER_LUN:
		die(d, CSV_PATH_FAILED, "another LUN answers under this name");
		return true;
	case UNSURE:
	case LOST:
		break;
	}
	return false;
}

static bool given_up(struct iscsi_dev *d)
{
	if (may_return(d))
		return false;
	die(d, CSV_PATH_FAILED, "session lost while the volume was being mounted or unmounted");
	return true;
}

/* Tries each portal once.  True if the course of the device is settled. */
static bool try_portals(struct iscsi_dev *d, int first, uint64_t deadline)
{
	uint64_t lost_ms = d->lost_ms;
	int n = d->name.nportals;

	for (int i = 0; i < n; i++) {
		enum verified v = try_portal(d, (first + i) % n, share_of(deadline, n - i));

		d->lost_ms = lost_ms; /* a session that was only tried is no new loss */
		if (settle(d, v))
			return true;
	}
	return false;
}

void csv_iscsi_come_back(struct iscsi_dev *d)
{
	uint64_t deadline = end_of_way_back(d), now;
	unsigned backoff = BACKOFF_MIN_MS;
	int first = d->first_portal;
	char reason[160];

	d->first_portal = 0;
	d->check = d->conflicted = false; /* the way back includes the check */
	d->conflict_ms = d->checks = 0;
	if (given_up(d))
		return;
	snprintf(reason, sizeof(reason), "%s", d->reason);
	set_state(d, CSV_PATH_PAUSED, reason);
	while (csv_iscsi_now() < deadline && !csv_iscsi_may_end(d)) {
		if (try_portals(d, first, deadline) || given_up(d))
			return;
		now = csv_iscsi_now();
		csv_iscsi_rest(d, now + backoff < deadline ? backoff : now < deadline ? (unsigned)(deadline - now) : 0);
		backoff = backoff * 2 < BACKOFF_MAX_MS ? backoff * 2 : BACKOFF_MAX_MS;
	}
	if (csv_iscsi_may_end(d))
		return;
	snprintf(reason, sizeof(reason), "no way to the target for %u s", path_timeout(d) / 1000);
	die(d, CSV_PATH_FAILED, reason);
}

/*
 * The portal answers, but cannot serve the LUN: it is in standby, say.  The way back then starts at the next portal.
 * The commands under way are answered first, because a write of unknown fate would cost a reset (end_elsewhere()).
 *
 * The path time-out counts from the first refusal of the command that waits, so portals that accept the login and then
 * refuse the command cannot keep it for ever.  While a volume is being mounted or unmounted the session cannot be
 * replaced (may_return()), so the command waits in it.
 */
void csv_iscsi_leave(struct iscsi_dev *d)
{
	uint64_t since = d->leave_ms, now = csv_iscsi_now(), waited = now - since;
	char reason[160];

	snprintf(reason, sizeof(reason), "%s", d->reason);
	if (waited >= path_timeout(d)) {
		die(d, CSV_PATH_FAILED, reason);
		return;
	}
	if (!may_return(d)) {
		csv_iscsi_rest(d, BACKOFF_MIN_MS);
		d->leave_ms = 0;
		return;
	}
	set_state(d, CSV_PATH_PAUSED, reason);
	while (d->ninflight > 0 && !d->lost && csv_iscsi_now() < now + DRAIN_MS)
		csv_iscsi_pump(d, 100);
	csv_iscsi_drop(d);
	d->lost_ms = since;
	d->first_portal = (d->portal + 1) % d->name.nportals;
	/* The longer the command has been refused, the slower the logins follow each other. */
	csv_iscsi_rest(d, waited / 2 < BACKOFF_MAX_MS ? (unsigned)(waited / 2) : BACKOFF_MAX_MS);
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
	if (csv_pr_count_key(&d->port, guard_key(d), &n, &pr_generation) != CSV_OK || n == 0)
		csv_bdev_generation_bump(&d->dev);
}

/* Commands are refused for longer than the path time-out, though checks have found that we are registered. */
static bool checks_in_vain(struct iscsi_dev *d)
{
	return d->conflicted && d->checks > 0 && csv_iscsi_now() - d->conflict_ms >= path_timeout(d);
}

/* The session stands, but a conflict or a unit attention says that our registration may not. */
void csv_iscsi_check(struct iscsi_dev *d)
{
	char reason[160];
	uint64_t deadline;
	enum verified v;
	bool in_vain;

	snprintf(reason, sizeof(reason), "%s", d->reason);
	set_state(d, CSV_PATH_PAUSED, reason);
	d->gate = false;
	while (d->ninflight > 0 && d->up && !d->lost)
		csv_iscsi_pump(d, 100);
	in_vain = checks_in_vain(d);
	/* The last check did not help. */
	if (d->conflicted && d->checks++ > 0)
		csv_iscsi_rest(d, BACKOFF_MIN_MS << (d->checks < 6 ? d->checks - 1 : 5));
	/* A conflict has been counted. */
	if (d->up && !d->lost && !d->conflicted)
		note_lost_registration(d);
	d->conflicted = false;
	deadline = csv_iscsi_now() + path_timeout(d);
	while (d->up && !d->lost && csv_iscsi_now() < deadline) {
		d->lost_ms = csv_iscsi_now();
		d->check = false; /* what comes in from here on asks for another check */
		v = verify(d);
		if (v == VERIFIED && d->check)
			continue;
		if (v == VERIFIED && in_vain)
			break;
		if (settle(d, v))
			return;
		if (v == UNSURE)
			csv_iscsi_rest(d, BACKOFF_MIN_MS);
		if (v == LOST)
			csv_iscsi_drop(d); /* if the session stands, its portal cannot serve the LUN */
	}
	if (d->up && !d->lost)
		die(d, CSV_PATH_FAILED, "the LUN refuses this host's writes though it is registered");
}
