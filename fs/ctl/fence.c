/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Fence and replay of a dead slot, on csvlockd's order.  Every step may be cut and done again by somebody else.
 *
 *	1. mark     slot block: fenced.  A node that comes back reads this before it registers (F2).  A slot that is
 *	            already clean on disk is marked all the same: its replay finds nothing to do.
 *	2. preempt  its key: from the answer on the target takes no write of that life (F1, F3)
 *	3. verify   READ KEYS: its key is gone and ours is there; if ours is not, we have been fenced ourselves (F5)
 *	            READ RESERVATION: type 7 stands
 *	4. mark     again: between 1 and 2 its own clean unmount may have landed (F5)
 *	   wait     for writes that the target had queued, unless it proves that they have ended (F3)
 *	5. replay   its journal; it can write nothing any more, and nobody has got its locks (L1)
 *	6. clean    slot block
 *
 * In a duel of two halves of a two-node cluster, PREEMPT decides: the loser finds its own key gone in step 3.  The
 * winner may have been marked by the loser before: it reads its own slot and restores it.
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/timeouts.h"
#include "fs/ctl/kinds.h"
#include "fs/ctl/link.h"
#include "fs/ctl/slot.h"
#include "fs/disk/keys.h"
#include "fs/request/orphans.h"
#include "lib/base/bug.h"
#include "lib/base/log.h"
#include "lib/bdev/bdev_keep.h"

#define ASK_MS 5000
#define ASK_PAUSE_MS 100

static double ms_since(struct csv_mount *m, uint64_t *from)
{
	uint64_t now = m->env->mono_ns(m->env);
	double ms = (double)(now - *from) / 1e6;

	*from = now;
	return ms;
}

/* If it cannot be read, what we know is as good as anything. */
enum csv_err csv_link_super(struct csv_mount *m, struct csv_super *sb)
{
	struct csv_super now;
	enum csv_err err;

	pthread_mutex_lock(&m->lock); /* for its name */
	*sb = m->sb;
	pthread_mutex_unlock(&m->lock);
	err = csv_bdev_look_size(m->dev);
	if (err == CSV_OK)
		err = csv_super_read(m->dev, &now, NULL);
	if (err == CSV_OK)
		*sb = now;
	return err == CSV_FEATURE ? err : csv_super_writable(sb, NULL);
}

static bool is_of_another_cluster(const struct csv_slot *s, const struct csv_link *l)
{
	const char *ours = l->welcome.cluster_id;

	return *ours && *s->cluster_id && strncmp(ours, s->cluster_id, sizeof(s->cluster_id)) != 0;
}

void csv_mount_mark_fenced(struct csv_mount *m, struct csv_slot *s, uint32_t by_slot, const char *reason)
{
	struct csv_fence_record *f = &s->fence;
	uint32_t nsec;

	s->state = CSV_SLOT_FENCED;
	s->fenced_by = by_slot;
	*f = (struct csv_fence_record){ .slot = s->slot, .incarnation = s->incarnation };
	m->env->wall(m->env, &f->sec, &nsec);
	if (m->opts.takeover && (m->kind == &csv_mount_local || is_of_another_cluster(s, m->kind_data))) {
		f->flags = CSV_FENCE_TAKEOVER;
		reason = "the volume was mounted with -o takeover";
	}
	snprintf(f->node, sizeof(f->node), "%s", s->node);
	snprintf(f->by, sizeof(f->by), "%s", m->opts.node);
	snprintf(f->reason, sizeof(f->reason), "%s", reason);
}

/* csvlockd's log describes the slot.  Where that would puzzle a reader on the fenced node, this says more. */
const char *csv_fence_reason_text(uint32_t reason)
{
	return reason == CSV_OUT_UNKNOWN ? "" : csv_out_reason_text(reason);
}

/*
 * The life on disk that an order concerns.  A LUN that was restored from a snapshot has an earlier one than csvlockd
 * knows.  Only a new mount that is alone takes that instead, because any other may remember the lost state (J9).
 */
