/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Recovery of the path after a lost session or a reservation conflict (F2).
 *
 *  1. The back end sends no more requests.
 *  2. It waits until each of its commands has been answered or has lost its session, and until a path answers.
 *  3. The guard compares the LUN's identity (F9).  It reads the slot block, and the owner judges it.
 *  4. The guard ends any old session that may still execute writes, waits for them (F3), and registers the key.
 *  5. It reads the slot block again, and the owner judges it again.  The owner then checks for a rollback (J9).
 *  6. The back end resends the requests that it holds.
 *
 * Why no write passes after a fence: a recoverer marks the slot before it preempts the key (F5).  If its PREEMPT comes
 * after step 4, it removes the new registration, and the target refuses the writes.  If it comes before step 4, the
 * mark is there by step 5, and step 6 never runs.  Between steps 2 and 6 no write is on its way.  Step 3 keeps a node
 * that is already fenced from registering at all.  If an unmount removes the owner between steps 4 and 5, nobody can
 * judge the slot, so the guard removes the key and fails the path.
 *
 * A session through another node's relay takes the same steps, with the same key (F7).  The relay only copies bytes,
 * so the proof holds for it too.  A change of route always passes PAUSED, and step 4 then ends the earlier sessions.
 *
 * iscsi_guard.c and disk_guard.c do steps 1, 2 and 6 for their transports.
 */
#include "lib/bdev/guard.h"

#include <stdio.h>
#include <stdlib.h>

#include "csv/limits.h"
#include "csv/timeouts.h"
#include "lib/base/bug.h"
#include "lib/base/clock.h"
#include "lib/base/invariant.h"
#include "lib/bdev/bdev_impl.h"
#include "lib/bdev/trail.h"
#include "lib/scsi/lun.h"
#include "lib/scsi/scsi.h"

#define TICK_MS 1000
#define BLOCKED_REASON "tgt has damaged its reservation and refuses all writes; restart tgt"

/* ---- decisions ---- */

enum csv_path_state csv_guard_decide(enum csv_guard_outcome outcome, bool may_resend, bool refused_too_long,
				     const char **reason)
{
	*reason = NULL;
	switch (outcome) {
	case CSV_GUARD_VERIFIED:
		if (!may_resend)
			return CSV_PATH_FAILED;
		if (!refused_too_long)
			return CSV_PATH_ONLINE;
		*reason = CSV_GUARD_REFUSED;
		return CSV_PATH_FAILED;
	case CSV_GUARD_FENCED:
		*reason = "this node's slot is fenced";
		return CSV_PATH_FENCED;
	case CSV_GUARD_ROLLBACK:
		*reason = CSV_ROLLED_BACK;
		return CSV_PATH_FAILED;
	case CSV_GUARD_MISLED:
		*reason = CSV_GUARD_MISREAD;
		return CSV_PATH_FAILED;
	case CSV_GUARD_ABANDONED:
		return CSV_PATH_FAILED;
	case CSV_GUARD_OTHER_LUN: /* the administrator may correct the mapping in time */
	case CSV_GUARD_UNSURE:
	case CSV_GUARD_LOST:
	case CSV_GUARD_BLOCKED:
		break;
	}
	return CSV_PATH_PAUSED;
}

unsigned csv_guard_confirm_after(uint64_t idle_ns, bool has_owner)
{
	if (idle_ns >= CSV_GUARD_IDLE_MS * CSV_NS_PER_MS)
		return CSV_CONFIRM_FULLY;
	return has_owner && idle_ns >= CSV_GUARD_GAP_MS * CSV_NS_PER_MS ? CSV_CONFIRM_QUICKLY : 0;
}

