/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Byte-range locks of a volume, in total order.  Who sets one while the volume is frozen or there is no quorum waits
 * for the thaw, for the same reason as with cluster locks (L1); so does what the same owner does to the same file after
 * it.  Everything else, tests and drops too, is answered at once.
 *
 * A request that may wait for a lock to go stays in the same list, marked as tried: what its owner does after it does
 * not wait behind it, or no other thread of the process could unlock anything.  Whatever gives something up has those
 * tried again whom it may have let wait, in the order in which they came; while nothing may be granted, the thaw has.
 *
 * Delegation: a mount decides about a file's locks alone, and tells what it has decided.  It is given to whom asks
 * while no other mount has or wants a lock there.  Another mount's request waits until it is back: the recall.  All
 * that was decided under it is told before, so the table is whole again then.  From version 9 on, a request that says
 * WAIT is for a turn: it is granted also while others wait, and then recalled at once.
 *
 * Declaration: after a merge the table may list outdated ranges of a mount that is lost or was fenced by the other
 * side.  At the thaw each such mount has declared anew or is recovered.  So a declared range that conflicts waits in
 * the same list, and is entered at the thaw before any request.  Version 8 drops the conflicting part at once.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/bug.h"
#include "lockd/core/core.h"

/* The `seq` of a declared range that waits for the thaw.  No request has it, and it gets no answer. */
#define DECLARED_SEQ CSV_BRL_NO_REQUEST

struct csv_brl csv_brl_of(const struct csv_msg_brl *b)
{
	return (struct csv_brl){
		.ino = b->ino,
		.gen = b->gen,
		.handle = b->handle,
		.owner = b->owner,
		.start = b->start,
		.end = b->end,
		.type = b->type,
		.pid = b->pid,
		.space = b->space,
	};
}

void csv_brl_put(struct csv_wbuf *w, const struct csv_brl *l)
{
	csv_put64(w, l->ino);
	csv_put32(w, l->gen);
	csv_put32(w, l->node);
	csv_put64(w, l->handle);
	csv_put64(w, l->owner);
	csv_put64(w, l->start);
	csv_put64(w, l->end);
	csv_put32(w, l->type);
	csv_put32(w, l->pid);
	csv_put32(w, l->space);
}

bool csv_brl_get(struct csv_rbuf *r, struct csv_brl *l)
{
	*l = (struct csv_brl){ 0 };
	l->ino = csv_get64(r);
	l->gen = csv_get32(r);
	l->node = csv_get32(r);
	l->handle = csv_get64(r);
	l->owner = csv_get64(r);
	l->start = csv_get64(r);
	l->end = csv_get64(r);
	l->type = csv_get32(r);
	l->pid = csv_get32(r);
	l->space = csv_get32(r);
	return !r->bad && csv_brl_sound(l);
}

/* The csvfs hears of a result: what it has asked for is now what it has. */
void csv_ranges_told(struct csv_local *c, const struct csv_msg *result)
{
	csv_list_each_safe(struct csv_brl_ask, a, &c->brl_asks, link) {
		struct csv_brl own = csv_brl_of(&a->msg.brl);

		if (a->msg.seq != result->seq)
			continue;
		/* An unlock too: an earlier lock's result may have come since. */
		if (result->err == CSV_OK && a->msg.type == CSV_MSG_BRL_SET)
			csv_brl_set(c->brl, &own, NULL);
		csv_list_del(&a->link);
		free(a);
		return;
	}
}

/* l: the conflict (LOCKED), else what was asked for. */
static void answer(struct csv_machine *m, struct csv_space *sp, const struct csv_place *p, uint64_t seq,
		   enum csv_err err, const struct csv_brl *l)
{
	struct csv_msg msg = { .type = CSV_MSG_BRL_RESULT, .err = err, .seq = seq };
	const struct csv_place *owner = err == CSV_LOCKED ? csv_place_by_id(sp, l->node) : p;
	struct csv_local *c = csv_local_at(m, sp, p);