static uint32_t life_on_disk(struct csv_link *l, const struct csv_super *sb, const struct csv_msg_slot *victim)
{
	struct csv_mount *m = l->m;
	struct csv_slot s;
	bool alone;

	pthread_mutex_lock(&l->lock);
	alone = !l->cache_up && !m->resumed && l->view.live == 1ull << m->slot;
	pthread_mutex_unlock(&l->lock);
	if (!alone || csv_slot_read(m->dev, sb, victim->slot, &s, NULL) || s.incarnation >= victim->incarnation)
		return victim->incarnation;
	return s.incarnation;
}

/* Steps 1 and 4. */
static enum csv_err mark(struct csv_mount *m, const struct csv_super *sb, const struct csv_msg_slot *victim,
			 struct csv_slot *s)
{
	enum csv_err err = csv_slot_read(m->dev, sb, victim->slot, s, NULL);

	if (err || s->incarnation != victim->incarnation)
		return err ? err : CSV_STALE;
	if (s->state == CSV_SLOT_FENCED)
		return CSV_OK;
	csv_mount_mark_fenced(m, s, m->slot, csv_fence_reason_text(victim->reason));
	return csv_slot_write(m->dev, sb, s);
}

/* Step 3. */
static enum csv_err verify(struct csv_mount *m, uint64_t own, uint64_t victim)
{
	struct csv_pr_status *st = calloc(1, sizeof(*st));
	enum csv_err err = st ? m->dev->ops->pr_status(m->dev, st) : CSV_NOMEM;

	if (!err && !csv_key_among(st, own))
		err = CSV_FENCED;
	if (!err && csv_key_among(st, victim))
		err = CSV_AGAIN;
	if (!err && st->type != CSV_PR_WRITE_EXCLUSIVE_ALL_REG)
		err = m->dev->ops->pr_reserve(m->dev, own, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
	free(st);
	return err;
}

/* F5: the loser of a duel may have marked us before its PREEMPT lost. Our key stands, so it did not win. */
static enum csv_err restore_own(struct csv_mount *m)
{
	struct csv_slot s;
	enum csv_err err = csv_slot_read(m->dev, &m->sb, m->slot, &s, NULL);

	if (err)
		return err;
	if (s.incarnation != m->incarnation || s.state == CSV_SLOT_CLEAN)
		return CSV_FENCED; /* that life of ours was recovered */
	if (s.state == CSV_SLOT_LIVE)
		return CSV_OK;
	csv_warn("slot %u had been marked by the loser of a duel: restored", m->slot);
	s.state = CSV_SLOT_LIVE;
	s.fenced_by = CSV_SLOT_NONE;
	memset(&s.fence, 0, sizeof(s.fence));
	return csv_slot_write(m->dev, &m->sb, &s);
}

/*
 * The slot block is there and makes no sense: it can be neither marked nor replayed, but its key can go, and whoever
 * comes back registers only over a block that says that he lives (F2).  So the slots beside it can be recovered.
 */
static bool is_damage(enum csv_err err)
{
	return err == CSV_CHECKSUM || err == CSV_IDENTITY || err == CSV_DAMAGED;
}

/*
 * F2: a missing key does not prove a fence.  A kernel disk hides a target restart, and RESERVE makes it check the slot
 * and register again.
 */
static bool regain_key(struct csv_mount *m, uint64_t own)
{
	return !csv_mount_key_is_listed(m, own) &&
	       m->dev->ops->pr_reserve(m->dev, own, CSV_PR_WRITE_EXCLUSIVE_ALL_REG) == CSV_OK;
}

static enum csv_err fence(struct csv_link *l, const struct csv_msg_slot *v, struct csv_msg_fence *f)
{
	struct csv_mount *m = l->m;
	uint64_t own = csv_slot_pr_key(m->slot, m->incarnation), t = m->env->mono_ns(m->env);
	uint64_t victim = csv_slot_pr_key(v->slot, v->incarnation);
	struct csv_msg_slot life = *v;
	struct csv_super sb;
	struct csv_slot s;
	bool aborted = false;
	enum csv_err err;

