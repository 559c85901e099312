/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The thread of a kernel's disk.
 *
 * The kernel's side of the way back after a reservation conflict or a lost path (F2).  guard.c has the steps and makes
 * the decisions.
 *
 * Steps 1 and 2: nothing more is given to the kernel, and what it has is waited for: it ends every request, if only
 * when its own time-out for the path is over (node.session.timeo.replacement_timeout of open-iscsi).  Then a path must
 * answer. Step 4 registers the key on every path (F6).
 *
 * Nobody else of this host uses the disk (O_EXCL), so step 1 covers all its commands.
 */
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "csv/limits.h"
#include "lib/base/try.h"
#include "lib/bdev/disk_impl.h"
#include "lib/scsi/pr.h"

#define TICK_MS 1000

/* Lock held. */
static bool may_end(const struct disk_dev *d)
{
	return d->closing && d->ninflight == 0 && d->verifying == 0 && csv_list_empty(&d->held) &&
	       csv_list_empty(&d->unchecked);
}

static void rest(struct disk_dev *d, unsigned ms)
{
	uint64_t until = csv_mono_ms() + ms, now;

	pthread_mutex_lock(&d->lock);
	while ((now = csv_mono_ms()) < until && !may_end(d))
		csv_disk_wait(d, &d->changed, (unsigned)(until - now));
	pthread_mutex_unlock(&d->lock);
}

/* ---- the guard's steps ------------------------------------------------------------------------ */

static struct disk_dev *disk_of(struct csv_bdev *dev)
{
	return (struct disk_dev *)dev;
}

static enum csv_err check_identity(struct csv_bdev *dev)
{
	return csv_disk_check_identity(disk_of(dev));
}

/* The kernel's errors do not tell a lost path from a bad block. */
static enum csv_err read_block(struct csv_bdev *dev, uint64_t block, void *buf)
{
	enum csv_err err = csv_bdev_read(csv_disk_carrier(disk_of(dev)), block * CSV_BLOCK_SIZE, buf, CSV_BLOCK_SIZE);

	return err == CSV_OK || err == CSV_CONFLICT ? err : CSV_UNREACH;
}

/* Reads a flag of the device. */
static bool is_set(struct disk_dev *d, const bool *flag)
{
	bool set;

	pthread_mutex_lock(&d->lock);
	set = *flag;
	pthread_mutex_unlock(&d->lock);
	return set;
}

static bool has_old_session(struct csv_bdev *dev)
{
	struct disk_dev *d = disk_of(dev);

	if (!csv_guard_has_owner(&d->guard))
		return d->route.moved;
	return d->route.moved || (is_set(d, &d->path_lost) && !d->awaited);
}

void csv_disk_note_looks(struct disk_dev *d, bool begins)
{
	pthread_mutex_lock(&d->lock);
	d->looks_ms = begins ? csv_mono_ms() : 0;
	pthread_mutex_unlock(&d->lock);
}

/*
 * F3.  The other paths report the reset, which starts another check.  That one must not reset again.  Nor does a path
 * of Fibre Channel or SAS cause a reset, because it may have failed by a timeout after another host's (F10).
 */
static enum csv_err end_commands(struct disk_dev *d, struct csv_scsi_port *port)
{
	enum csv_err err = d->awaited || !is_set(d, &d->unknown_writes) ? CSV_OK : csv_pr_end_commands(port);
	unsigned ms;

	if (err != CSV_OK)
		return err;
	if (!d->awaited)
		csv_guard_begin_wait(&d->guard, csv_mono_ms());
	d->awaited = true;
	if (csv_guard_wait_left(&d->guard, csv_mono_ms()))
		csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, "waiting for the writes of a lost session");
	while ((ms = csv_guard_wait_left(&d->guard, csv_mono_ms())) > 0) {
		poll(NULL, 0, ms < TICK_MS ? (int)ms : TICK_MS);
		csv_disk_note_looks(d, true); /* the LUN is not silent */
	}
	return CSV_OK;
}