bool csv_answers_note(struct csv_answers *a, uint64_t now_ns, enum csv_io_op op, bool final, bool has_owner)
{
	uint64_t window_ns = CSV_GUARD_GAP_MS * CSV_NS_PER_MS + CSV_GUARD_WINDOW_TRIPS * a->trip_ns;
	bool waits;

	if (!a->doubt_ns && now_ns - a->last_ns >= window_ns)
		a->doubt_ns = now_ns;
	a->last_ns = now_ns;
	if (!has_owner) {
		a->doubt_ns = a->due_ns = 0;
		return false;
	}
	waits = final || a->doubt_ns;
	if (waits || !a->due_ns)
		a->due_ns = waits ? now_ns : a->checked_ns + window_ns;
	if (!waits && op == CSV_IO_READ)
		a->read_ns = now_ns;
	return waits;
}

void csv_answers_sign(struct csv_answers *a, uint64_t now_ns)
{
	a->doubt_ns = now_ns;
	a->read_ns = 0;
}

unsigned csv_answers_wait_ms(const struct csv_answers *a, uint64_t now_ns, unsigned limit_ms)
{
	if (!a->due_ns || a->due_ns >= now_ns + limit_ms * CSV_NS_PER_MS)
		return limit_ms;
	return a->due_ns <= now_ns ? 0 : (unsigned)((a->due_ns - now_ns - 1) / CSV_NS_PER_MS) + 1;
}

void csv_answers_begin_check(struct csv_answers *a, uint64_t now_ns)
{
	a->checked_ns = now_ns;
	a->due_ns = 0;
}

void csv_answers_end_check(struct csv_answers *a, uint64_t now_ns, bool confirmed)
{
	CSV_ASSERT(a->checked_ns <= now_ns);
	a->last_ns = now_ns;
	if (!confirmed)
		return;
	if (!a->trip_ns || now_ns - a->checked_ns < a->trip_ns)
		a->trip_ns = now_ns - a->checked_ns;
	if (a->doubt_ns <= a->checked_ns)
		a->doubt_ns = 0;
	if (a->read_ns <= a->checked_ns)
		a->read_ns = 0;
}

/* A third of the timeout is always left for the attempts, however late the loss was noticed. */
uint64_t csv_guard_deadline(uint64_t since, uint64_t now, unsigned timeout_ms)
{
	uint64_t end = since + timeout_ms, least = now + timeout_ms / 3;

	return end > least ? end : least;
}

bool csv_guard_outlasts(uint64_t since, uint64_t seen, uint64_t now, unsigned timeout_ms, unsigned outage_ms)
{
	return seen >= since && seen && now < seen + timeout_ms && now < since + outage_ms;
}

unsigned csv_guard_next_backoff(unsigned ms)
{
	return ms * 2 < CSV_GUARD_BACKOFF_MAX_MS ? ms * 2 : CSV_GUARD_BACKOFF_MAX_MS;
}

unsigned csv_guard_next_hold(unsigned ms, uint64_t returned_ms, uint64_t now)
{
	if (!returned_ms || now - returned_ms >= CSV_GUARD_HOLD_MAX_MS)
		return CSV_GUARD_HOLD_MIN_MS;
	return ms * 2 < CSV_GUARD_HOLD_MAX_MS ? ms * 2 : CSV_GUARD_HOLD_MAX_MS;
}

unsigned csv_guard_conflict_pause(unsigned checks)
{
	return checks ? CSV_GUARD_BACKOFF_MIN_MS << (checks < 5 ? checks : 5) : 0;
}

bool csv_guard_refused_too_long(unsigned checks, uint64_t conflict_ms, uint64_t now, unsigned timeout_ms)
{
	return checks > 0 && conflict_ms && now - conflict_ms >= timeout_ms;
}

/* A device that has failed requests cannot know what its owner did about them, so it never comes back. */
static bool is_final(enum csv_path_state state)
{
	return state == CSV_PATH_FAILED || state == CSV_PATH_FENCED;
}

static bool flows(enum csv_path_state state)
{
	return state == CSV_PATH_ONLINE || state == CSV_PATH_REDIRECTED;
}

bool csv_guard_dead(const struct csv_guard *g, enum csv_err *err)
{
	*err = g->state == CSV_PATH_FENCED ? CSV_FENCED : CSV_UNREACH;
	return is_final(g->state);
}