	csv_link_super(m, &sb);
	regain_key(m, own); /* before the mark, or both sides of a duel would find themselves marked */
	life.incarnation = life_on_disk(l, &sb, v);
	err = mark(m, &sb, &life, &s);

	f->mark_ms = ms_since(m, &t);
	if (err == CSV_STALE && s.incarnation > v->incarnation)
		return CSV_OK; /* recovered long ago, and mounted anew */
	if (err && !is_damage(err))
		return err;
	if (!err && s.incarnation == v->incarnation)
		victim = csv_slot_key(&s);
	CSV_STOP("FENCE", "marked");
	err = m->dev->ops->pr_preempt(m->dev, own, victim, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, &aborted);
	f->preempt_ms = ms_since(m, &t);
	f->aborted = aborted;
	if (!err)
		err = verify(m, own, victim);
	if ((err == CSV_CONFLICT || err == CSV_FENCED) && regain_key(m, own))
		err = CSV_AGAIN;
	if (!err && !CSV_BUG(F5_MARK_ONCE))
		err = mark(m, &sb, &life, &s);
	if (is_damage(err))
		err = CSV_OK;
	if (!err)
		err = restore_own(m);
	f->verify_ms = ms_since(m, &t);
	return err == CSV_CONFLICT ? CSV_FENCED : err;
}

/* csvlockd has what fails tried again and again: that is told once. */
static enum csv_log_level level_of(struct csv_told *t, uint32_t incarnation, enum csv_err err)
{
	bool news = !t->told || t->incarnation != incarnation || t->err != err;

	*t = (struct csv_told){ true, incarnation, err };
	return !news ? CSV_LOG_DEBUG : err ? CSV_LOG_ERROR : CSV_LOG_WARN;
}

/* Step 4's wait begins with the first fence of a life that this process knows of.  All victims share it. */
static void begin_wait(struct csv_link *l, uint32_t slot, uint32_t incarnation)
{
	struct csv_mount *m = l->m;

	if (l->fenced_life[slot % CSV_SLOTS_MAX] == incarnation + 1ull)
		return;
	l->fenced_life[slot % CSV_SLOTS_MAX] = incarnation + 1ull;
	l->writes_end_ns = m->env->mono_ns(m->env) + csv_bdev_fence_wait(m->dev, m->opts.fence_wait_ms) * 1000000ull;
}

/* Another node may have done the fence, or a crashed predecessor. */
static enum csv_err await_writes(struct csv_link *l, const struct csv_msg_slot *v)
{
	struct csv_env *env = l->m->env;
	enum csv_err err = csv_link_may_obey(l);
	uint64_t now = env->mono_ns(env);

