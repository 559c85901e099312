/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <fcntl.h>
#include <stdlib.h>

#include "fs/lock/brl_int.h"
#include "lib/base/log.h"

static struct moved *moved_of(struct csv_ranges *r, uint64_t handle)
{
	csv_list_each(struct moved, m, &r->moved, link) {
		if (m->handle == handle)
			return m;
	}
	return NULL;
}

static void moved_free(struct moved *m)
{
	if (m)
		csv_list_del(&m->link);
	free(m);
}

static void follow_move(struct csv_ranges *r, struct csv_brl *b)
{
	const struct moved *m = moved_of(r, b->handle);

	if (m) {
		b->ino = m->ino;
		b->gen = m->gen;
	}
}

static void decided_init(struct decided *d)
{
	d->table = csv_brl_new();
	csv_brl_waits_init(&d->waits);
}

static struct apart *apart_of(struct csv_ranges *r, uint64_t handle)
{
	csv_list_each(struct apart, a, &r->apart, link) {
		if (a->handle == handle)
			return a;
	}
	return NULL;
}

static void apart_free(struct apart *a)
{
	csv_list_del(&a->link);
	csv_brl_free(a->own.table);
	free(a);
}

static struct decided *decided_of(struct csv_ranges *r, uint64_t handle)
{
	struct apart *a = apart_of(r, handle);

	return a ? &a->own : &r->all;
}

struct csv_brl_table *csv_range_table_of(struct csv_ranges *r, uint64_t handle)
{
	return decided_of(r, handle)->table;
}

/* csv_brl_set(), for a successor too. */
bool csv_range_put(struct csv_ranges *r, struct csv_brl_table *t, const struct csv_brl *b, struct csv_brl *conflict)
{
	bool news = b->type != F_UNLCK || csv_brl_has(t, b, NULL), done = csv_brl_set(t, b, conflict);

	if (done && news)
		csv_range_note(r, RANGE_SET, b);
	return done;
}

static void leave_line(struct csv_ranges *r, struct csv_range_req *req)
{
	if (req->state == REQ_WAITING)
		csv_brl_waits_del(&decided_of(r, req->want.handle)->waits, &req->waiter);
}

void csv_range_finish(struct csv_ranges *r, struct csv_range_req *req, enum csv_err err)
{
	if (err && csv_range_is_open(req) && req->want.type == F_RDLCK && csv_brl_has(r->all.table, &req->want, NULL))
		r->log_limit = 0; /* it may be logged as a release, and has not happened */
	leave_line(r, req);
	csv_list_del(&req->link);
	r->told -= req->told;
	if (r->unsent == req)
		r->unsent = NULL;
	req->waited = req->state != REQ_IDLE;
	req->state = REQ_DONE;
	req->err = (uint16_t)err;
	csv_list_push_back(&r->finished, &req->link);
}

static void done_work(struct csv_work *work)
{
	struct csv_range_req *req = csv_list_entry(work, struct csv_range_req, work);

	req->done(req, (enum csv_err)req->err);
}

/* Calls done() of what has finished, with the mutex released. */
void csv_ranges_unlock(struct csv_ranges *r)
{
	csv_range_log_tidy(r);
	csv_list_drain(struct csv_range_req, req, &r->finished, link) {
		csv_list_del(&req->link);
		if (req->waited && r->cfg.workq) {
			req->work.fn = done_work;
			csv_workq_add(r->cfg.workq, &req->work);
			continue;
		}
		pthread_mutex_unlock(&r->mutex);
		req->done(req, (enum csv_err)req->err);
		pthread_mutex_lock(&r->mutex);
	}
	pthread_mutex_unlock(&r->mutex);
}

/* ---- decided here ----------------------------------------------------------------- */