const char *csv_guard_violation(const struct csv_guard *g, enum csv_path_state before)
{
	if ((unsigned)g->state > CSV_PATH_REDIRECTED)
		return "a path is online, paused, failed, fenced or redirected";
	if (is_final(before) && g->state != before)
		return "a failed or fenced path keeps its state";
	if (g->state == CSV_PATH_FENCED && !g->slot_fenced)
		return "only the slot decides that a path is fenced (F2)";
	if (g->slot_fenced && flows(g->state) && !flows(before))
		return "a path does not come back after its slot was found fenced (F2)";
	if (flows(g->state) && flows(before) && g->state != before)
		return "a path is paused while its route changes (F7)";
	if (g->state == CSV_PATH_REDIRECTED && !g->had_owner)
		return "only a mount, which has a slot and a key, is redirected (F7)";
	if ((g->has_owner || g->slot_fenced) && !g->had_owner)
		return "a path remembers that it had an owner";
	return NULL;
}

/* ---- the owner ---- */

void csv_guard_init(struct csv_guard *g, struct csv_bdev *dev, const struct csv_guard_ops *ops, pthread_mutex_t *lock,
		    pthread_cond_t *changed)
{
	pthread_mutexattr_t recursive;

	*g = (struct csv_guard){ .dev = dev, .ops = ops, .lock = lock, .changed = changed, .state = CSV_PATH_ONLINE };
	/* A callback may change the owner. */
	pthread_mutexattr_init(&recursive);
	pthread_mutexattr_settype(&recursive, PTHREAD_MUTEX_RECURSIVE);
	pthread_mutex_init(&g->callbacks, &recursive);
	pthread_mutexattr_destroy(&recursive);
}

void csv_guard_destroy(struct csv_guard *g)
{
	pthread_mutex_destroy(&g->callbacks);
}

void csv_guard_set_owner(struct csv_guard *g, const struct csv_bdev_guard *owner)
{
	pthread_mutex_lock(&g->callbacks);
	pthread_mutex_lock(g->lock);
	g->has_owner = owner != NULL;
	g->had_owner |= owner != NULL;
	if (owner)
		g->owner = *owner;
	CSV_ASSERT_NO(csv_guard_violation(g, g->state));
	pthread_mutex_unlock(g->lock);
	pthread_mutex_unlock(&g->callbacks);
}

bool csv_guard_has_owner(struct csv_guard *g)
{
	bool has;

	pthread_mutex_lock(g->lock);
	has = g->has_owner;
	pthread_mutex_unlock(g->lock);
	return has;
}

/* The last owner, even if it has been removed. */
static struct csv_bdev_guard last_owner(struct csv_guard *g)
{
	struct csv_bdev_guard owner;

	pthread_mutex_lock(g->lock);
	owner = g->owner;
	pthread_mutex_unlock(g->lock);
	return owner;
}

uint64_t csv_guard_owner_key(struct csv_guard *g)
{
	return last_owner(g).pr_key;
}

void csv_guard_note_key(struct csv_guard *g, uint64_t key)
{
	pthread_mutex_lock(g->lock);
	g->key = key;
	g->had_key |= key != 0;
	pthread_mutex_unlock(g->lock);
}

bool csv_guard_is_reader(struct csv_guard *g)
{
	bool is;

	pthread_mutex_lock(g->lock);
	is = !g->had_key && !g->has_owner;
	pthread_mutex_unlock(g->lock);
	return is;
}

unsigned csv_guard_timeout(struct csv_guard *g)
{
	unsigned ms;

	pthread_mutex_lock(g->lock);
	ms = g->has_owner && g->owner.path_timeout_ms ? g->owner.path_timeout_ms : CSV_GUARD_NO_OWNER_MS;
	pthread_mutex_unlock(g->lock);
	return ms;
}

