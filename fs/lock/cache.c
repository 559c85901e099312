/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lock cache: the table, what happens to a lock next, the engine's upcalls. */
#include "fs/lock/cache_int.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/thread.h"

static struct csv_list *bucket_of(struct csv_locks *c, struct csv_res res)
{
	uint64_t h = (res.id * 8 + (uint64_t)res.type) * 0x9e3779b97f4a7c15ull;

	return &c->bucket[h >> 51];
}
static_assert(LOCK_BUCKETS == 1u << (64 - 51), "the hash has 13 bits");

struct csv_lock *csv_lock_find(struct csv_locks *c, struct csv_res res)
{
	struct csv_list *head = bucket_of(c, res);

	csv_list_each(struct csv_lock, l, head, hash) {
		if (csv_res_eq(l->res, res))
			return l;
	}
	return NULL;
}

static bool lock_idle(const struct csv_lock *l)
{
	return l->state == LOCK_STABLE && !l->refs && !lock_pinned(l) && !lock_counted(l);
}

void csv_lock_leave_lru(struct csv_lock *l)
{
	l->c->nidle -= !csv_list_empty(&l->lru);
	csv_list_del(&l->lru);
}

/* Beyond the limit the oldest locks go.  One that cannot go yet comes back here, and pushes no other one out. */
static void enter_lru(struct csv_lock *l)
{
	struct csv_locks *c = l->c;

	csv_list_push_back(&c->lru, &l->lru);
	c->nidle++;
	if (l->shrink)
		return;
	while (c->nidle > c->limit) {
		struct csv_lock *oldest = csv_list_entry(c->lru.next, struct csv_lock, lru);

		csv_lock_leave_lru(oldest);
		oldest->shrink = true;
		csv_lock_mark(oldest);
	}
}

struct csv_lock *csv_lock_get(struct csv_locks *c, struct csv_res res)
{
	struct csv_lock *l = csv_lock_find(c, res);

	if (!l) {
		l = calloc(1, sizeof(*l));
		if (!l)
			return NULL;
		l->c = c;
		l->res = res;
		csv_list_init(&l->lru);
		csv_list_init(&l->todo);
		csv_list_init(&l->send);
		csv_list_init(&l->window);
		csv_list_init(&l->waiters);
		csv_list_push_back(bucket_of(c, res), &l->hash);
		c->nlocks++;
	}
	l->refs++;
	l->shrink = l->unused = false;
	csv_lock_leave_lru(l);
	return l;
}

void csv_lock_put(struct csv_lock *l)
{
	CSV_ASSERT(l->refs > 0);
	l->refs--;
	if (lock_idle(l) || l->bast != CSV_NL || !csv_list_empty(&l->waiters))
		csv_lock_mark(l);
}

void csv_lock_mark(struct csv_lock *l)
{
	if (csv_list_empty(&l->todo))
		csv_list_push_back(&l->c->todo, &l->todo);
}

static void lock_free(struct csv_lock *l)
{
	csv_list_del(&l->hash);
	csv_lock_leave_lru(l);
	csv_list_del(&l->todo);
	csv_list_del(&l->window);
	csv_lock_free_row(l);
	l->c->nlocks--;
	free(l);
}

void csv_lock_request(struct csv_lock *l, enum csv_mode mode, bool noqueue)
{
	if (l->state != LOCK_STABLE || l->mode != CSV_NL || l->c->frozen || l->c->still || l->c->out)
		return;
	if (l->c->no_path && (l->res.type == CSV_RES_INODE || l->res.type == CSV_RES_AG))
		return;
	l->state = LOCK_REQUESTING;
	l->asked = mode == CSV_PW && !l->read_elsewhere ? CSV_EX : mode; /* EX also serves a later discard */
	l->noqueue = noqueue;
	l->bast = CSV_NL;
	l->asked_ns = csv_locks_now_ns(l->c);
	l->request++;
	l->c->st.requests++;
	csv_list_push_back(&l->c->send, &l->send);
	CSV_ASSERT_NO(csv_lock_violation(l));
}

/* What others want can be given, as far as this node's long holds go; *target: the mode that remains. */
static bool bast_target(const struct csv_lock *l, enum csv_mode *target)
{
	if (l->mode >= CSV_PW)
		*target = l->bast <= CSV_PR ? CSV_PR : CSV_NL;
	else
		*target = l->mode == CSV_PR && l->bast == CSV_PW ? CSV_CR : CSV_NL;
	return !l->pins[LOCK_EX] && (*target == CSV_PR || !l->pins[LOCK_PR]);
}

static uint64_t hold_end_ns(const struct csv_lock *l)
{
	return l->granted_ns + CSV_LOCK_MIN_HOLD_MS * 1000000ull;
}