	if (!c || seq == DECLARED_SEQ)
		return;
	msg.brl.ino = l->ino;
	msg.brl.gen = l->gen;
	msg.brl.type = l->type;
	msg.brl.handle = l->handle;
	msg.brl.owner = l->owner;
	msg.brl.start = l->start;
	msg.brl.end = l->end;
	msg.brl.pid = l->pid;
	msg.brl.space = l->space;
	msg.brl.nodeid = owner ? owner->nodeid : 0;
	csv_pending_add(m, c, &msg);
}

static bool may_grant(const struct csv_machine *m, const struct csv_space *sp, const struct csv_brl *req)
{
	return m->quorate && csv_space_grants_range(sp, req);
}

static bool may_grant_some(const struct csv_machine *m, const struct csv_space *sp)
{
	return m->quorate && (!csv_space_frozen(sp) || (csv_space_partly_open(sp) && !csv_ranges_in_dispute(sp)));
}

bool csv_ranges_in_dispute(const struct csv_space *sp)
{
	csv_list_each(const struct csv_brl_wait, w, &sp->brl_waits, link) {
		if (w->seq == DECLARED_SEQ)
			return true;
	}
	return false;
}

/* WAIT: not now, and nothing has changed.  *about: what the answer is about. */
static enum csv_err carry_out(struct csv_space *sp, enum csv_brl_how how, const struct csv_brl *req,
			      struct csv_brl *about)
{
	*about = *req;
	if (how == CSV_BRL_HOW_TEST)
		return csv_brl_test(sp->brl, req, about) ? CSV_LOCKED : CSV_OK;
	if (csv_brl_set(sp->brl, req, about))
		return CSV_OK;
	if (how == CSV_BRL_HOW_SET)
		return CSV_LOCKED;
	if (how == CSV_BRL_HOW_WAIT_PROCESS && csv_brl_deadlock(sp->brl, &sp->brl_queue, req))
		return CSV_DEADLK;
	return CSV_WAIT;
}

/* An unlock, or a lock that may have replaced a stronger one. */
static bool gives_way(enum csv_err err, const struct csv_brl *req)
{
	return err == CSV_OK && req->type != F_WRLCK;
}

static void recall(struct csv_machine *m, const struct csv_space *sp, const struct csv_brl *delegation)
{
	struct csv_msg msg = { .type = CSV_MSG_BRL_RECALL };
	struct csv_local *c = csv_local_at(m, sp, csv_place_by_id(sp, delegation->node));

	msg.brl.ino = delegation->ino;
	msg.brl.gen = delegation->gen;
	if (c)
		csv_act_client(m, c->id, &msg);
}

/* True: another mount has the file's delegation, and is told that it is wanted back. */
static bool recalled(struct csv_machine *m, const struct csv_space *sp, const struct csv_brl *req)
{
	struct csv_brl has;

	if (req->type == F_UNLCK || !csv_brl_delegated(sp->brl, req, &has))
		return false;
	recall(m, sp, &has);
	return true;
}

/* Whether the owner's requests about the file have to wait for one that came before `until` (NULL: for any). */
static bool has_untried(const struct csv_space *sp, const struct csv_brl *req, const struct csv_brl_waiter *until)
{
	const struct csv_brl_waiter *w = NULL;

	while ((w = csv_brl_waits_of(&sp->brl_queue, req->node, req->owner, w)) && w != until) {
		if (!csv_list_entry(w, const struct csv_brl_wait, w)->tried && w->brl.ino == req->ino &&
		    w->brl.gen == req->gen && w->brl.space == req->space)
			return true;
	}
	return false;
}