void csv_guard_tick(struct csv_guard *g, uint64_t now)
{
	bool due, outage;

	pthread_mutex_lock(g->lock);
	due = g->state == CSV_PATH_PAUSED && now - g->ticked_ms >= TICK_MS;
	if (due)
		g->ticked_ms = now;
	pthread_mutex_unlock(g->lock);
	if (!due)
		return;
	pthread_mutex_lock(&g->callbacks);
	outage = g->has_owner && g->owner.paused && !g->owner.paused(g->owner.arg);
	pthread_mutex_lock(g->lock);
	if (outage)
		g->outage_seen_ms = now;
	pthread_mutex_unlock(g->lock);
	pthread_mutex_unlock(&g->callbacks);
}

bool csv_guard_expired(struct csv_guard *g, uint64_t since, uint64_t deadline, uint64_t now)
{
	bool expired;

	if (now < deadline)
		return false;
	pthread_mutex_lock(g->lock);
	expired = !g->has_owner ||
		  !csv_guard_outlasts(since, g->outage_seen_ms, now, g->owner.path_timeout_ms, g->owner.outage_ms);
	pthread_mutex_unlock(g->lock);
	return expired;
}

void csv_guard_answers(struct csv_guard *g, bool yes)
{
	pthread_mutex_lock(&g->callbacks); /* the state changes only with it */
	if (g->has_owner && g->owner.answers && g->state == CSV_PATH_ONLINE)
		g->owner.answers(g->owner.arg, yes);
	pthread_mutex_unlock(&g->callbacks);
}

void csv_guard_begin_wait(struct csv_guard *g, uint64_t now)
{
	pthread_mutex_lock(g->lock);
	if (!g->dev->geo.reset_is_proof)
		g->writes_end_ms = now + (g->has_owner ? g->owner.fence_wait_ms : CSV_FENCE_WAIT_MS);
	pthread_mutex_unlock(g->lock);
}

unsigned csv_guard_wait_left(struct csv_guard *g, uint64_t now)
{
	unsigned ms;

	pthread_mutex_lock(g->lock);
	ms = g->writes_end_ms > now ? (unsigned)(g->writes_end_ms - now) : 0;
	pthread_mutex_unlock(g->lock);
	return ms;
}

/*
 * A device that has no key and never had an owner belongs to a tool, which is alone on the volume and may resend. After
 * an unmount has removed the owner, other nodes may own the blocks.  A mounter that has a key but is no owner yet may
 * have lost its turn, and no slot can tell it so.
 */
bool csv_guard_may_resend(struct csv_guard *g)
{
	bool may;

	pthread_mutex_lock(g->lock);
	may = g->has_owner || (!g->had_owner && !g->key);
	pthread_mutex_unlock(g->lock);
	return may;
}

unsigned csv_guard_relay(struct csv_guard *g, unsigned index, struct csv_relay *relay)
{
	unsigned n = 0;

	pthread_mutex_lock(&g->callbacks);
	if (g->has_owner && g->owner.relay)
		n = g->owner.relay(g->owner.arg, index, relay);
	g->uses_trail &= n == 0;
	if (g->uses_trail)
		n = csv_bdev_trail_relay(g->trail, index, relay);
	pthread_mutex_unlock(&g->callbacks);
	return n;
}

void csv_guard_set_trail(struct csv_guard *g, struct csv_bdev_trail *trail, bool succeeds)
{
	pthread_mutex_lock(&g->callbacks);
	g->trail = trail;
	g->uses_trail = succeeds;
	pthread_mutex_unlock(&g->callbacks);
}

unsigned csv_guard_note_relays(struct csv_guard *g)
{
	unsigned n;

	pthread_mutex_lock(&g->callbacks);
	n = csv_guard_relay(g, 0, NULL);
	if (g->trail && !g->uses_trail) {
		for (unsigned i = 0; i < n && i < CSV_GUARD_RELAYS; i++)
			csv_guard_relay(g, i, &g->trail->relays[i]);
		g->trail->nrelays = n;
	}
	pthread_mutex_unlock(&g->callbacks);
	return n;
}

/* ---- the state of the path ---- */

unsigned csv_guard_return_hold(struct csv_guard *g)
{
	unsigned ms;

	pthread_mutex_lock(g->lock);
	ms = g->state == CSV_PATH_REDIRECTED ? g->hold_ms : 0;
	pthread_mutex_unlock(g->lock);
	return ms;
}