bool csv_lock_bast_due(struct csv_lock *l)
{
	enum csv_mode target;

	return l->bast != CSV_NL && !csv_mode_compatible(l->bast, l->mode) && bast_target(l, &target) &&
	       csv_locks_now_ns(l->c) >= hold_end_ns(l);
}

enum csv_mode csv_lock_wanted(const struct csv_lock *l, bool *noqueue)
{
	enum csv_mode want = CSV_NL;

	*noqueue = true;
	csv_list_each(const struct csv_op, op, &l->waiters, wait) {
		const struct csv_op_hold *e = &op->hold[op->cursor];

		if (e->mode > want)
			want = (enum csv_mode)e->mode;
		*noqueue &= e->noqueue;
	}
	return want;
}

/* Waiters that are not served by what we have: ask, or go to NL first (L7). True if that settles the next step. */
static bool kick_waiters(struct csv_lock *l)
{
	bool noqueue;
	enum csv_mode want;

	if (csv_list_empty(&l->waiters))
		return false;
	want = csv_lock_wanted(l, &noqueue);
	if (l->mode == CSV_NL) {
		csv_lock_request(l, want, noqueue);
		return true;
	}
	if (csv_mode_covers(l->mode, want) || !csv_lock_can_demote(l, CSV_NL))
		return false;
	if (l->bast == CSV_NL ? csv_file_guarded(l) : csv_dir_guarded(l))
		csv_lock_demote(l, CSV_NL);
	return true;
}

static void kick_bast(struct csv_lock *l)
{
	enum csv_mode target;

	if (l->bast == CSV_NL)
		return;
	if (csv_mode_compatible(l->bast, l->mode)) {
		l->bast = CSV_NL;
		return;
	}
	if (!bast_target(l, &target))
		return;
	if (csv_locks_now_ns(l->c) < hold_end_ns(l)) {
		csv_lock_wake_at(l, hold_end_ns(l));
		return;
	}
	if (csv_lock_can_demote(l, target) && (target == CSV_PR || csv_dir_guarded(l)))
		csv_lock_demote(l, target);
}

static bool given_up(const struct csv_lock *l)
{
	return l->c->rows[l->res.type].given_up && !l->c->engine->ops->alone;
}

/* Decides what happens to a lock next. May free it. */
static void lock_kick(struct csv_lock *l)
{
	struct csv_locks *c = l->c;
	bool fresh = l->fresh;

	if (l->state == LOCK_STABLE && !c->frozen && !c->still && !c->out) {
		l->fresh = false;
		csv_dir_guard(l);
		csv_lock_serve(l, fresh);
		if (!kick_waiters(l))
			kick_bast(l);
		if ((l->shrink || given_up(l)) && lock_idle(l) && l->mode != CSV_NL && csv_dir_guarded(l))
			csv_lock_demote(l, CSV_NL);
		/* A request without queueing sends no BAST, so an EX that is only pinned in PR would refuse it for
		 * good. */
		if (given_up(l) && l->mode == CSV_EX && l->pins[LOCK_PR] && csv_lock_can_demote(l, CSV_PR))
			csv_lock_demote(l, CSV_PR);
		if (fresh)
			csv_open_settled(l);
	}
	if (!c->frozen && !c->out)
		csv_lock_time_out(l);
	CSV_ASSERT_NO(csv_lock_violation(l));
	if (!lock_idle(l))
		return;
	if (l->mode == CSV_NL)
		lock_free(l);
	else if (csv_list_empty(&l->lru))
		enter_lru(l);
}

/* The engine refused to take the request: gone with the connection (thaw asks again), or for another reason. */
static void send_failed(struct csv_locks *c, struct csv_res res, uint64_t request, uint64_t thaws, enum csv_err err)
{
	struct csv_lock *l = csv_lock_find(c, res);

	if (!l || l->state != LOCK_REQUESTING || l->request != request)
		return;
	l->state = LOCK_STABLE;
	if (err != CSV_NOTCONN) {
		csv_open_settled(l);
		csv_lock_refuse(l, err, true);
		csv_dir_guard_failed(l);
	}
	if (err != CSV_NOTCONN || thaws != c->thaws)
		csv_lock_mark(l);
}

/* Requests that differ only in their resource's number. */
struct requests {
	enum csv_res_type type;
	enum csv_mode mode;
	bool noqueue;
	unsigned n;
	uint64_t id[CSV_ENGINE_INODES_MAX], number[CSV_ENGINE_INODES_MAX];
	enum csv_err err[CSV_ENGINE_INODES_MAX];
};