static bool has_unknown_writes(struct disk_dev *d)
{
	return is_set(d, &d->unknown_writes) || is_set(d, &d->path_lost);
}

static enum csv_err await_old_writes(struct csv_bdev *dev, uint64_t key)
{
	struct disk_dev *d = disk_of(dev);
	struct csv_scsi_port *port = d->path[d->current % d->npaths];

	if (!key || !has_unknown_writes(d) || csv_pr_tgtd_restarted(port, key))
		return CSV_OK;
	return end_commands(d, port);
}

/* After a change of route (F7) or the loss of a path.  register_key() then registers the other paths again. */
static enum csv_err end_old_session(struct csv_bdev *dev, uint64_t key)
{
	struct disk_dev *d = disk_of(dev);
	struct csv_scsi_port *port = d->path[d->current % d->npaths]; /* it has just answered */
	enum csv_pr_type type = d->held_type ? d->held_type : CSV_PR_WRITE_EXCLUSIVE_ALL_REG;
	bool restarted = !d->route.moved && csv_pr_tgtd_restarted(port, key);
	enum csv_err err;

	/* Before the registration, which on LIO admits every session of this name. */
	csv_disk_close_old_sessions(d);
	err = csv_pr_remove_lost_sessions(port, key, type);
	d->awaited = restarted || (d->awaited && !d->route.moved);
	if (err == CSV_OK && has_unknown_writes(d))
		err = end_commands(d, port);
	d->route.moved = err != CSV_OK;
	if (d->trail && err == CSV_OK)
		d->trail->relayed = d->route.relay != NULL;
	return err;
}

/* F6.  Each path has one registration at most, so any further one is that of a path or session that is gone. */
static enum csv_err remove_surplus_keys(struct disk_dev *d, uint64_t key)
{
	struct csv_scsi_port *port = d->path[d->current % d->npaths];
	uint32_t generation;
	unsigned n = 0;

	if (!d->paths.multipath || csv_pr_count_key(port, key, &n, &generation) != CSV_OK || n <= d->npaths)
		return CSV_OK;
	csv_pr_remove_lost_sessions(port, key, d->held_type ? d->held_type : CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
	return csv_disk_register(d, key);
}

/*
 * A registration that is left, on another path, tells that the target has not lost its memory: then only a session was
 * lost, and what was written before counts (J4).  verify() holds pr_lock.
 */
static enum csv_err register_key(struct csv_bdev *dev, uint64_t key)
{
	bool lost = true;

	/* Without an answer it is taken for lost. */
	if (csv_disk_look_for_key(disk_of(dev), key, &lost) != CSV_OK || lost)
		csv_bdev_generation_bump(dev);
	TRY(csv_disk_register(disk_of(dev), key));
	return remove_surplus_keys(disk_of(dev), key);
}

static enum csv_err reserve_again(struct csv_bdev *dev, uint64_t key)
{
	return csv_disk_reserve_again(disk_of(dev), key);
}

static bool is_blocked(struct csv_bdev *dev)
{
	struct disk_dev *d = disk_of(dev);

	return csv_pr_tgtd_is_blocked(d->path[d->current % d->npaths]);
}

static void unregister(struct csv_bdev *dev)
{
	struct disk_dev *d = disk_of(dev);

	pthread_mutex_lock(&d->pr_lock);
	csv_disk_register(d, 0);
	pthread_mutex_unlock(&d->pr_lock);
}

static void fail_all(struct csv_bdev *dev, enum csv_err err)
{
	csv_disk_fail_all(disk_of(dev), err);
}

const struct csv_guard_ops csv_disk_guard_ops = {
	.check_identity = check_identity,
	.read_block = read_block,
	.has_old_session = has_old_session,
	.end_old_session = end_old_session,
	.await_old_writes = await_old_writes,
	.register_key = register_key,
	.reserve_again = reserve_again,
	.is_blocked = is_blocked,
	.unregister = unregister,
	.fail_all = fail_all,
	.lost_without_owner = "path lost while the volume was being mounted or unmounted",
};

/* ---- the way back ------------------------------------------------------------------------------- */

static bool is_unsettled(enum csv_guard_outcome v)
{
	return v == CSV_GUARD_LOST || v == CSV_GUARD_UNSURE || v == CSV_GUARD_OTHER_LUN;
}

/* Steps 2 to 5 on the present route.  A relay that fails them is closed. */
static enum csv_guard_outcome verify_route(struct disk_dev *d)
{
	enum csv_guard_outcome v;