void csv_guard_set_state(struct csv_guard *g, enum csv_path_state state, const char *reason)
{
	enum csv_path_state before;
	bool changed;

	pthread_mutex_lock(&g->callbacks);
	pthread_mutex_lock(g->lock);
	before = g->state;
	changed = !is_final(before) && state != before;
	if (changed)
		g->state = state;
	if (changed && before == CSV_PATH_ONLINE)
		snprintf(g->direct_reason, sizeof(g->direct_reason), "%s", reason);
	CSV_ASSERT_NO(csv_guard_violation(g, before));
	pthread_cond_broadcast(g->changed);
	pthread_mutex_unlock(g->lock);
	if (changed && g->has_owner && g->owner.state)
		g->owner.state(g->owner.arg, state, reason);
	pthread_mutex_unlock(&g->callbacks);
}

void csv_guard_explain(struct csv_guard *g, const char *reason, bool direct)
{
	pthread_mutex_lock(&g->callbacks); /* the state changes only with it */
	if (g->state != CSV_PATH_PAUSED)
		csv_guard_set_state(g, CSV_PATH_PAUSED, reason);
	else if (g->has_owner && g->owner.state)
		g->owner.state(g->owner.arg, CSV_PATH_PAUSED, reason);
	pthread_mutex_lock(g->lock);
	if (direct)
		snprintf(g->direct_reason, sizeof(g->direct_reason), "%s", reason);
	pthread_mutex_unlock(g->lock);
	pthread_mutex_unlock(&g->callbacks);
}

void csv_guard_resume(struct csv_guard *g, const char *node, const char *text, uint64_t now)
{
	char reason[sizeof(g->direct_reason) + 128];

	pthread_mutex_lock(&g->callbacks);
	pthread_mutex_lock(g->lock);
	if (node && !g->redirected)
		g->hold_ms = csv_guard_next_hold(g->hold_ms, g->returned_ms, now);
	else if (!node && g->redirected)
		g->returned_ms = now;
	g->redirected = node != NULL;
	g->other_lun = false;
	g->misread = CSV_MISREAD_NONE;
	if (node)
		snprintf(reason, sizeof(reason), "through node %.63s, because the direct path failed: %s", node,
			 g->direct_reason);
	pthread_mutex_unlock(g->lock);
	if (node && g->has_owner && g->owner.through)
		g->owner.through(g->owner.arg, node);
	csv_guard_set_state(g, node ? CSV_PATH_REDIRECTED : CSV_PATH_ONLINE, node ? reason : text);
	pthread_mutex_unlock(&g->callbacks);
}

void csv_guard_begin_return(struct csv_guard *g, uint64_t now)
{
	pthread_mutex_lock(g->lock);
	g->redirected = false;
	g->returned_ms = now;
	pthread_mutex_unlock(g->lock);
	csv_guard_set_state(g, CSV_PATH_PAUSED, "returning to the direct path");
}

/* The owner hears of the state first, so that a caller whose request fails finds the reason there. */
static void end_path(struct csv_guard *g, enum csv_path_state state, const char *reason)
{
	enum csv_err err;

	if (g->ops->stop)
		g->ops->stop(g->dev, state);
	csv_guard_set_state(g, state, reason);
	pthread_mutex_lock(g->lock);
	csv_guard_dead(g, &err);
	pthread_mutex_unlock(g->lock);
	g->ops->fail_all(g->dev, err);
}

void csv_guard_fail(struct csv_guard *g, const char *reason)
{
	pthread_mutex_lock(g->lock);
	if (g->other_lun)
		reason = CSV_OTHER_LUN;
	pthread_mutex_unlock(g->lock);
	end_path(g, CSV_PATH_FAILED, reason);
}

bool csv_guard_give_up_if_ownerless(struct csv_guard *g)
{
	if (csv_guard_may_resend(g))
		return false;
	csv_guard_fail(g, g->ops->lost_without_owner);
	return true;
}