/* False: it waits.  No lock of somebody else stands in the way of an unlock. */
static bool decide(struct csv_ranges *r, struct decided *d, struct csv_range_req *req)
{
	req->brl = req->want;
	if (req->test ? !csv_brl_test(d->table, &req->want, &req->brl)
		      : csv_range_put(r, d->table, &req->want, &req->brl)) {
		csv_range_finish(r, req, CSV_OK);
		return true;
	}
	if (req->test || !req->wait) {
		csv_range_finish(r, req, CSV_LOCKED);
		return true;
	}
	if (req->process && csv_brl_deadlock(d->table, &d->waits, &req->want)) {
		csv_range_finish(r, req, CSV_DEADLK);
		return true;
	}
	return false;
}

/* It was an unlock, or a lock that may have replaced a stronger one of its owner. */
static bool gave_way(const struct csv_range_req *req)
{
	return !req->test && req->err == CSV_OK && req->want.type != F_WRLCK;
}

/* Some of this range was given up: those whom it may have let wait are tried in the order in which they came. */
static void wake(struct csv_ranges *r, struct decided *d, const struct csv_brl *given_up)
{
	struct csv_brl range = *given_up;
	struct csv_brl_waiter *w, *next;
	bool again = true;

	while (again) {
		again = false;
		for (w = csv_brl_waits_next(&d->waits, &range, NULL); w; w = next) {
			struct csv_range_req *req = csv_list_entry(w, struct csv_range_req, waiter);

			next = csv_brl_waits_next(&d->waits, &range, w);
			again |= decide(r, d, req) && gave_way(req);
		}
		range.start = 0;
		range.end = UINT64_MAX;
	}
}

static void decide_or_wait(struct csv_ranges *r, struct decided *d, struct csv_range_req *req)
{
	if (!decide(r, d, req)) {
		req->state = REQ_WAITING;
		req->waiter.brl = req->want;
		req->waiter.process = req->process;
		csv_brl_waits_add(&d->waits, &req->waiter);
	} else if (gave_way(req)) {
		wake(r, d, &req->want);
	}
}

/* All locks of a handle have gone: of which file, nobody knows any more. */
static void wake_all(struct csv_ranges *r, struct decided *d)
{
	bool again = true;

	while (again) {
		again = false;
		csv_list_each_safe(struct csv_range_req, req, &r->reqs, link) {
			if (req->state == REQ_WAITING && decided_of(r, req->want.handle) == d)
				again |= decide(r, d, req) && gave_way(req);
		}
	}
}

/* ---- decided by csvlockd ------------------------------------------------------------ */

/*
 * flock(2): who has a shared lock and waits for the exclusive one gives up the shared one first.  Two that did so with
 * theirs in hand would wait for each other for ever.
 */
static void give_up_shared(struct csv_ranges *r, struct decided *d, struct csv_range_req *req)
{
	struct csv_brl has, none = req->want;

	if (!req->wait || req->want.space != CSV_BRL_FLOCK || req->want.type != F_WRLCK ||
	    !csv_brl_has(d->table, &req->want, &has) || has.type != F_RDLCK)
		return;
	none.type = F_UNLCK;
	csv_range_put(r, d->table, &none, NULL);
	if (d == &r->all)
		csv_range_tell(r, &none, &req->link);
	wake(r, d, &none);
}

/*
 * A conflict within this node needs no message, if nobody is to wait: csvlockd has the lines of all.  Neither has to be
 * told what unlocks nothing: every close of a file unlocks all of it.
 */
static void ask_if_needed(struct csv_ranges *r, struct csv_range_req *req)
{
	req->brl = req->want;
	if ((req->test || !req->wait) && csv_brl_test(r->all.table, &req->want, &req->brl))
		csv_range_finish(r, req, CSV_LOCKED);
	else if (!req->test && req->want.type == F_UNLCK && !csv_brl_has(r->all.table, &req->want, NULL) &&
		 !csv_range_asked_for(r, &req->want, false))
		csv_range_finish(r, req, CSV_OK);
	else
		csv_range_ask(r, req);
}