	begin_wait(l, v->slot, v->incarnation);
	if (!err && l->writes_end_ns > now + ASK_PAUSE_MS * 1000000ull)
		csv_info(
		    "the replay of slot %u waits %.0f s for writes that the target may still have queued (fence_wait)",
		    v->slot, (double)(l->writes_end_ns - now) / 1e9);
	while (!err && env->mono_ns(env) < l->writes_end_ns) {
		poll(NULL, 0, ASK_PAUSE_MS);
		err = csv_link_may_obey(l);
	}
	return err;
}

static void count_step(struct csv_mount *m, struct csv_histogram *step, uint32_t err, double ms)
{
	if (err)
		csv_counter_add(&m->stats.recovery_errors, 1);
	else
		csv_histogram_add_ms(step, ms);
}

void csv_fence_order(struct csv_link *l, const struct csv_msg *order)
{
	struct csv_msg msg = { .type = CSV_MSG_FENCE_DONE };
	const struct csv_msg_slot *v = &order->slot;

	msg.fence.slot = v->slot;
	msg.fence.incarnation = v->incarnation;
	msg.err = csv_link_may_obey(l);
	if (!msg.err)
		msg.err = fence(l, v, &msg.fence);
	if (!msg.err)
		begin_wait(l, v->slot, v->incarnation);
	csv_log(level_of(&l->fence_told[v->slot % CSV_SLOTS_MAX], v->incarnation, (enum csv_err)msg.err),
		"fence of slot %u (node %s): %s; marked %.1f ms, preempted %.1f ms (%s), verified %.1f ms", v->slot,
		v->node, csv_err_text((enum csv_err)msg.err), msg.fence.mark_ms, msg.fence.preempt_ms,
		msg.fence.aborted ? "aborted, LUN reset" : "LUN reset", msg.fence.verify_ms);
	pthread_mutex_lock(&l->lock);
	l->fence_ms = msg.fence.mark_ms + msg.fence.preempt_ms + msg.fence.verify_ms;
	count_step(l->m, &l->m->stats.fence, msg.err, l->fence_ms);
	pthread_mutex_unlock(&l->lock);
	csv_link_send(l, &msg);
	if (msg.err == CSV_FENCED)
		csv_fenced_order(l);
}

/* ---- replay ---------------------------------------------------------------------------------------- */

/*
 * J6.  Without an answer nothing may be decided: a block that is taken for in use and is not would be lost with the
 * journal.  So it is asked again while csvlockd does not know; if it is lost, if it gives the order up, or if we are
 * out, the replay ends with that error, and journal and slot are as they were.
 */
static enum csv_err ask_in_use(struct csv_link *l, const struct csv_msg *ask, bool *yes)
{
	for (;;) {
		struct csv_msg msg = *ask;
		enum csv_err err = csv_link_call(l, &msg, ASK_MS);

		if (err == CSV_OK && msg.type == CSV_MSG_IN_USE_REPLY) {
			*yes = msg.lock.mode != CSV_NL;
			return CSV_OK;
		}
		if (err == CSV_OK)
			err = msg.type == CSV_MSG_ERROR && msg.err ? (enum csv_err)msg.err : CSV_PROTO;
		if (err != CSV_AGAIN && err != CSV_TIMEOUT)
			return err;
		err = csv_link_may_obey(l);
		if (err != CSV_OK)
			return err;
		poll(NULL, 0, ASK_PAUSE_MS);
	}
}

static enum csv_err in_use(void *arg, uint64_t block, uint32_t magic, uint64_t owner, bool *yes)
{
	struct csv_msg ask = { .type = CSV_MSG_IN_USE };
	bool group =
	    magic == CSV_MAGIC_AG || magic == CSV_MAGIC_BITMAP || magic == CSV_MAGIC_MCHUNK || magic == CSV_MAGIC_FREE;

