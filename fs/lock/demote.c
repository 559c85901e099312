/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The way down of a lock: holds have run out; a worker flushes what the lock
 * covered, drops it if nothing remains of the lock, and only then tells the
 * engine.  Data I/O under the lock is over by then, because an operation keeps
 * its holds until its I/O is done (ARCHITECTURE 5, rule 2).
 */
#include "fs/lock/cache_int.h"

#include "lib/base/bug.h"

bool csv_lock_can_demote(const struct csv_lock *l, enum csv_mode target)
{
	if (l->state != LOCK_STABLE || l->holds[LOCK_EX] || l->pins[LOCK_EX])
		return false;
	return target == CSV_PR || (!l->holds[LOCK_PR] && !l->pins[LOCK_PR]);
}

/* One lock less on its way; mutex held. Those who wait look at one lock, or at whether any is left. */
static void demote_over(struct csv_locks *c)
{
	c->demoting--;
	pthread_cond_broadcast(&c->idle);
}

/*
 * A flush that fails has withdrawn the volume, or does so here.  Then the lock
 * stays where it is: what it covers is not home, and only a replay of our journal,
 * after the fence, may open it to others.
 */
static void demote_failed(struct csv_lock *l, enum csv_err err)
{
	struct csv_locks *c = l->c;
	struct csv_res res = l->res;

	csv_fs_withdraw(c->fs, err, "flush for lock %s.%llu failed: %s", csv_res_type_name(res.type),
			(unsigned long long)res.id, csv_err_text(err));
	csv_locks_out(c, csv_fs_state(c->fs) ? csv_fs_state(c->fs) : err);
	csv_locks_lock(c);
	l->state = LOCK_STABLE;
	demote_over(c);
	csv_locks_unlock(c);
}

static void demote_work(struct csv_work *work)
{
	struct csv_lock *l = csv_list_entry(work, struct csv_lock, work);
	struct csv_locks *c = l->c;
	const struct csv_lock_row *row = &c->rows[l->res.type];
	enum csv_err err = CSV_OK;

	CSV_STOP("DEMOTE", "begun");
	/* res, mode and target do not change while the state is DEMOTING. */
	if (l->res.type == CSV_RES_VOLUME && l->target == CSV_NL && c->on_quiesce)
		err = c->on_quiesce(c->on_quiesce_arg);
	if (!err && l->mode >= CSV_PW && c->on_flush)
		err = c->on_flush(c->on_flush_arg, c->fs, l->res);
	if (!err && l->mode >= CSV_PW && row->flush)
		err = row->flush(c->fs, l->res);
	if (!err && c->on_release)
		err = c->on_release(c->on_release_arg, c->fs, l->res);
	if (err) {
		demote_failed(l, err);
		return;
	}
	if (l->target < CSV_PR)
		csv_attrs_drop(l);
	if (l->target < CSV_PR && row->drop)
		row->drop(c->fs, l->res);
	if (c->on_demote)
		c->on_demote(c->on_demote_arg, l->res, l->target);
	pthread_rwlock_rdlock(&c->telling);
	csv_lock_note(l, l->target);
	/* NOTCONN: csvlockd is lost, and csv_locks_declare() will tell the next one the truth. */
	c->engine->ops->unlock(c->engine, l->res, l->target);
	csv_locks_lock(c);
	pthread_rwlock_unlock(&c->telling);
	l->mode = l->target;
	l->state = LOCK_STABLE;
	l->shrink = false;
	if (l->mode == CSV_NL)
		l->bast = CSV_NL;
	csv_open_settled(l);
	c->st.demotions++;
	csv_lock_mark(l);
	demote_over(c);
	csv_locks_unlock(c);
}

void csv_lock_demote(struct csv_lock *l, enum csv_mode target)
{
	CSV_ASSERT(l->state == LOCK_STABLE);
	l->state = LOCK_DEMOTING;
	l->target = target;
	l->read_elsewhere |= target == CSV_PR;
	l->only_here = false;
	CSV_ASSERT_NO(csv_lock_violation(l));
	l->bast = CSV_NL; /* this is the answer; what comes from now on is news */
	l->c->demoting++;
	csv_lock_leave_lru(l);
	csv_list_del(&l->window);
	l->work.fn = demote_work;
	csv_workq_add(l->mode <= CSV_PR && l->res.type != CSV_RES_VOLUME ? l->c->no_io : l->c->workq, &l->work);
}

/* The engine forgets the request; had it granted it by now, what it granted is given up. */
static void take_back_work(struct csv_work *work)
{
	struct csv_lock *l = csv_list_entry(work, struct csv_lock, work);
	struct csv_locks *c = l->c;

	pthread_rwlock_rdlock(&c->telling);
	if (c->engine->ops->take_back)
		c->engine->ops->take_back(c->engine, l->res);
	else
		c->engine->ops->unlock(c->engine, l->res, CSV_NL);
	pthread_rwlock_unlock(&c->telling);
	csv_locks_lock(c);
	l->state = LOCK_STABLE;
	csv_open_settled(l);
	csv_lock_mark(l);
	demote_over(c);
	csv_locks_unlock(c);
}

void csv_lock_take_back(struct csv_lock *l)
{
	struct csv_locks *c = l->c;
	bool noqueue;

	if (l->state == LOCK_REQUESTING && csv_lock_wanted(l, &noqueue) < l->asked) {
		bool sent = csv_list_empty(&l->send);

		csv_list_del(&l->send);
		l->state = sent ? LOCK_DEMOTING : LOCK_STABLE;
		l->target = CSV_NL;
		if (sent) {
			c->demoting++;
			l->work.fn = take_back_work;
			csv_workq_add(c->workq, &l->work);
		}
	}
	csv_lock_mark(l);
}

/* ---- the timer -------------------------------------------------------------- */

void csv_lock_wake_at(struct csv_lock *l, uint64_t ns)
{
	if (csv_list_empty(&l->window))
		csv_list_push_back(&l->c->window, &l->window);
	else if (l->wake_ns <= ns)
		return;
	l->wake_ns = ns;
	pthread_cond_signal(&l->c->timer_wake);
}

/* Marks the locks whose time is over; the earliest end of the others, 0 if there are none. */
static uint64_t expire(struct csv_locks *c, uint64_t now)
{
	uint64_t next = 0;

	csv_list_each_safe(struct csv_lock, l, &c->window, window) {
		uint64_t end = l->wake_ns;

		if (end <= now) {
			csv_list_del(&l->window);
			csv_lock_mark(l);
		} else if (!next || end < next) {
			next = end;
		}
	}
	return next;
}

void *csv_locks_timer(void *arg)
{
	struct csv_locks *c = arg;

	csv_locks_lock(c);
	while (!c->stop) {
		uint64_t next = expire(c, c->fs->env->mono_ns(c->fs->env));
		struct timespec ts = { (time_t)(next / 1000000000u), (long)(next % 1000000000u) };

		if (!csv_list_empty(&c->todo)) {
			csv_locks_unlock(c);
			csv_locks_lock(c);
		} else if (next) {
			pthread_cond_timedwait(&c->timer_wake, &c->mutex, &ts);
		} else {
			pthread_cond_wait(&c->timer_wake, &c->mutex);
		}
	}
	csv_locks_unlock(c);
	return NULL;
}