bool csv_guard_owner_is_out(struct csv_guard *g)
{
	bool out;

	pthread_mutex_lock(&g->callbacks);
	out = g->has_owner && g->owner.is_out && g->owner.is_out(g->owner.arg);
	pthread_mutex_unlock(&g->callbacks);
	return out;
}

enum csv_path_state csv_guard_settle(struct csv_guard *g, enum csv_guard_outcome outcome, bool may_resend,
				     bool refused_too_long)
{
	const char *reason;
	enum csv_path_state state = csv_guard_decide(outcome, may_resend, refused_too_long, &reason);

	/* Step 4 may have registered the key, and a fenced host must not leave it for others to preempt. */
	if (state == CSV_PATH_FENCED || outcome == CSV_GUARD_ABANDONED || outcome == CSV_GUARD_ROLLBACK)
		g->ops->unregister(g->dev);
	if (is_final(state))
		end_path(g, state, reason ? reason : g->ops->lost_without_owner);
	return state;
}

/* ---- steps 3 to 5 ---- */

static enum csv_guard_outcome outcome_of(enum csv_err err)
{
	if (err == CSV_OK)
		return CSV_GUARD_VERIFIED;
	return err == CSV_UNREACH ? CSV_GUARD_LOST : CSV_GUARD_UNSURE;
}

/*
 * The quick check is one command if the name is unique.  tgt derives a name from the LUN's number.  A LUN that it maps
 * anew has no keys, and one that gets another file differs only in its serial number.
 * Elsewhere the name decides, because another volume keeps its keys, and one of them may equal ours.
 */
enum csv_err csv_guard_confirm_id(struct csv_scsi_port *port, const char *id, unsigned confirm, bool *needs_key)
{
	CSV_ASSERT(confirm != 0);
	*needs_key = (confirm & CSV_CONFIRM_FULLY) || port->tgtd || csv_lun_has_local_name(id);
	if (!*needs_key)
		return csv_lun_check_name(port, id);
	return port->tgtd && !(confirm & CSV_CONFIRM_FULLY) ? csv_lun_check_serial(port, id)
							    : csv_lun_check_id(port, id);
}

/* TEST UNIT READY */
bool csv_guard_swap_was_silent(struct csv_scsi_port *port)
{
	struct csv_scsi_cmd cmd = { .cdb_len = 6 };

	return port->command(port, &cmd) != CSV_OK || cmd.status != CSV_SAM_CHECK_CONDITION;
}

enum csv_guard_outcome csv_guard_note_other_lun(struct csv_guard *g)
{
	if (g->misread)
		return CSV_GUARD_MISLED;
	pthread_mutex_lock(g->lock);
	g->other_lun = true;
	pthread_mutex_unlock(g->lock);
	csv_bdev_generation_bump(g->dev);
	csv_guard_explain(g, CSV_OTHER_LUN, true);
	return CSV_GUARD_OTHER_LUN;
}

/*
 * Steps 3 and 5.  tgt refuses even the reads of a session without a key while its reservation is being moved, and this
 * node's lost session may have left it so.  The proof needs only step 5.
 */
static enum csv_guard_outcome check_slot(struct csv_guard *g, void *block, bool registered)
{
	enum csv_err err = g->ops->read_block(g->dev, last_owner(g).slot_block, block);
	enum csv_slot_verdict verdict = CSV_VERDICT_UNSURE;

	if (err != CSV_OK)
		return outcome_of(err == CSV_CONFLICT && !registered ? CSV_OK : err);
	pthread_mutex_lock(&g->callbacks);
	if (g->has_owner)
		verdict = g->owner.judge(g->owner.arg, block);
	pthread_mutex_unlock(&g->callbacks);
	if (verdict == CSV_VERDICT_FOREIGN)
		return csv_guard_note_other_lun(g);
	if (verdict != CSV_VERDICT_FENCED)
		return verdict == CSV_VERDICT_ALIVE ? CSV_GUARD_VERIFIED : CSV_GUARD_UNSURE;
	pthread_mutex_lock(g->lock);
	g->slot_fenced = true;
	pthread_mutex_unlock(g->lock);
	return CSV_GUARD_FENCED;
}