/* False: csvlockd has to. It has the lines of those who wait. */
static bool decide_alone(struct csv_ranges *r, struct csv_range_req *req)
{
	bool news;

	if (!csv_delegation_here(r, &req->want))
		return false;
	news = !req->test && (req->want.type != F_UNLCK || csv_brl_has(r->all.table, &req->want, NULL));
	if (!decide(r, &r->all, req))
		return false;
	if (!news || req->err != CSV_OK)
		return true;
	if (csv_turn_use(r, &req->want))
		csv_range_tell_lazily(r, &req->want);
	else
		csv_range_tell(r, &req->want, &r->reqs);
	return true;
}

static void attempt(struct csv_ranges *r, struct csv_range_req *req)
{
	struct decided *d = decided_of(r, req->want.handle);

	follow_move(r, &req->want);
	if (!req->test)
		give_up_shared(r, d, req);
	if (!r->cfg.send || d != &r->all) {
		decide_or_wait(r, d, req);
	} else if (!decide_alone(r, req)) {
		csv_delegation_want(r, req);
		csv_turn_want(r, req);
		ask_if_needed(r, req);
	}
}

/* Out: what is not there cannot be had.  An unlock succeeds: who gets an error may think that it still has the lock. */
static void refuse(struct csv_ranges *r, struct csv_range_req *req)
{
	bool unlock = !req->test && req->want.type == F_UNLCK;

	if (unlock && !req->told)
		csv_range_put(r, decided_of(r, req->want.handle)->table, &req->want, NULL);
	csv_range_finish(r, req, unlock ? CSV_OK : CSV_WITHDRAWN);
}

/* An unlock adds a range only if it splits one. */
static bool has_no_room(struct csv_ranges *r, const struct csv_brl *want)
{
	uint64_t count = csv_brl_count(r->all.table);
	struct csv_brl has, here = *want;

	csv_list_each(struct apart, apart, &r->apart, link)
		count += csv_brl_count(apart->own.table);
	if (count < RANGES_MAX)
		return false;
	follow_move(r, &here);
	return want->type != F_UNLCK || (csv_brl_has(csv_range_table_of(r, want->handle), &here, &has) &&
					 has.start < want->start && has.end > want->end);
}

/* With the mutex, which it releases. */
static void start(struct csv_ranges *r, struct csv_range_req *req, bool test)
{
	req->brl.node = r->cfg.nodeid;
	req->want = req->brl;
	req->test = test;
	req->told = false;
	req->err = CSV_OK;
	req->cancelled = false;
	req->state = REQ_IDLE;
	csv_list_push_back(&r->reqs, &req->link);
	if (!csv_brl_sound(&req->want))
		csv_range_finish(r, req, CSV_INVAL);
	else if (r->out)
		refuse(r, req);
	else if (!test && has_no_room(r, &req->want))
		csv_range_finish(r, req, CSV_NOLCK);
	else
		attempt(r, req);
	csv_ranges_unlock(r);
}

void csv_range_set(struct csv_ranges *r, struct csv_range_req *req)
{
	pthread_mutex_lock(&r->mutex);
	start(r, req, false);
}

bool csv_range_set_at_once(struct csv_ranges *r, struct csv_range_req *req)
{
	struct csv_brl *b = &req->brl;

	pthread_mutex_lock(&r->mutex);
	b->node = r->cfg.nodeid;
	if (!csv_brl_sound(b) || apart_of(r, b->handle) || moved_of(r, b->handle) ||
	    (r->cfg.send && !csv_delegation_here(r, b)) || csv_brl_test(r->all.table, b, NULL)) {
		pthread_mutex_unlock(&r->mutex);
		return false;
	}
	start(r, req, false);
	return true;
}

void csv_range_test(struct csv_ranges *r, struct csv_range_req *req)
{
	pthread_mutex_lock(&r->mutex);
	start(r, req, true);
}

