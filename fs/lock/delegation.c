/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Delegations: files whose byte-range locks this node decides alone, and tells csvlockd afterwards.  A QEMU that takes
 * a disk over locks and tests some ten bytes of it one after the other, and the guest stands still meanwhile.
 */
#include <fcntl.h>
#include <stdlib.h>

#include "fs/lock/brl_int.h"

/* So many decisions may be unconfirmed. Who locks faster than csvlockd can be told has to wait for it. */
#define TOLD_MAX 64u

struct delegation *csv_delegation_find(struct csv_ranges *r, uint64_t ino, uint32_t gen)
{
	csv_list_each(struct delegation, g, &r->delegations, link) {
		if (g->ino == ino && g->gen == gen)
			return g;
	}
	return NULL;
}

static void forget(struct csv_ranges *r, struct delegation *g)
{
	r->turns -= g->turn;
	csv_list_del(&g->link);
	free(g);
}

static uint64_t ask(struct csv_ranges *r, const struct delegation *g, uint32_t type)
{
	struct csv_brl b = csv_brl_delegation(g->ino, g->gen, r->cfg.nodeid, type);
	struct csv_msg msg;

	csv_range_to_msg(&b, CSV_MSG_BRL_SET, ++r->seq, &msg);
	msg.brl.wait = g->turn && type != F_UNLCK ? CSV_BRL_WAIT : CSV_BRL_NOWAIT;
	csv_ranges_send(r, &msg);
	return msg.seq;
}

/* What was decided under it has been told before. */
void csv_delegation_give_back(struct csv_ranges *r, struct delegation *g)
{
	if (g->seq) {
		g->back = true;
		return;
	}
	if (!r->out)
		ask(r, g, F_UNLCK);
	forget(r, g);
}

struct delegation *csv_delegation_ask(struct csv_ranges *r, const struct csv_brl *b, bool turn)
{
	struct delegation *g = malloc(sizeof(*g));

	if (!g)
		return NULL; /* it takes longer */
	*g = (struct delegation){ .ino = b->ino, .gen = b->gen, .handle = b->handle, .turn = turn };
	r->turns += turn;
	csv_list_push_back(&r->delegations, &g->link);
	g->seq = ask(r, g, F_WRLCK);
	return g;
}

/* With the first lock of a handle that says so. */
void csv_delegation_want(struct csv_ranges *r, const struct csv_range_req *req)
{
	const struct csv_brl *b = &req->want;

	if (!req->leased || req->test || b->type == F_UNLCK || r->frozen || csv_delegation_find(r, b->ino, b->gen) ||
	    csv_brl_has_handle(r->all.table, r->cfg.nodeid, b->handle))
		return;
	csv_delegation_ask(r, b, false);
}

void csv_ranges_claim(struct csv_ranges *r, uint64_t ino, uint32_t gen, uint64_t handle)
{
	pthread_mutex_lock(&r->mutex);
	if (r->cfg.send && !r->out && !r->frozen && !csv_delegation_find(r, ino, gen))
		csv_delegation_ask(r, &(struct csv_brl){ .ino = ino, .gen = gen, .handle = handle }, false);
	pthread_mutex_unlock(&r->mutex);
}

struct heir {
	uint64_t of, handle; /* another one than `of` that has locks in the file; 0: there is none */
};

static bool is_heir(void *arg, const struct csv_brl *l)
{
	struct heir *h = arg;

	if (l->handle == h->of)
		return false;
	h->handle = l->handle;
	return true;
}

static bool is_of_handle(void *arg, const struct csv_brl *l)
{
	return l->handle == *(const uint64_t *)arg;
}

/* A handle is closed. QEMU opens a disk anew for writing, locks it, and closes the old one: another one may inherit. */
void csv_delegation_bequeath(struct csv_ranges *r, uint64_t handle)
{
	csv_list_each_safe(struct delegation, g, &r->delegations, link) {
		struct csv_brl file = { .ino = g->ino, .gen = g->gen };
		struct heir h = { .of = handle };

		if (g->handle != handle)
			continue;
		csv_brl_each_in_file(r->all.table, &file, is_heir, &h);
		g->handle = h.handle;
		if (!h.handle)
			csv_delegation_give_back(r, g);
	}
}

/* The image of a handle goes to another node: that may lock it at once. */
void csv_delegation_return(struct csv_ranges *r, uint64_t handle)
{
	csv_list_each_safe(struct delegation, g, &r->delegations, link) {
		struct csv_brl file = { .ino = g->ino, .gen = g->gen };

		if (g->handle == handle || csv_brl_each_in_file(r->all.table, &file, is_of_handle, &handle))
			csv_delegation_give_back(r, g);
	}
}

bool csv_delegation_result(struct csv_ranges *r, const struct csv_msg *msg)
{
	csv_list_each(struct delegation, g, &r->delegations, link) {
		if (!g->seq || g->seq != msg->seq)
			continue;
		g->seq = 0;
		if (msg->err)
			forget(r, g);
		else if (g->back)
			csv_delegation_give_back(r, g);
		else if (g->turn)
			csv_turn_begin(r, g);
		return true;
	}
	return false;
}

/*
 * Until csvlockd has decided what it was asked about the file, nothing of it is decided here.  Nor without quorum: the
 * others may have fenced this node, and given the file's locks away.
 */
bool csv_delegation_here(struct csv_ranges *r, const struct csv_brl *b)
{
	const struct delegation *g = csv_delegation_find(r, b->ino, b->gen);

	if (!g || g->seq || r->told >= TOLD_MAX || !r->cfg.quorate(r->cfg.arg))
		return false;
	csv_list_each(const struct csv_range_req, o, &r->reqs, link) {
		if (csv_range_is_open(o) && o->want.ino == b->ino && o->want.gen == b->gen)
			return false;
	}
	return true;
}

void csv_delegation_forget(struct csv_ranges *r)
{
	while (!csv_list_empty(&r->delegations))
		forget(r, csv_list_entry(r->delegations.next, struct delegation, link));
}

void csv_ranges_recall(struct csv_ranges *r, uint64_t ino, uint32_t gen)
{
	struct delegation *g;

	pthread_mutex_lock(&r->mutex);
	g = csv_delegation_find(r, ino, gen);
	if (g && g->turn)
		csv_turn_recall(r, g);
	else if (g) /* else it is on its way back */
		csv_delegation_give_back(r, g);
	pthread_mutex_unlock(&r->mutex);
}

void csv_ranges_offer(struct csv_ranges *r, uint64_t ino, uint32_t gen)
{
	const struct csv_brl file = { .ino = ino, .gen = gen };
	struct delegation *g;

	pthread_mutex_lock(&r->mutex);
	g = csv_delegation_find(r, ino, gen);
	if (g && !g->turn && !csv_brl_each_in_file(r->all.table, &file, is_heir, &(struct heir){ 0 }))
		csv_delegation_give_back(r, g);
	pthread_mutex_unlock(&r->mutex);
}

bool csv_ranges_settle(struct csv_ranges *r)
{
	bool settled;

	pthread_mutex_lock(&r->mutex);
	settled = !r->frozen && !r->out && csv_list_empty(&r->reqs);
	csv_list_each_safe(struct delegation, g, &r->delegations, link) {
		settled &= !g->seq;
		if (g->turn)
			csv_delegation_give_back(r, g);
	}
	pthread_mutex_unlock(&r->mutex);
	return settled;
}
