/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Byte-range locks as csvlockd hears of them: requests and reports, its answers, and what a new csvlockd is told. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "fs/lock/brl_int.h"
#include "lib/base/bug.h"
#include "lib/base/log.h"

/* ---- requests and reports ---- */

void csv_range_to_msg(const struct csv_brl *b, uint32_t type, uint64_t seq, struct csv_msg *msg)
{
	memset(msg, 0, sizeof(*msg));
	msg->type = type;
	msg->seq = seq;
	msg->brl = (struct csv_msg_brl){ .ino = b->ino,
					 .gen = b->gen,
					 .type = b->type,
					 .handle = b->handle,
					 .owner = b->owner,
					 .start = b->start,
					 .end = b->end,
					 .pid = b->pid,
					 .nodeid = b->node,
					 .space = b->space };
}

void csv_ranges_send_unsent(struct csv_ranges *r)
{
	struct csv_msg msg;

	if (!r->unsent)
		return;
	csv_range_to_msg(&r->unsent->want, CSV_MSG_BRL_SET, r->unsent->seq, &msg);
	r->unsent = NULL;
	r->cfg.send(r->cfg.arg, &msg);
}

void csv_ranges_send(struct csv_ranges *r, const struct csv_msg *msg)
{
	csv_ranges_send_unsent(r);
	r->cfg.send(r->cfg.arg, msg);
}

/* NOTCONN is no error here: the request stays ASKED and csv_ranges_thaw() sends it again. */
void csv_range_ask(struct csv_ranges *r, struct csv_range_req *req)
{
	struct csv_msg msg;

	req->state = REQ_ASKED;
	req->seq = ++r->seq; /* an answer to an earlier asking finds nobody */
	if (csv_range_gives_up(r, req))
		csv_range_note(r, RANGE_RELEASE, &req->want);
	if (r->frozen)
		return;
	csv_range_to_msg(&req->want, req->test ? CSV_MSG_BRL_TEST : CSV_MSG_BRL_SET, req->seq, &msg);
	if (!req->test && req->wait)
		msg.brl.wait = req->process ? CSV_BRL_WAIT_PROCESS : CSV_BRL_WAIT;
	csv_ranges_send(r, &msg);
}

/* Whether csvlockd may have a lock of this owner, or of this handle, that is not in the table yet. */
bool csv_range_asked_for(const struct csv_ranges *r, const struct csv_brl *b, bool by_handle)
{
	csv_list_each(const struct csv_range_req, o, &r->reqs, link) {
		if (csv_range_is_open(o) &&
		    (by_handle ? o->want.handle == b->handle
			       : o->want.owner == b->owner && o->want.ino == b->ino && o->want.gen == b->gen))
			return true;
	}
	return false;
}

static void nobodys(struct csv_range_req *req, enum csv_err err)
{
	free(req);
}

static struct csv_range_req *new_report(struct csv_ranges *r, const struct csv_brl *want, struct csv_list *before)
{
	struct csv_range_req *req = calloc(1, sizeof(*req));

	CSV_ASSERT(req);
	req->want = req->brl = *want;
	req->done = nobodys;
	req->told = !csv_range_asked_for(r, want, false);
	r->told += req->told;
	csv_list_push_back(before, &req->link);
	return req;
}

/*
 * Tells csvlockd what has been done to the table already.  It goes the way of all requests: among the declarations to a
 * new csvlockd it would be a breach of the protocol, and what that has been told before must be corrected afterwards.
 * before: the request that it has to come before, however often they are asked again; or the list: after all.
 *
 * If csvlockd still has something of this owner to decide, that may come into the table meanwhile: then the answer
 * counts as any other does.
 */
void csv_range_tell(struct csv_ranges *r, const struct csv_brl *want, struct csv_list *before)
{
	if (r->cfg.send && !r->out)
		csv_range_ask(r, new_report(r, want, before));
}

static bool replaces(const struct csv_brl *b, const struct csv_brl *earlier)
{
	return b->ino == earlier->ino && b->gen == earlier->gen && b->space == earlier->space &&
	       b->owner == earlier->owner && b->handle == earlier->handle && b->start <= earlier->start &&
	       b->end >= earlier->end;
}

/*
 * While an earlier report is unanswered, the latest one of a turn waits for the next answer or record.  If the report
 * after it replaces it, as an unlock does its lock, it is never sent.
 */
void csv_range_tell_lazily(struct csv_ranges *r, const struct csv_brl *want)
{
	if (r->unsent && replaces(want, &r->unsent->want))
		csv_range_finish(r, r->unsent, CSV_OK);
	csv_ranges_send_unsent(r);
	if (!r->told) {
		csv_range_tell(r, want, &r->reqs);
		return;
	}
	r->unsent = new_report(r, want, &r->reqs);
	r->unsent->state = REQ_ASKED;
	r->unsent->seq = ++r->seq;
	CSV_ASSERT(r->unsent->told);
}

/* While frozen nobody will answer, for as long as it takes; and the csvlockd to come does not know of the request. */
void csv_range_end_if_unheard(struct csv_ranges *r, struct csv_range_req *req)
{
	if (r->frozen && req->state == REQ_ASKED && req->cancelled && req->want.type != F_UNLCK)
		csv_range_finish(r, req, CSV_INTR);
}

void csv_range_tell_drop(struct csv_ranges *r, uint64_t handle)
{
	struct csv_brl b = { .node = r->cfg.nodeid, .handle = handle };
	struct csv_msg msg;

	if (!r->cfg.send || r->out)
		return;
	csv_range_to_msg(&b, CSV_MSG_BRL_DROP, ++r->seq, &msg);
	csv_ranges_send(r, &msg);
}