/* Takes the first request off the list, and those behind it that can share its message. */
static void take_requests(struct csv_locks *c, struct requests *q)
{
	q->n = 0;
	while (!csv_list_empty(&c->send) && q->n < CSV_ENGINE_INODES_MAX) {
		struct csv_lock *l = csv_list_entry(c->send.next, struct csv_lock, send);
		bool shares = l->res.type == CSV_RES_INODE && !l->noqueue;

		if (q->n && (!shares || l->asked != q->mode))
			return;
		csv_list_del(&l->send);
		q->type = l->res.type;
		q->mode = l->asked;
		q->noqueue = l->noqueue;
		q->id[q->n] = l->res.id;
		q->number[q->n++] = l->request;
		if (!shares)
			return;
	}
}

static void send_requests(struct csv_locks *c)
{
	const struct csv_engine_ops *ops = c->engine->ops;
	uint64_t thaws = c->thaws;
	struct requests q;
	bool sent;

	take_requests(c, &q);
	c->upcalls++;
	pthread_mutex_unlock(&c->mutex);
	sent = q.n > 1 && ops->lock_inodes && ops->lock_inodes(c->engine, q.id, q.n, q.mode);
	for (unsigned i = 0; i < q.n; i++)
		q.err[i] = sent ? CSV_OK : ops->lock(c->engine, csv_res(q.type, q.id[i]), q.mode, q.noqueue);
	pthread_mutex_lock(&c->mutex);
	if (--c->upcalls == 0)
		pthread_cond_broadcast(&c->idle);
	for (unsigned i = 0; i < q.n; i++)
		if (q.err[i])
			send_failed(c, csv_res(q.type, q.id[i]), q.number[i], thaws, q.err[i]);
}

void csv_locks_lock(struct csv_locks *c)
{
	pthread_mutex_lock(&c->mutex);
}

void csv_locks_unlock(struct csv_locks *c)
{
	for (;;) {
		if (!csv_list_empty(&c->todo)) {
			struct csv_lock *l = csv_list_entry(c->todo.next, struct csv_lock, todo);

			csv_list_del(&l->todo);
			lock_kick(l);
		} else if (!csv_list_empty(&c->send)) {
			send_requests(c);
		} else {
			break;
		}
	}
	pthread_mutex_unlock(&c->mutex);
}

/* ---- upcalls ---------------------------------------------------------------- */

static void up_granted(void *arg, struct csv_res res, enum csv_mode mode)
{
	struct csv_locks *c = arg;
	struct csv_lock *l;
	bool stray;

	csv_locks_lock(c);
	l = csv_lock_find(c, res);
	stray = !l || l->state != LOCK_REQUESTING;
	if (!stray) {
		l->state = LOCK_STABLE;
		l->mode = mode;
		csv_lock_note(l, mode);
		l->fresh = true;
		csv_open_granted(l);
		l->granted_ns = csv_locks_now_ns(c);
		csv_histogram_add(&c->st.wait, l->granted_ns - l->asked_ns);
		csv_lock_mark(l);
	}
	csv_locks_unlock(c);
	if (stray)
		csv_debug("lock %s.%llu: granted though not asked for", csv_res_type_name(res.type),
			  (unsigned long long)res.id);
}

static void up_denied(void *arg, struct csv_res res, const char *holder_node)
{
	struct csv_locks *c = arg;
	struct csv_lock *l;

	csv_locks_lock(c);
	l = csv_lock_find(c, res);
	if (l && l->state == LOCK_REQUESTING) {
		l->state = LOCK_STABLE;
		strncpy(l->busy_node, holder_node ? holder_node : "", sizeof(l->busy_node) - 1);
		csv_lock_refuse(l, CSV_BUSY, false);
		csv_open_settled(l);
		csv_lock_mark(l);
	}
	csv_locks_unlock(c);
}

/*
 * A BAST may come before its grant or while the lock goes down: it is remembered
 * in every state and judged when the lock is stable (L8).  At NL it is about a
 * lock that we have given back already.
 */
static void up_bast(void *arg, struct csv_res res, enum csv_mode wanted)
{
	struct csv_locks *c = arg;
	struct csv_lock *l;

	csv_locks_lock(c);
	c->st.basts++;
	l = csv_lock_find(c, res);
	if (l && (l->mode != CSV_NL || l->state == LOCK_REQUESTING)) {
		if (wanted > l->bast)
			l->bast = wanted;
		csv_lock_mark(l);
	}
	csv_locks_unlock(c);
}

/* ---- life of the cache ------------------------------------------------------ */