static bool has_old_session(struct csv_guard *g)
{
	return !CSV_BUG(F7_OLD_SESSION_STAYS) && g->ops->has_old_session && g->ops->has_old_session(g->dev);
}

static enum csv_err await_old_writes(struct csv_guard *g, uint64_t key)
{
	if (CSV_BUG(F7_OLD_SESSION_STAYS) || !g->ops->await_old_writes)
		return CSV_OK;
	return g->ops->await_old_writes(g->dev, key);
}

/* H10.  Idle nodes do not notice this outage, so they are not asked.  The owner gets the new reason for its pause. */
static enum csv_guard_outcome note_blocked(struct csv_guard *g)
{
	if (csv_guard_owner_is_out(g))
		return CSV_GUARD_ABANDONED;
	pthread_mutex_lock(g->lock);
	g->outage_seen_ms = csv_mono_ms();
	pthread_mutex_unlock(g->lock);
	csv_guard_explain(g, BLOCKED_REASON, false);
	return CSV_GUARD_BLOCKED;
}

/* Step 4.  A target that has lost all keys has lost the reservation too (F1), so the guard takes that again. */
static enum csv_guard_outcome register_again(struct csv_guard *g)
{
	uint64_t key = csv_guard_owner_key(g);
	enum csv_err err = has_old_session(g) ? g->ops->end_old_session(g->dev, key) : await_old_writes(g, key);

	if (err != CSV_OK)
		return outcome_of(err);
	err = g->ops->register_key(g->dev, key);
	if (err == CSV_OK)
		err = g->ops->reserve_again(g->dev, key);
	/* Another host has a reservation of another type.  The writes will show whether it admits this host. */
	return outcome_of(err == CSV_CONFLICT ? CSV_OK : err);
}

/* J9.  The reads may hang, and `callbacks` must stay free for the thread that enforces the path timeout. */
static enum csv_guard_outcome check_rollback(struct csv_guard *g)
{
	struct csv_bdev_guard owner = last_owner(g);
	enum csv_err err = owner.check_rollback ? owner.check_rollback(owner.arg, g->ops->read_block, g->dev) : CSV_OK;

	if (err == CSV_IDENTITY)
		return csv_guard_note_other_lun(g);
	return err == CSV_STALE ? CSV_GUARD_ROLLBACK : outcome_of(err);
}

enum csv_guard_outcome csv_guard_verify(struct csv_guard *g)
{
	enum csv_guard_outcome outcome;
	enum csv_err err;
	void *block;

	if (g->misread == CSV_MISREAD_OTHER_LUN)
		return CSV_GUARD_MISLED;
	err = g->ops->check_identity ? g->ops->check_identity(g->dev) : CSV_OK;
	if (err != CSV_OK)
		return err == CSV_IDENTITY ? csv_guard_note_other_lun(g) : outcome_of(err);
	if (!csv_guard_has_owner(g)) {
		if (g->unconfirmed)
			return CSV_GUARD_ABANDONED;
		/* Without an owner's key the guard cannot end an old session, so only the same portal will do. */
		return has_old_session(g) ? CSV_GUARD_UNSURE : outcome_of(await_old_writes(g, 0));
	}
	block = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	if (!block)
		return CSV_GUARD_UNSURE;
	outcome = check_slot(g, block, false);
	if (outcome == CSV_GUARD_VERIFIED) {
		g->unconfirmed = true;
		outcome = register_again(g);
		if (outcome != CSV_GUARD_LOST && g->ops->is_blocked && g->ops->is_blocked(g->dev))
			outcome = note_blocked(g);
	}
	if (outcome == CSV_GUARD_VERIFIED)
		outcome = check_slot(g, block, true);
	if (outcome == CSV_GUARD_VERIFIED)
		outcome = check_rollback(g);
	if (outcome == CSV_GUARD_VERIFIED)
		g->unconfirmed = false;
	free(block);
	return outcome;
}