/* Whether csvlockd may have something of the handle, or has it waiting. */
bool csv_range_is_at_lockd(const struct csv_ranges *r, uint64_t handle)
{
	struct csv_brl of = { .handle = handle };

	return csv_brl_has_handle(r->all.table, r->cfg.nodeid, handle) || csv_range_asked_for(r, &of, true);
}

/* ---- answers, and the loss of csvlockd ---- */

static struct csv_range_req *asked_by_seq(struct csv_ranges *r, uint64_t seq)
{
	csv_list_each(struct csv_range_req, req, &r->reqs, link) {
		if (req->state == REQ_ASKED && req->seq == seq)
			return req;
	}
	return NULL;
}

static void from_msg(const struct csv_msg_brl *m, struct csv_brl *b)
{
	*b = (struct csv_brl){ m->ino,	 m->gen, m->nodeid, m->handle, m->owner,
			       m->start, m->end, m->type,   m->pid,    m->space };
}

/*
 * csvlockd has granted it.  What seems to be in its way here is being unlocked: a csvlockd that had lost its group
 * declares without that, and may answer who waited for it before who unlocks.
 */
static void take(struct csv_ranges *r, const struct csv_brl *granted)
{
	if (csv_range_put(r, r->all.table, granted, NULL))
		return;
	csv_list_each(const struct csv_range_req, o, &r->reqs, link) {
		if (csv_range_is_open(o) && o->want.type == F_UNLCK)
			csv_range_put(r, r->all.table, &o->want, NULL);
	}
	csv_range_put(r, r->all.table, granted, NULL);
}

/* The log must not end with a lock that its owner is already giving up. */
static void note_releases_again(struct csv_ranges *r, const struct csv_range_req *answered)
{
	csv_list_each(const struct csv_range_req, o, &r->reqs, link) {
		if (o != answered && o->want.owner == answered->want.owner && csv_range_gives_up(r, o))
			csv_range_note(r, RANGE_RELEASE, &o->want);
	}
}

void csv_ranges_result(struct csv_ranges *r, const struct csv_msg *msg)
{
	struct csv_range_req *req;

	pthread_mutex_lock(&r->mutex);
	csv_ranges_send_unsent(r);
	req = csv_delegation_result(r, msg) ? NULL : asked_by_seq(r, msg->seq);
	if (req && !msg->err && !req->test && !req->told)
		take(r, &req->want);
	if (req && !msg->err && r->log)
		note_releases_again(r, req);
	if (req && msg->err == CSV_LOCKED)
		from_msg(&msg->brl, &req->brl);
	if (req)
		csv_range_finish(r, req, msg->err < CSV_ERR_COUNT ? (enum csv_err)msg->err : CSV_PROTO);
	csv_ranges_unlock(r);
}

/* Declares a lock that stands here. */
static void tell_one(void *arg, const struct csv_brl *b)
{
	struct csv_ranges *r = arg;
	struct csv_msg msg;

	csv_range_to_msg(b, CSV_MSG_BRL_SET, 0, &msg);
	msg.brl.declare = 1;
	csv_ranges_send(r, &msg);
}

/* Whether the owner has all of the range locked. */
static bool has_all(const struct csv_ranges *r, const struct csv_brl *range)
{
	struct csv_brl rest = *range, has;

	while (csv_brl_has(r->all.table, &rest, &has) && has.start <= rest.start) {
		if (has.end >= range->end)
			return true;
		rest.start = has.end + 1;
	}
	return false;
}

bool csv_range_is_release(const struct csv_ranges *r, const struct csv_brl *b)
{
	return b->type == F_UNLCK || (b->type == F_RDLCK && has_all(r, b));
}

/*
 * What gives something up is never refused.  csvlockd may have done it before it was lost, and somebody else may have a
 * lock there by now: so it is done before what stands is declared.  False: the request is none of these.
 */
static bool give_up(struct csv_ranges *r, const struct csv_range_req *req)
{
	return csv_range_gives_up(r, req) && !CSV_BUG(GIVEN_UP_DECLARED) &&
	       csv_range_put(r, r->all.table, &req->want, NULL);
}

void csv_ranges_freeze(struct csv_ranges *r)
{
	pthread_mutex_lock(&r->mutex);
	r->frozen = true;
	csv_delegation_forget(r); /* the next csvlockd knows nothing of them */
	csv_list_each_safe(struct csv_range_req, req, &r->reqs, link) {
		if (req->told || give_up(r, req))
			csv_range_finish(r, req, CSV_OK); /* what came of it is declared with all that stands */
		else
			csv_range_end_if_unheard(r, req);
	}
	csv_ranges_unlock(r);
}

void csv_ranges_declare(struct csv_ranges *r)
{
	pthread_mutex_lock(&r->mutex);
	csv_brl_walk(r->all.table, tell_one, r);
	csv_ranges_unlock(r);
}

void csv_ranges_list(struct csv_ranges *r, void (*fn)(void *arg, const struct csv_brl *range), void *arg)
{
	pthread_mutex_lock(&r->mutex);
	csv_brl_walk(r->all.table, fn, arg);
	csv_list_each(const struct csv_range_req, req, &r->reqs, link)
		fn(arg, &req->want);
	csv_list_each(const struct delegation, g, &r->delegations, link)
		fn(arg, &(struct csv_brl){ .ino = g->ino, .space = CSV_BRL_DELEGATION });
	pthread_mutex_unlock(&r->mutex);
}

void csv_ranges_thaw(struct csv_ranges *r)
{
	pthread_mutex_lock(&r->mutex);
	r->frozen = false;
	csv_list_each_safe(struct csv_range_req, req, &r->reqs, link) {
		if (req->state == REQ_ASKED)
			csv_range_ask(r, req);
	}
	csv_ranges_unlock(r);
}