/* Answered for the lock's own work too: while it goes down, what it covers is still flushed. */
static bool ctx_holds(struct csv_lockctx *ctx, struct csv_res res, enum csv_mode mode)
{
	struct csv_locks *c = (struct csv_locks *)ctx;
	struct csv_lock *l;
	bool yes = false;

	pthread_mutex_lock(&c->mutex);
	l = csv_lock_find(c, res);
	if (l && l->state == LOCK_DEMOTING)
		yes = csv_mode_covers(l->mode, mode);
	if (l && !yes && csv_mode_covers(l->mode, mode))
		yes =
		    l->holds[LOCK_EX] || l->pins[LOCK_EX] || (mode < CSV_PW && (l->holds[LOCK_PR] || l->pins[LOCK_PR]));
	pthread_mutex_unlock(&c->mutex);
	return yes;
}

static void init_sync(struct csv_locks *c)
{
	csv_mutex_init_brief(&c->mutex);
	csv_cond_init_mono(&c->timer_wake);
	pthread_cond_init(&c->idle, NULL);
	pthread_rwlock_init(&c->telling, NULL);
}

static void locks_destroy(struct csv_locks *c)
{
	if (c->no_io)
		csv_workq_free(c->no_io);
	c->engine->ops->close(c->engine); /* until then, grants and BASTs may still look for their lock */
	for (unsigned i = 0; i < LOCK_BUCKETS; i++)
		while (!csv_list_empty(&c->bucket[i]))
			lock_free(csv_list_entry(c->bucket[i].next, struct csv_lock, hash));
	csv_lock_modes_close(c);
	csv_rows_close(c->kernel_rows);
	pthread_cond_destroy(&c->timer_wake);
	pthread_cond_destroy(&c->idle);
	pthread_rwlock_destroy(&c->telling);
	pthread_mutex_destroy(&c->mutex);
	free(c);
}

enum csv_err csv_locks_new(struct csv_fs *fs, struct csv_workq *workq, struct csv_engine *engine,
			   const struct csv_lock_row *rows, struct csv_locks **locks)
{
	struct csv_locks *c = calloc(1, sizeof(*c));

	if (!c) {
		engine->ops->close(engine);
		return CSV_NOMEM;
	}
	c->ctx.holds = ctx_holds;
	c->fs = fs;
	c->workq = workq;
	c->engine = engine;
	c->rows = rows ? rows : csv_lock_rows;
	c->limit = LOCK_LIMIT_DEFAULT;
	csv_list_init(&c->todo);
	csv_list_init(&c->send);
	csv_list_init(&c->window);
	csv_list_init(&c->lru);
	csv_list_init(&c->parked);
	for (unsigned i = 0; i < LOCK_BUCKETS; i++)
		csv_list_init(&c->bucket[i]);
	init_sync(c);
	if (csv_lock_modes_open(c) || csv_kernel_rows_open(c) || csv_workq_new(1, &c->no_io) ||
	    csv_thread_start(&c->timer, csv_locks_timer, c)) {
		locks_destroy(c);
		return CSV_NOMEM;
	}
	engine->up = (struct csv_engine_up){ up_granted, up_denied, up_bast, c };
	*locks = c;
	return CSV_OK;
}

void csv_locks_keep_all(struct csv_locks *c)
{
	csv_locks_lock(c);
	c->still = true;
	while (c->demoting)
		pthread_cond_wait(&c->idle, &c->mutex);
	csv_locks_unlock(c);
}

void csv_locks_free(struct csv_locks *c)
{
	if (!c)
		return;
	csv_locks_lock(c);
	CSV_ASSERT(csv_list_empty(&c->parked));
	if (!c->out)
		c->out = CSV_WITHDRAWN; /* from now on no lock starts to go down */
	c->stop = true;
	pthread_cond_broadcast(&c->timer_wake);
	while (c->demoting || c->upcalls)
		pthread_cond_wait(&c->idle, &c->mutex);
	csv_locks_unlock(c);
	pthread_join(c->timer, NULL);
	locks_destroy(c);
}

struct csv_lockctx *csv_locks_ctx(struct csv_locks *c)
{
	return &c->ctx;
}

void csv_locks_on_release(struct csv_locks *c, csv_locks_flush_fn fn, void *arg)
{
	c->on_release = fn;
	c->on_release_arg = arg;
}

void csv_locks_on_demote(struct csv_locks *c, csv_locks_demote_fn fn, void *arg)
{
	c->on_demote = fn;
	c->on_demote_arg = arg;
}

void csv_locks_on_flush(struct csv_locks *c, csv_locks_flush_fn fn, void *arg)
{
	c->on_flush = fn;
	c->on_flush_arg = arg;
}

void csv_locks_on_quiesce(struct csv_locks *c, csv_locks_quiesce_fn fn, void *arg)
{
	c->on_quiesce = fn;
	c->on_quiesce_arg = arg;
}
