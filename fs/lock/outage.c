/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The cache in bad times: csvlockd lost and found again (L3), volume out; and its counters. */
#include "fs/lock/cache_int.h"

static void for_each_lock(struct csv_locks *c, void (*fn)(void *arg, struct csv_lock *l), void *arg)
{
	for (unsigned i = 0; i < LOCK_BUCKETS; i++) {
		csv_list_each_safe(struct csv_lock, lock, &c->bucket[i], hash)
			fn(arg, lock);
	}
}

void csv_locks_out(struct csv_locks *c, enum csv_err err)
{
	csv_locks_lock(c);
	if (!c->out) {
		c->out = err ? err : CSV_WITHDRAWN;
		for_each_lock(c, csv_attrs_out, NULL);
		csv_op_fail_parked(c);
	}
	csv_locks_unlock(c);
}

/* A request is forgotten: if it was granted in the meantime, the declaration will not claim it. */
static void forget_request(void *arg, struct csv_lock *l)
{
	if (l->state != LOCK_REQUESTING)
		return;
	csv_list_del(&l->send);
	l->state = LOCK_STABLE;
	l->bast = CSV_NL;
}

void csv_locks_freeze(struct csv_locks *c)
{
	csv_locks_lock(c);
	c->frozen = true;
	for_each_lock(c, forget_request, NULL);
	csv_locks_unlock(c);
}

static void mark_one(void *arg, struct csv_lock *l)
{
	csv_lock_mark(l);
}

/* BASTs that were sent before the loss come again from the new csvlockd; those remembered still count. */
void csv_locks_thaw(struct csv_locks *c)
{
	csv_locks_lock(c);
	c->frozen = false;
	c->thaws++;
	for_each_lock(c, mark_one, NULL);
	csv_locks_unlock(c);
}

void csv_locks_path(struct csv_locks *c, bool lost)
{
	csv_locks_lock(c);
	if (c->no_path && !lost)
		for_each_lock(c, mark_one, NULL);
	c->no_path = lost;
	csv_locks_unlock(c);
}

struct declare {
	void (*fn)(void *arg, struct csv_res res, enum csv_mode mode);
	void *arg;
};

static void declare_one(void *arg, struct csv_lock *l)
{
	struct declare *d = arg;

	if (l->mode != CSV_NL)
		d->fn(d->arg, l->res, l->mode);
}

void csv_locks_declare(struct csv_locks *c, void (*fn)(void *arg, struct csv_res res, enum csv_mode mode), void *arg)
{
	struct declare d = { fn, arg };

	pthread_rwlock_wrlock(&c->telling);
	csv_locks_lock(c);
	for_each_lock(c, declare_one, &d);
	csv_locks_unlock(c);
}

void csv_locks_declared(struct csv_locks *c)
{
	pthread_rwlock_unlock(&c->telling);
}

struct listing {
	csv_locks_list_fn fn;
	void *arg;
};

static void list_one(void *arg, struct csv_lock *l)
{
	const struct listing *list = arg;

	if (l->state == LOCK_REQUESTING)
		list->fn(list->arg, l->res, l->asked, true);
	else if (l->mode != CSV_NL)
		list->fn(list->arg, l->res, l->mode, false);
}

void csv_locks_list(struct csv_locks *c, csv_locks_list_fn fn, void *arg)
{
	csv_locks_lock(c);
	for_each_lock(c, list_one, &(struct listing){ fn, arg });
	csv_locks_unlock(c);
}

/* The lock cannot be had again before the node returns, so a file that is open here keeps it. */
void csv_locks_yield_inode(struct csv_locks *c, uint64_t ino)
{
	struct csv_lock *l;

	csv_locks_lock(c);
	l = c->still || c->out ? NULL : csv_lock_find(c, csv_res(CSV_RES_INODE, ino));
	if (l && l->mode != CSV_NL && !l->refs && csv_lock_can_demote(l, CSV_NL) &&
	    !csv_lock_find(c, csv_res(CSV_RES_OPEN, ino)))
		csv_lock_demote(l, CSV_NL);
	csv_locks_unlock(c);
}

enum csv_mode csv_locks_mode(struct csv_locks *c, struct csv_res res)
{
	struct csv_lock *l;
	enum csv_mode mode;

	csv_locks_lock(c);
	l = csv_lock_find(c, res);
	mode = l ? l->mode : CSV_NL;
	csv_locks_unlock(c);
	return mode;
}

uint64_t csv_locks_pending_ms(struct csv_locks *c, struct csv_res res)
{
	struct csv_lock *l;
	uint64_t ms = 0;

	csv_locks_lock(c);
	l = csv_lock_find(c, res);
	if (l && l->state == LOCK_REQUESTING && !l->noqueue)
		ms = (csv_locks_now_ns(c) - l->asked_ns) / 1000000;
	csv_locks_unlock(c);
	return ms;
}

bool csv_locks_release_unused(struct csv_locks *c, struct csv_res res)
{
	struct csv_lock *l;
	bool release = false;

	csv_locks_lock(c);
	l = c->engine->ops->alone || c->frozen ? NULL : csv_lock_find(c, res);
	if (l && l->state == LOCK_STABLE && !l->refs) {
		release = l->shrink = l->unused;
		l->unused = true;
		csv_lock_mark(l);
	}
	csv_locks_unlock(c);
	return release;
}

static void count_parked(struct csv_locks *c, struct csv_locks_stats *st)
{
	st->parked = st->waiters = 0;
	csv_list_each(struct csv_op, op, &c->parked, all) {
		st->parked++;
		st->waiters += !op->awaits;
	}
}

void csv_locks_stats(struct csv_locks *c, struct csv_locks_stats *st)
{
	csv_locks_lock(c);
	*st = c->st;
	st->cached = c->nlocks;
	count_parked(c, st);
	csv_locks_unlock(c);
}

void csv_locks_set_limit(struct csv_locks *c, unsigned limit)
{
	csv_locks_lock(c);
	c->limit = limit ? limit : LOCK_LIMIT_DEFAULT;
	csv_locks_unlock(c);
}