/* One that waits is tried (again).  True: something was given up by it, and others may go on. */
static bool try_waiting(struct csv_machine *m, struct csv_space *sp, struct csv_brl_wait *w)
{
	struct csv_place *p = csv_place_by_id(sp, w->place);
	struct csv_brl req = w->w.brl, about;
	enum csv_err err;

	CSV_ASSERT(p);
	if (!may_grant(m, sp, &req) || recalled(m, sp, &req) || has_untried(sp, &req, &w->w))
		return false;
	csv_brl_wait_tried(w, true);
	err = carry_out(sp, w->how, &req, &about);
	if (err == CSV_WAIT)
		return false;
	answer(m, sp, p, w->seq, err, &about);
	csv_brl_wait_free(sp, w);
	return gives_way(err, &req);
}

/* Some of this range was given up. */
static void wake(struct csv_machine *m, struct csv_space *sp, const struct csv_brl *given_up)
{
	struct csv_brl range = *given_up;
	struct csv_brl_waiter *w, *next;
	bool again = may_grant_some(m, sp);

	while (again) {
		again = false;
		for (w = csv_brl_waits_next(&sp->brl_queue, &range, NULL); w; w = next) {
			next = csv_brl_waits_next(&sp->brl_queue, &range, w);
			again |= try_waiting(m, sp, csv_list_entry(w, struct csv_brl_wait, w));
		}
		range.start = 0; /* what was given up thereby may lie anywhere in the file */
		range.end = UINT64_MAX;
	}
}

static void wake_file(struct csv_machine *m, struct csv_space *sp, const struct csv_brl *of)
{
	struct csv_brl all = { .ino = of->ino, .gen = of->gen, .end = UINT64_MAX };

	for (all.space = CSV_BRL_FCNTL; all.space <= CSV_BRL_FLOCK; all.space++)
		wake(m, sp, &all);
}

/* Another mount waits for a lock of the file. */
static bool wanted_by_others(const struct csv_space *sp, const struct csv_brl *of)
{
	struct csv_brl all = { .ino = of->ino, .gen = of->gen, .end = UINT64_MAX };
	const struct csv_brl_waiter *w;

	for (all.space = CSV_BRL_FCNTL; all.space <= CSV_BRL_FLOCK; all.space++) {
		for (w = csv_brl_waits_next(&sp->brl_queue, &all, NULL); w;
		     w = csv_brl_waits_next(&sp->brl_queue, &all, w)) {
			if (w->brl.node != of->node)
				return true;
		}
	}
	return false;
}

static bool may_delegate(const struct csv_machine *m, const struct csv_space *sp, const struct csv_brl *req, bool turn)
{
	return may_grant(m, sp, req) && !csv_brl_delegated(sp->brl, req, NULL) && !csv_brl_of_others(sp->brl, req) &&
	       (turn || !wanted_by_others(sp, req));
}

/*
 * Asked for, or returned.  While nothing may be granted its return waits: locks that were decided under it wait as
 * well, and must be in the table before anybody else's are.
 */
static void apply_delegation(struct csv_machine *m, struct csv_space *sp, const struct csv_place *p, uint64_t seq,
			     enum csv_brl_how how, const struct csv_brl *req)
{
	bool back = req->type == F_UNLCK, turn = how == CSV_BRL_HOW_WAIT && m->version >= CSV_GROUP_VERSION_TURNS;

	if (back && !may_grant(m, sp, req) && !CSV_BUG(DELEGATION_OVERTAKES)) {
		csv_brl_wait_new(sp, p->id, seq, CSV_BRL_HOW_SET, req);
		return;
	}
	if (!back && !may_delegate(m, sp, req, turn)) {
		answer(m, sp, p, seq, CSV_LOCKED, req);
		return;
	}
	csv_brl_set(sp->brl, req, NULL);
	answer(m, sp, p, seq, CSV_OK, req);
	if (back)
		wake_file(m, sp, req);
	else if (wanted_by_others(sp, req))
		recall(m, sp, req);
}