void csv_range_cancel(struct csv_ranges *r, struct csv_range_req *req)
{
	pthread_mutex_lock(&r->mutex);
	if (req->state == REQ_WAITING)
		csv_range_finish(r, req, CSV_INTR);
	req->cancelled = true;
	csv_range_end_if_unheard(r, req);
	/* Its answer decides: OK, or INTR. */
	if (req->state == REQ_ASKED && req->want.type != F_UNLCK)
		csv_ranges_send(r, &(struct csv_msg){ .type = CSV_MSG_BRL_CANCEL, .seq = req->seq });
	csv_ranges_unlock(r);
}

void csv_range_drop(struct csv_ranges *r, uint64_t handle)
{
	struct apart *a;

	pthread_mutex_lock(&r->mutex);
	a = apart_of(r, handle);
	if (a || moved_of(r, handle) || csv_brl_has_handle(r->all.table, r->cfg.nodeid, handle))
		csv_range_note(r, RANGE_DROP, &(struct csv_brl){ .handle = handle });
	moved_free(moved_of(r, handle));
	csv_delegation_bequeath(r, handle);
	if (!a && csv_range_is_at_lockd(r, handle))
		csv_range_tell_drop(r, handle);
	csv_list_each_safe(struct csv_range_req, req, &r->reqs, link) {
		if (req->want.handle != handle || req->test || (req->told && !r->frozen))
			continue;
		if (req->told)
			csv_range_finish(r, req, CSV_OK); /* the thaw would send it behind the drop */
		else if (req->wait)
			csv_range_finish(r, req, CSV_INTR);
		else
			req->want.type = F_UNLCK; /* whatever the answer will be, it has nothing */
	}
	if (a)
		apart_free(a);
	else if (csv_brl_drop_handle(r->all.table, r->cfg.nodeid, handle))
		wake_all(r, &r->all);
	csv_ranges_unlock(r);
}

/* ---- handles set apart ------------------------------------------------------------ */

struct moving {
	struct csv_ranges *r;
	uint64_t handle;
	struct csv_brl_table *to;
	bool tell;
};

static void move_one(void *arg, const struct csv_brl *b)
{
	const struct moving *mv = arg;
	struct csv_brl lock = *b;

	if (b->handle != mv->handle)
		return;
	follow_move(mv->r, &lock);
	if (csv_brl_set(mv->to, &lock, NULL) && mv->tell)
		csv_range_tell(mv->r, &lock, &mv->r->reqs);
}

/* Takes out all requests of a handle: somebody else is about to decide them.  Late answers find nobody. */
static void take_out(struct csv_ranges *r, uint64_t handle, struct csv_list *out)
{
	if (!csv_list_empty(&r->reqs))
		r->log_limit = 0; /* a release that is logged ahead may concern locks that change tables now */
	csv_ranges_send_unsent(r);
	csv_list_init(out);
	csv_list_each_safe(struct csv_range_req, req, &r->reqs, link) {
		if (req->want.handle != handle)
			continue;
		if (req->told) {
			csv_range_finish(r, req, CSV_OK);
			continue;
		}
		leave_line(r, req);
		req->state = REQ_ASKED;
		csv_list_del(&req->link);
		csv_list_push_back(out, &req->link);
	}
}

static void attempt_again(struct csv_ranges *r, struct csv_list *taken)
{
	csv_list_drain(struct csv_range_req, req, taken, link) {
		csv_list_del(&req->link);
		csv_list_push_back(&r->reqs, &req->link);
		attempt(r, req);
	}
}

static void set_apart(struct csv_ranges *r, uint64_t handle)
{
	struct moving mv = { r, handle, NULL, false };
	struct csv_list taken;
	struct apart *a;
	bool told;

	if (apart_of(r, handle))
		return;
	csv_delegation_return(r, handle);
	told = csv_range_is_at_lockd(r, handle);
	take_out(r, handle, &taken);
	a = calloc(1, sizeof(*a));
	CSV_ASSERT(a);
	a->handle = handle;
	decided_init(&a->own);
	mv.to = a->own.table;
	csv_list_push_back(&r->apart, &a->link);
	csv_brl_walk(r->all.table, move_one, &mv);
	csv_brl_drop_handle(r->all.table, r->cfg.nodeid, handle);
	if (told)
		csv_range_tell_drop(r, handle);
	attempt_again(r, &taken);
	wake_all(r, &r->all);
}

