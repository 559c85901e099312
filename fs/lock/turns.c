/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Turns: delegations of plain files that a handle locks and unlocks again and again.
 *
 * A handle asks for a turn just before an unlock, when no other node can have a conflicting lock.  csvlockd grants it
 * even if other nodes wait, and recalls it at once.  The node keeps it for a minimum time, as it does a cluster lock,
 * so nodes that contend for a file hand it over once for many locks.  A handle whose turns are refused, or hardly used,
 * asks less and less often.
 */
#include <fcntl.h>
#include <poll.h>

#include "fs/lock/brl_int.h"

#define TURN_MIN_NS 10000000u
#define TURN_MAX_NS 100000000u
#define TURN_USED 4u /* decisions that make a turn worth its messages */
#define SKIP_MAX 255u

static uint64_t now_ns(const struct csv_ranges *r)
{
	return r->cfg.env->mono_ns(r->cfg.env);
}

static struct habit *habit_of(struct csv_ranges *r, uint64_t handle)
{
	struct habit *h = &r->habits[handle % TURNS_MAX];

	if (h->handle != handle)
		*h = (struct habit){ .handle = handle, .skip = 1 };
	return h;
}

/* A lock from the node's last turn does not count, or those who wait would never get theirs. */
static bool is_due(struct csv_ranges *r, const struct csv_brl *b)
{
	struct habit *h = habit_of(r, b->handle);
	bool queued = h->queued;

	h->queued = b->type != F_UNLCK;
	if (b->type != F_UNLCK || !queued || !csv_brl_has(r->all.table, b, NULL))
		return false;
	if (h->skip) {
		h->skip--;
		return false;
	}
	h->skip = h->backoff = h->backoff < SKIP_MAX ? 2 * h->backoff + 1 : SKIP_MAX;
	h->used = 0;
	return true;
}

void csv_turn_want(struct csv_ranges *r, const struct csv_range_req *req)
{
	const struct csv_brl *b = &req->want;
	struct delegation *g;

	if (!req->plain || req->test || !r->cfg.env || r->frozen || r->turns == TURNS_MAX ||
	    csv_delegation_find(r, b->ino, b->gen) || !is_due(r, b))
		return;
	g = csv_delegation_ask(r, b, true);
	if (g)
		g->asked_ns = now_ns(r);
}

bool csv_turn_use(struct csv_ranges *r, const struct csv_brl *b)
{
	struct habit *h;

	if (!csv_delegation_find(r, b->ino, b->gen)->turn)
		return false;
	h = habit_of(r, b->handle);
	if (++h->used == TURN_USED)
		h->skip = h->backoff = 0;
	return true;
}

/* True: a recalled turn is left that has not ended yet. */
static bool end_turns(struct csv_ranges *r)
{
	bool left = false;

	csv_list_each_safe(struct delegation, g, &r->delegations, link) {
		if (!g->recalled || g->seq)
			continue;
		if (r->out || now_ns(r) >= g->until_ns)
			csv_delegation_give_back(r, g);
		else
			left = true;
	}
	return left;
}

bool csv_ranges_end_turns(struct csv_ranges *r)
{
	bool left;

	pthread_mutex_lock(&r->mutex);
	left = r->timing = end_turns(r);
	pthread_mutex_unlock(&r->mutex);
	return left;
}

static void timer_work(struct csv_work *work)
{
	struct csv_ranges *r = csv_list_entry(work, struct csv_ranges, timer_work);

	do
		poll(NULL, 0, TURN_MIN_NS / 2000000);
	while (csv_ranges_end_turns(r));
}

void csv_turn_recall(struct csv_ranges *r, struct delegation *g)
{
	g->recalled = true;
	if (!end_turns(r) || r->timing || !r->timer)
		return;
	r->timing = true;
	r->timer_work.fn = timer_work;
	csv_workq_add(r->timer, &r->timer_work);
}

/* On a slow cluster a turn lasts two round trips, because that is what it takes to hand one over. */
void csv_turn_begin(struct csv_ranges *r, struct delegation *g)
{
	uint64_t now = now_ns(r), length = 2 * (now - g->asked_ns);

	g->until_ns = now + (length < TURN_MIN_NS ? TURN_MIN_NS : length > TURN_MAX_NS ? TURN_MAX_NS : length);
	if (g->recalled)
		csv_turn_recall(r, g);
}