static bool has_to_wait(const struct csv_machine *m, const struct csv_space *sp, const struct csv_brl *req)
{
	return (req->type != F_UNLCK && !may_grant(m, sp, req)) || has_untried(sp, req, NULL);
}

/* A mount gives back what it has not been told (pending.c).  That waits for nothing, because it only lowers. */
static void lower(struct csv_machine *m, struct csv_space *sp, const struct csv_brl *req)
{
	struct csv_brl rest = *req, own;

	for (; csv_brl_has(sp->brl, &rest, &own); rest.start = own.end + 1) {
		struct csv_brl part = rest;

		part.start = own.start > rest.start ? own.start : rest.start;
		part.end = own.end < rest.end ? own.end : rest.end;
		if (req->type == F_UNLCK || (req->type == F_RDLCK && req->space != CSV_BRL_DELEGATION))
			csv_brl_set(sp->brl, &part, NULL);
		if (own.end >= rest.end)
			break;
	}
	csv_ranges_kick(m, sp);
}

bool csv_apply_brl(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r)
{
	struct csv_place *p = csv_place_bound(sp, sender);
	uint64_t seq = csv_get64(r);
	uint8_t how = csv_get8(r);
	struct csv_brl req, about;
	enum csv_err err;
	bool sound = csv_brl_get(r, &req);

	if (!sound || !csv_get_end(r) || how >= CSV_BRL_HOWS)
		return false;
	if (!p || p->slot == CSV_NO_SLOT)
		return true;
	req.node = p->id;
	if (seq == CSV_BRL_NO_REQUEST && m->version >= CSV_GROUP_VERSION_HEARTBEATS) {
		lower(m, sp, &req);
		return true;
	}
	if (req.space == CSV_BRL_DELEGATION) {
		apply_delegation(m, sp, p, seq, (enum csv_brl_how)how, &req);
		return true;
	}
	if ((how != CSV_BRL_HOW_TEST && has_to_wait(m, sp, &req)) || recalled(m, sp, &req)) {
		csv_brl_wait_new(sp, p->id, seq, (enum csv_brl_how)how, &req);
		return true;
	}
	err = carry_out(sp, (enum csv_brl_how)how, &req, &about);
	if (err == CSV_WAIT) {
		csv_brl_wait_tried(csv_brl_wait_new(sp, p->id, seq, (enum csv_brl_how)how, &req), true);
		return true;
	}
	answer(m, sp, p, seq, err, &about);
	if (how != CSV_BRL_HOW_TEST && gives_way(err, &req))
		wake(m, sp, &req);
	return true;
}

/* A signal has come for who waits.  What has been answered stays so; an unlock is not taken back. */
bool csv_apply_brl_cancel(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r)
{
	struct csv_place *p = csv_place_bound(sp, sender);
	uint64_t seq = csv_get64(r);

	if (!csv_get_end(r))
		return false;
	csv_list_each_safe(struct csv_brl_wait, w, &sp->brl_waits, link) {
		if (!p || w->place != p->id || w->seq != seq || w->w.brl.type == F_UNLCK)
			continue;
		answer(m, sp, p, seq, CSV_INTR, &w->w.brl);
		csv_brl_wait_free(sp, w);
	}
	return true;
}

/*
 * Its handle is closed while it waits: it gets nothing.  What does not wait for others becomes an unlock and keeps its
 * place: an owner that is a process may have locked the same bytes through another handle, by a request before it.
 */
static void close_request(struct csv_machine *m, struct csv_space *sp, const struct csv_place *p,
			  struct csv_brl_wait *w)
{
	w->w.brl.type = F_UNLCK;
	if (w->how == CSV_BRL_HOW_SET && !CSV_BUG(CLOSE_LOSES_UNLOCK))
		return;
	answer(m, sp, p, w->seq, CSV_OK, &w->w.brl);
	csv_brl_wait_free(sp, w);
}