void csv_range_set_apart(struct csv_ranges *r, uint64_t handle)
{
	pthread_mutex_lock(&r->mutex);
	csv_range_note(r, RANGE_APART, &(struct csv_brl){ .handle = handle });
	set_apart(r, handle);
	csv_ranges_unlock(r);
}

static void rejoin(struct csv_ranges *r, uint64_t handle)
{
	struct moving mv = { r, handle, r->all.table, true };
	struct apart *a = apart_of(r, handle);
	struct csv_list taken;

	if (a) {
		take_out(r, handle, &taken);
		csv_brl_walk(a->own.table, move_one, &mv);
		apart_free(a);
		attempt_again(r, &taken);
	}
}

void csv_range_rejoin(struct csv_ranges *r, uint64_t handle)
{
	pthread_mutex_lock(&r->mutex);
	csv_range_note(r, RANGE_REJOIN, &(struct csv_brl){ .handle = handle });
	rejoin(r, handle);
	csv_ranges_unlock(r);
}

void csv_range_move(struct csv_ranges *r, uint64_t handle, uint64_t ino, uint32_t gen, bool leased)
{
	struct csv_range_req first = { .want = { .ino = ino, .gen = gen, .handle = handle, .type = F_RDLCK },
				       .leased = leased };
	struct moved *m = malloc(sizeof(*m));

	CSV_ASSERT(m);
	*m = (struct moved){ .handle = handle, .ino = ino, .gen = gen };
	pthread_mutex_lock(&r->mutex);
	csv_range_note(r, RANGE_MOVE, &first.want);
	set_apart(r, handle);
	moved_free(moved_of(r, handle));
	csv_list_push_back(&r->moved, &m->link);
	if (r->cfg.send && !r->out && apart_of(r, handle))
		csv_delegation_want(r, &first);
	rejoin(r, handle);
	csv_range_log_rewrite(r); /* the handle's requests were logged under both files */
	csv_ranges_unlock(r);
}

void csv_ranges_out(struct csv_ranges *r)
{
	pthread_mutex_lock(&r->mutex);
	r->out = true;
	while (!csv_list_empty(&r->reqs))
		refuse(r, csv_list_entry(r->reqs.next, struct csv_range_req, link));
	csv_ranges_unlock(r);
}

enum csv_err csv_ranges_new(const struct csv_ranges_cfg *cfg, struct csv_ranges **out)
{
	struct csv_ranges *r = calloc(1, sizeof(*r));

	if (!r)
		return CSV_NOMEM;
	if (csv_range_log_open(r, cfg->log) || (cfg->send && cfg->workq && csv_workq_new(1, &r->timer))) {
		csv_range_log_close(r);
		free(r);
		return CSV_NOMEM;
	}
	r->cfg = *cfg;
	pthread_mutex_init(&r->mutex, NULL);
	csv_list_init(&r->apart);
	csv_list_init(&r->moved);
	csv_list_init(&r->reqs);
	csv_list_init(&r->finished);
	csv_list_init(&r->delegations);
	decided_init(&r->all);
	*out = r;
	return CSV_OK;
}

void csv_ranges_free(struct csv_ranges *r)
{
	if (!r)
		return;
	if (r->timer)
		csv_workq_free(r->timer);
	while (!csv_list_empty(&r->apart))
		apart_free(csv_list_entry(r->apart.next, struct apart, link));
	while (!csv_list_empty(&r->moved))
		moved_free(csv_list_entry(r->moved.next, struct moved, link));
	csv_delegation_forget(r);
	csv_brl_free(r->all.table);
	csv_range_log_close(r);
	pthread_mutex_destroy(&r->mutex);
	free(r);
}