	ask.lock.res_type = magic == CSV_MAGIC_ORPHAN  ? CSV_RES_SLOT
			    : magic == CSV_MAGIC_LEASE ? CSV_RES_LEASE
			    : group		       ? CSV_RES_AG
						       : CSV_RES_INODE;
	ask.lock.res_id = owner;
	ask.lock.mode = CSV_EX;
	return ask_in_use(arg, &ask, yes);
}

/*
 * A replay that failed may have left unflushed writes.  They must not be sent again after another node has taken the
 * recovery over (F4, J4).
 */
static void settle_failed_replay(struct csv_mount *m)
{
	enum csv_err err = csv_bdev_keep_status(m->dev).kept ? csv_bdev_flush_patient(m->dev) : CSV_OK;

	if (err == CSV_OK)
		return;
	csv_bdev_stop(m->dev);
	csv_fs_withdraw(&m->fs, err, "the writes of a failed replay cannot be flushed: %s", csv_err_text(err));
}

void csv_replay_order(struct csv_link *l, const struct csv_msg *order)
{
	struct csv_replay_ops ops = { .in_use = in_use, .arg = l };
	struct csv_msg msg = { .type = CSV_MSG_REPLAY_DONE };
	const struct csv_msg_slot *v = &order->slot;
	struct csv_mount *m = l->m;
	uint64_t t;
	struct csv_replay_result res = { 0 };
	struct csv_super sb;
	struct csv_why why;
	uint32_t nsec;

	csv_why_init(&why);
	msg.replay.slot = v->slot;
	msg.replay.incarnation = v->incarnation;
	msg.err = await_writes(l, v);
	t = m->env->mono_ns(m->env);
	if (!msg.err)
		msg.err = csv_link_super(m, &sb);
	if (!msg.err) {
		msg.err = csv_recover_slot(m->dev, &sb, v->slot, life_on_disk(l, &sb, v), &ops, &res, &why);
		if (msg.err)
			settle_failed_replay(m);
	}
	CSV_STOP("REPLAY", "done");
	msg.replay.replay_ms = ms_since(m, &t);
	if (!msg.err && msg.replay.replay_ms < CSV_REPLAY_MIN_MS) /* the dead mount's kernel still answers stat (U1) */
		poll(NULL, 0, (int)(CSV_REPLAY_MIN_MS - msg.replay.replay_ms));
	msg.replay.transactions = res.transactions;
	msg.replay.blocks = res.written;
	csv_log(level_of(&l->replay_told[v->slot % CSV_SLOTS_MAX], v->incarnation, (enum csv_err)msg.err),
		"replay of slot %u (node %s): %s; %llu transactions, %.1f ms", v->slot, v->node,
		why.text[0] ? why.text : csv_err_text((enum csv_err)msg.err), (unsigned long long)res.transactions,
		msg.replay.replay_ms);
	pthread_mutex_lock(&l->lock);
	if (!msg.err)
		l->recovered |= 1ull << v->slot;
	l->replay_ms = msg.replay.replay_ms;
	count_step(m, &m->stats.replay, msg.err, l->replay_ms);
	l->recovery_slot = v->slot;
	l->recovery_incarnation = v->incarnation;
	m->env->wall(m->env, &l->recovery_sec, &nsec);
	pthread_mutex_unlock(&l->lock);
	csv_link_send(l, &msg); /* the view that follows lets the orphans be adopted */
}

/*
 * If a new mount has taken the slot, it frees the orphans itself.  The slot's lock can also be busy for a moment while
 * the DLM drops the dead mount's locks.
 */
static enum csv_err adopt_slot(struct csv_link *l, uint32_t slot)
{
	for (unsigned waited = 0; waited < ASK_MS; waited += ASK_PAUSE_MS) {
		enum csv_err err = csv_adopt_orphans(l->m, slot);

		if (err != CSV_BUSY)
			return err;
		if (csv_link_slot_taken(l, slot))
			return CSV_OK;
		poll(NULL, 0, ASK_PAUSE_MS);
	}
	return CSV_BUSY;
}

/*
 * Orphans of a recovered slot go to our list.  What cannot be taken now stays on its list, where the next mount finds
 * it. Then our list is looked through: what only the dead had open can be freed (U4).
 */
void csv_link_adopt(struct csv_link *l)
{
	struct csv_why why;
	uint64_t slots;
	bool reap;

	pthread_mutex_lock(&l->lock);
	slots = l->recovered;
	reap = l->reap || slots;
	l->recovered = 0;
	l->reap = false;
	pthread_mutex_unlock(&l->lock);
	for (uint32_t n = 0; n < CSV_SLOTS_MAX; n++) {
		if (!(slots >> n & 1))
			continue;
		CSV_STOP("ORPHANS", "recovered");
		if (adopt_slot(l, n))
			csv_warn("orphans of slot %u are left for later", n);
	}
	if (slots)
		l->m->scan.wanted = true;
	csv_why_init(&why);
	if (reap && csv_reap_own_orphans(l->m, &why))
		csv_warn("%s", why.text);
}

/* ---- out ------------------------------------------------------------------------------------------- */

/*
 * csvlockd's word stops us at once; the slot block says whether it is for good.  A slot that nobody has marked yet will
 * be: csvlockd has put it out and lets nobody else have its locks before it is fenced and replayed.
 */
void csv_fenced_order(struct csv_link *l)
{
	csv_fs_withdraw(&l->m->fs, CSV_FENCED, "this node's slot %u is out of the cluster", l->m->slot);
}