bool csv_apply_brl_drop(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r)
{
	struct csv_place *p = csv_place_bound(sp, sender);
	uint64_t handle = csv_get64(r);

	if (!csv_get_end(r))
		return false;
	if (!p)
		return true;
	csv_list_each_safe(struct csv_brl_wait, w, &sp->brl_waits, link) {
		if (w->place == p->id && w->w.brl.handle == handle)
			close_request(m, sp, p, w);
	}
	if (csv_brl_drop_handle(sp->brl, p->id, handle))
		csv_ranges_kick(m, sp);
	return true;
}

/*
 * False: somebody else has some of it locked.  He got that when its owner had given it up, or asked for less there, and
 * the answer was lost.  The rest stands, and so does a shared lock beside his.
 */
static bool declare_range(struct csv_brl_table *t, const struct csv_brl *l)
{
	struct csv_brl rest = *l, part, his;

	for (; csv_brl_test(t, &rest, &his); rest.start = his.end + 1) {
		part = rest;
		if (his.start > rest.start) {
			part.end = his.start - 1;
			csv_brl_set(t, &part, NULL);
			part.start = his.start;
		}
		part.end = his.end < rest.end ? his.end : rest.end;
		part.type = F_RDLCK;
		if (his.type == F_RDLCK)
			csv_brl_set(t, &part, NULL);
		if (his.end >= rest.end)
			return false;
	}
	csv_brl_set(t, &rest, NULL);
	return rest.start == l->start;
}

static void warn_conflict(struct csv_machine *m, const struct csv_space *sp, uint32_t place, uint64_t ino)
{
	csv_act_log(m, CSV_LOG_WARN,
		    "volume %s: a byte range of inode %llu is declared by node %u, but partly somebody else's",
		    sp->name, (unsigned long long)ino, csv_place_by_id(sp, place)->nodeid);
}

void csv_ranges_declared(struct csv_machine *m, struct csv_space *sp, const struct csv_brl *l)
{
	if (declare_range(sp->brl, l))
		return;
	if (m->version >= CSV_GROUP_VERSION_QUORUM)
		csv_brl_wait_new(sp, l->node, DECLARED_SEQ, CSV_BRL_HOW_SET, l);
	else
		warn_conflict(m, sp, l->node, l->ino);
}

/*
 * At the thaw, a write lock in the way of a declared shared lock was downgraded, and its owner lost the answer.  This
 * gives the result of declare_range() for the other order of the two declarations.
 */
static void downgrade_writers(struct csv_brl_table *t, const struct csv_brl *shared)
{
	struct csv_brl writer;

	while (csv_brl_test(t, shared, &writer)) {
		writer.start = writer.start > shared->start ? writer.start : shared->start;
		writer.end = writer.end < shared->end ? writer.end : shared->end;
		writer.type = F_RDLCK;
		CSV_ASSERT(csv_brl_set(t, &writer, NULL));
	}
}

static void enter_declared(struct csv_machine *m, struct csv_space *sp)
{
	csv_list_each_safe(struct csv_brl_wait, w, &sp->brl_waits, link) {
		if (w->seq != DECLARED_SEQ)
			continue;
		if (w->w.brl.type == F_RDLCK && w->w.brl.space != CSV_BRL_DELEGATION)
			downgrade_writers(sp->brl, &w->w.brl);
		if (!declare_range(sp->brl, &w->w.brl))
			warn_conflict(m, sp, w->place, w->w.brl.ino);
		csv_brl_wait_free(sp, w);
	}
}

void csv_ranges_kick(struct csv_machine *m, struct csv_space *sp)
{
	bool again = may_grant_some(m, sp);

	if (again && m->version >= CSV_GROUP_VERSION_QUORUM)
		enter_declared(m, sp);
	while (again) {
		again = false;
		csv_list_each_safe(struct csv_brl_wait, w, &sp->brl_waits, link)
			again |= try_waiting(m, sp, w);
	}
}