	csv_disk_look(d);
	v = csv_disk_test_ready(d) == CSV_OK ? csv_guard_verify(&d->guard) : CSV_GUARD_LOST;
	if (is_unsettled(v))
		csv_disk_close_relay(d);
	return v;
}

/* The relay in use, unless the direct path is back; then the direct path; then a few relays. */
static enum csv_guard_outcome verify_routes(struct disk_dev *d, const char *reason, unsigned round)
{
	enum csv_guard_outcome v = CSV_GUARD_LOST;
	struct csv_relay relay;
	bool returning;

	pthread_mutex_lock(&d->lock);
	returning = d->route.direct_works && d->guard.has_owner;
	pthread_mutex_unlock(&d->lock);
	if (returning) {
		csv_guard_begin_return(&d->guard, csv_mono_ms());
		csv_disk_close_relay(d);
	} else if (d->route.relay) {
		v = verify_route(d);
		if (!is_unsettled(v))
			return v;
		csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, reason);
	}
	/* A command for a session that is being recovered would wait in the kernel. */
	if (!d->frames.dropped &&
	    (d->route.forbidden || !csv_guard_relay(&d->guard, 0, NULL) || !csv_disk_direct_is_down(d)))
		v = verify_route(d);
	for (unsigned i = 0; v == CSV_GUARD_LOST && !d->route.forbidden && i < CSV_GUARD_RELAYS; i++) {
		if (csv_guard_relay(&d->guard, d->route.turn, &relay) <= i)
			break;
		d->route.turn++;
		csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, reason);
		if (csv_disk_open_relay(d, &relay, round))
			v = verify_route(d);
	}
	return v;
}

static enum csv_guard_outcome verify(struct disk_dev *d, const char *reason, unsigned round)
{
	enum csv_guard_outcome v;

	pthread_mutex_lock(&d->pr_lock);
	v = verify_routes(d, reason, round);
	pthread_mutex_unlock(&d->pr_lock);
	return v;
}

/* Only this thread changes the route. */
static void resume(struct disk_dev *d, const char *text)
{
	csv_guard_resume(&d->guard, d->route.relay ? d->route.through.node : NULL, text, csv_mono_ms());
}

/* Step 1; the gate is shut until come_back(). False: given up, while the kernel still has something. */
static bool stand_still(struct disk_dev *d, const char *reason)
{
	uint64_t began = csv_mono_ms();
	enum csv_err err;
	bool dead;

	pthread_mutex_lock(&d->lock);
	d->shut++;
	while (d->ninflight > 0 && !csv_guard_dead(&d->guard, &err)) {
		csv_disk_wait(d, &d->changed, TICK_MS);
		if (d->ninflight == 0 || d->guard.state == CSV_PATH_PAUSED || csv_mono_ms() - began < TICK_MS / 2)
			continue;
		pthread_mutex_unlock(&d->lock);
		csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, reason);
		pthread_mutex_lock(&d->lock);
	}
	dead = csv_guard_dead(&d->guard, &err);
	pthread_mutex_unlock(&d->lock);
	return !dead;
}

/*
 * Step 6. False: something has come up meanwhile that asks for another look.  While a request is stuck, the path stays
 * paused until look_for_answer() finds it answered.
 */
static bool come_back(struct disk_dev *d, uint64_t since)
{
	enum csv_err err;
	char text[96];
	bool stuck;

	pthread_mutex_lock(&d->lock);
	if (d->check || csv_guard_dead(&d->guard, &err)) {
		pthread_mutex_unlock(&d->lock);
		return false;
	}
	d->conflicted = d->unknown_writes = d->path_lost = d->awaited = false;
	csv_disk_note_settled(d);
	d->lost_ms = 0;
	if (d->guard.has_owner && csv_survey_errors(&d->survey) != d->known_errors)
		d->confirm |= CSV_CONFIRM_FULLY;
	d->answers.last_ns = csv_mono_ns();
	d->shut--;
	d->way_backs++;
	stuck = csv_disk_stuck_since(d) != 0;
	pthread_mutex_unlock(&d->lock);
	snprintf(text, sizeof(text), "the LUN is back after %.1f s", (double)(csv_mono_ms() - since) / 1000);
	if (!stuck)
		resume(d, text);
	csv_disk_send_held(d);
	return true;
}

static bool is_over(struct disk_dev *d)
{
	bool over;

	pthread_mutex_lock(&d->lock);
	over = may_end(d);
	pthread_mutex_unlock(&d->lock);
	return over;
}

/* Nobody waits for a look any more: the device is closed, or the watch has given it up. */
static bool is_settled(struct disk_dev *d)
{
	enum csv_err err;
	bool settled;

	pthread_mutex_lock(&d->lock);
	settled = may_end(d) || csv_guard_dead(&d->guard, &err);
	pthread_mutex_unlock(&d->lock);
	return settled;
}

struct looks {
	char reason[160];
	uint64_t since, deadline;
	bool in_vain; /* requests are refused for longer than the path time-out, though looks have said "alive" */
};

/* Looks until the course is settled or the time is over. */
static void look_until(struct disk_dev *d, struct looks *l)
{
	unsigned backoff = CSV_GUARD_BACKOFF_MIN_MS, round = 0, extended = 0;
	uint64_t deadline = l->deadline;

	do {
		enum csv_guard_outcome v;
		enum csv_path_state next;

		pthread_mutex_lock(&d->lock);
		d->check = false; /* what comes in from here on asks for another look */
		pthread_mutex_unlock(&d->lock);
		csv_survey_update(&d->survey); /* this look covers the changes so far */
		v = verify(d, l->reason, round++);
		if (v == CSV_GUARD_BLOCKED) { /* That explains the conflicts so far. */
			pthread_mutex_lock(&d->lock);
			d->conflict_ms = d->checks = 0;
			pthread_mutex_unlock(&d->lock);
			l->in_vain = false;
		}
		/* The guard may have gone meanwhile. */
		next = csv_guard_settle(&d->guard, v, csv_guard_may_resend(&d->guard), l->in_vain);
		if (next == CSV_PATH_PAUSED) {
			csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, l->reason);
			rest(d, backoff);
			backoff = csv_guard_next_backoff(backoff);
		} else if (next != CSV_PATH_ONLINE || come_back(d, l->since)) {
			return;
		}
		if (next == CSV_PATH_ONLINE && csv_mono_ms() >= deadline && !extended++)
			deadline = csv_mono_ms() + csv_guard_timeout(&d->guard) / 3; /* the wait has used up the time */
	} while (!csv_guard_expired(&d->guard, l->since, deadline, csv_mono_ms()) && !is_settled(d));
	if (!is_settled(d))
		csv_guard_fail(&d->guard, l->reason);
}

/*
 * The path time-out counts from the first conflict, or from when the oldest request was sent that has failed.  But a
 * third of it is left for the looks, however long the kernel has waited before.
 */
static void prepare_looks(struct disk_dev *d, struct looks *l, bool conflicted, unsigned checks)
{
	unsigned ms = csv_guard_timeout(&d->guard);
	uint64_t now = csv_mono_ms();

	pthread_mutex_lock(&d->lock);
	if (conflicted && d->conflict_ms)
		l->since = d->conflict_ms;
	else if (d->lost_ms)
		l->since = d->lost_ms;
	else
		l->since = now;
	l->in_vain = csv_guard_refused_too_long(checks, d->conflict_ms, now, ms);
	d->looks_ms = now;
	pthread_mutex_unlock(&d->lock);
	l->deadline = csv_guard_deadline(l->since, now, ms);
}

static void way_back(struct disk_dev *d)
{
	struct looks l;
	bool conflicted, stuck;
	unsigned checks;

	pthread_mutex_lock(&d->lock);
	snprintf(l.reason, sizeof(l.reason), "%s", d->reason);
	conflicted = d->conflicted;
	checks = conflicted ? d->checks++ : 0;
	stuck = csv_disk_stuck_since(d) != 0;
	pthread_mutex_unlock(&d->lock);
	if (csv_guard_give_up_if_ownerless(&d->guard))
		return;
	if (conflicted || stuck)
		csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, l.reason);
	if (!stand_still(d, l.reason))
		return;
	if (checks > 0) /* the last look did not help */
		rest(d, csv_guard_conflict_pause(checks));
	else if (stuck) /* each look may reset the LUN */
		rest(d, TICK_MS);
	prepare_looks(d, &l, conflicted, checks);
	look_until(d, &l);
	csv_disk_note_looks(d, false);
}

/* ---- the loop -------------------------------------------------------------------------------------- */

/* The kernel has kept requests while it logged in again, and given them back without an error. */
static void look_for_answer(struct disk_dev *d)
{
	bool paused;

	pthread_mutex_lock(&d->lock);
	paused = d->guard.state == CSV_PATH_PAUSED && !d->check && !d->route.hurrying && !csv_disk_stuck_since(d) &&
		 (d->route.relay || !d->frames.dropped);
	pthread_mutex_unlock(&d->lock);
	if (paused && csv_disk_silence(d) <= DISK_STALL_MS)
		resume(d, "the LUN answers again");
}

/*
 * A target that has lost its reservation accepts every write, also a fenced host's.  A node without flushes to verify
 * would never notice, and never reserve again.  This follows the answer to a ping, because a command for a dead path
 * would keep this thread from changing the route.
 */
static void check_key(struct disk_dev *d, uint64_t key)
{
	bool lost = false;

	pthread_mutex_lock(&d->pr_lock);
	csv_disk_look_for_key(d, key, &lost);
	pthread_mutex_unlock(&d->pr_lock);
	d->key_seen_ms = csv_mono_ms();
	if (!lost)
		return;
	csv_bdev_generation_bump(&d->dev);
	pthread_mutex_lock(&d->lock);
	if (d->guard.has_owner)
		csv_disk_want_check(d, CSV_GUARD_KEY_GONE);
	pthread_mutex_unlock(&d->lock);
}

static void step(struct disk_dev *d)
{
	bool dead, check, unchecked, held, confirm;
	unsigned wait_ms;
	uint64_t due_key;
	enum csv_err err;

	pthread_mutex_lock(&d->lock);
	dead = csv_guard_dead(&d->guard, &err);
	check = d->check;
	unchecked = !csv_list_empty(&d->unchecked);
	held = !csv_list_empty(&d->held);
	wait_ms = csv_answers_wait_ms(&d->answers, csv_mono_ns(), TICK_MS);
	confirm = d->confirm || !wait_ms || unchecked;
	due_key = d->key_due && d->guard.has_owner ? d->guard.key : 0;
	d->key_due = false;
	if (dead ? !held && !unchecked : !check && !confirm && !due_key)
		csv_disk_wait(d, &d->changed, dead ? TICK_MS : wait_ms);
	pthread_mutex_unlock(&d->lock);
	if (dead)
		csv_disk_fail_all(d, err);
	else if (check)
		way_back(d);
	else if (confirm)
		csv_disk_check_answers(d);
	else if (due_key)
		check_key(d, due_key);
	else
		look_for_answer(d);
}

void *csv_disk_thread(void *arg)
{
	struct disk_dev *d = arg;

	while (!is_over(d))
		step(d);
	pthread_mutex_lock(&d->lock);
	d->over = true;
	pthread_cond_signal(&d->ended);
	pthread_mutex_unlock(&d->lock);
	return NULL;
}
