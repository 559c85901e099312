/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <stdio.h>

#include "lib/base/log.h"
#include "migrate/core/part.h"

static enum csv_ho_progress order(struct csv_handoff *h, unsigned i, enum csv_ho_verb verb, bool to_src,
				  struct csv_ho_actions *out)
{
	const struct csv_ho_life *l = to_src ? &h->plan.part[i].src : &h->plan.part[i].dst;
	struct csv_ho_part *p = &h->part[i];

	if (p->refused == verb)
		return CSV_HO_BUSY; /* it does not ask again and again; a death changes who is asked */
	p->order = verb;
	p->actor_slot = l->slot;
	p->actor_incarnation = l->incarnation;
	CSV_ASSERT(out->n < CSV_HO_ACTIONS_MAX);
	out->a[out->n++] = (struct csv_ho_action){
		.act = CSV_HO_ACT_ORDER, .verb = verb, .vol = i + 1, .slot = l->slot, .incarnation = l->incarnation
	};
	return CSV_HO_BUSY;
}

static enum csv_ho_progress never(struct csv_handoff *h, const struct csv_ho_part *p)
{
	if (!p->refused) {
		h->err = CSV_UNREACH;
		snprintf(h->why, sizeof(h->why), "node %s has lost one of the VM's volumes",
			 p->src_out ? h->plan.src.node : h->plan.dst.node);
	}
	return CSV_HO_NEVER;
}

static enum csv_ho_progress give(struct csv_handoff *h, unsigned i, struct csv_ho_actions *out)
{
	h->part[i].place = CSV_HO_UNSURE;
	return order(h, i, CSV_HO_COMMIT, true, out);
}

static bool cannot_take(const struct csv_ho_part *p)
{
	return p->dst_out || p->refused == CSV_HO_COMMIT || p->refused == CSV_HO_ACTIVATE || p->refused == CSV_HO_SEIZE;
}

static enum csv_ho_progress take(struct csv_handoff *h, unsigned i, struct csv_ho_actions *out)
{
	struct csv_ho_part *p = &h->part[i];

	if (p->active)
		return CSV_HO_READY;
	if (p->place == CSV_HO_AT_DST)
		return order(h, i, CSV_HO_ACTIVATE, false, out);
	if (!p->src_out)
		return give(h, i, out);
	return p->src_recovered ? order(h, i, CSV_HO_SEIZE, false, out) : CSV_HO_BUSY;
}

/* A destination that cannot take up keeps no source alive. */
static enum csv_ho_progress let_go(struct csv_handoff *h, unsigned i, struct csv_ho_actions *out)
{
	struct csv_ho_part *p = &h->part[i];

	if (!cannot_take(p))
		return take(h, i, out);
	if (p->place == CSV_HO_AT_DST || p->src_out || p->refused == CSV_HO_COMMIT)
		return CSV_HO_READY;
	return give(h, i, out);
}

/* The source is dead: what names it is stale, and free once it is recovered. */
static enum csv_ho_progress leave(struct csv_handoff *h, unsigned i, struct csv_ho_actions *out)
{
	struct csv_ho_part *p = &h->part[i];

	if (p->place == CSV_HO_AT_SRC || p->dst_out || p->refused == CSV_HO_RETURN)
		return CSV_HO_READY;
	return p->src_recovered ? order(h, i, CSV_HO_RETURN, false, out) : CSV_HO_BUSY;
}

static enum csv_ho_progress come_back(struct csv_handoff *h, unsigned i, struct csv_ho_actions *out)
{
	struct csv_ho_part *p = &h->part[i];

	if (p->src_out)
		return leave(h, i, out);
	if (p->place == CSV_HO_AT_SRC)
		return p->back ? CSV_HO_READY : order(h, i, CSV_HO_RESUME, true, out);
	if (p->refused == CSV_HO_RECLAIM) /* another VM has taken what was stale: the source's handles stay revoked */
		return CSV_HO_READY;
	if (!p->dst_out)
		return order(h, i, CSV_HO_RETURN, false, out);
	return p->dst_recovered ? order(h, i, CSV_HO_RECLAIM, true, out) : CSV_HO_BUSY;
}

static enum csv_ho_progress drive(struct csv_handoff *h, unsigned i, enum csv_ho_goal goal, struct csv_ho_actions *out)
{
	struct csv_ho_part *p = &h->part[i];

	if (p->order)
		return CSV_HO_BUSY; /* it ends, whatever is wanted now: only so it is known what it has left */
	switch (goal) {
	case CSV_HO_G_ARMED:
		if (p->src_out || p->dst_out || p->refused)
			return never(h, p);
		return p->armed ? CSV_HO_READY : order(h, i, CSV_HO_ARM, false, out);
	case CSV_HO_G_HELD:
		if (p->src_out || p->dst_out || p->refused)
			return never(h, p);
		return p->held ? CSV_HO_READY : order(h, i, CSV_HO_HOLD, true, out);
	case CSV_HO_G_TAKEN:
		return cannot_take(p) ? never(h, p) : take(h, i, out);
	case CSV_HO_G_GONE:
		return let_go(h, i, out);
	case CSV_HO_G_BACK:
		return come_back(h, i, out);
	}
	return CSV_HO_READY;
}

enum csv_ho_progress csv_ho_parts_drive(struct csv_handoff *h, enum csv_ho_goal goal, struct csv_ho_actions *out)
{
	enum csv_ho_progress all = CSV_HO_READY;

	for (unsigned i = 0; i < h->plan.nparts; i++) {
		enum csv_ho_progress one = drive(h, i, goal, out);

		if (one > all)
			all = one;
	}
	return all;
}

static void take_results(struct csv_handoff *h, const struct csv_ho_event *ev)
{
	unsigned n = 0;

	for (unsigned i = 0; i < h->plan.nfiles && n < ev->nfiles; i++) {
		if (h->plan.file[i].vol != ev->vol)
			continue;
		h->plan.file[i].epoch = ev->file[n].epoch;
		h->plan.file[i].size = ev->file[n++].size;
	}
}

/* What an answer that says yes has changed. False: it says no. */
static bool take_yes(struct csv_handoff *h, struct csv_ho_part *p, const struct csv_ho_event *ev)
{
	p->armed |= ev->type == CSV_HO_EV_ARMED;
	p->held |= ev->type == CSV_HO_EV_HELD;
	p->back |= ev->type == CSV_HO_EV_RESUMED;
	if (ev->type == CSV_HO_EV_COMMITTED || ev->type == CSV_HO_EV_RETURNED)
		take_results(h, ev);
	if (ev->type == CSV_HO_EV_COMMITTED || ev->type == CSV_HO_EV_ACTIVATED)
		p->place = CSV_HO_AT_DST;
	if (ev->type == CSV_HO_EV_RETURNED || ev->type == CSV_HO_EV_FAILED)
		p->place = CSV_HO_AT_SRC;
	p->active = ev->type == CSV_HO_EV_ACTIVATED || (p->active && ev->type != CSV_HO_EV_RETURNED);
	return ev->type != CSV_HO_EV_REFUSED && ev->type != CSV_HO_EV_UNREADY && ev->type != CSV_HO_EV_FAILED &&
	       ev->type != CSV_HO_EV_UNABLE && ev->type != CSV_HO_EV_RAN;
}

void csv_ho_part_answer(struct csv_handoff *h, const struct csv_ho_event *ev)
{
	struct csv_ho_part *p = &h->part[ev->vol - 1];

	if (!take_yes(h, p, ev)) {
		p->refused = p->order;
		h->err = ev->err;
		snprintf(h->why, sizeof(h->why), "%s", ev->why ? ev->why : "");
	}
	p->order = CSV_HO_NOTHING;
}

static bool is(const struct csv_ho_life *l, const struct csv_ho_event *ev)
{
	return l->slot == ev->slot && l->incarnation == ev->incarnation;
}

bool csv_ho_part_life(struct csv_handoff *h, const struct csv_ho_event *ev)
{
	const struct csv_ho_volume *v = &h->plan.part[ev->vol - 1];
	struct csv_ho_part *p = &h->part[ev->vol - 1];
	bool src = is(&v->src, ev), dst = is(&v->dst, ev);

	if (ev->type == CSV_HO_EV_OUT) {
		p->src_out |= src;
		p->dst_out |= dst;
		if (p->order && p->actor_slot == ev->slot && p->actor_incarnation == ev->incarnation)
			p->order = CSV_HO_NOTHING;
	} else if (ev->type == CSV_HO_EV_RECOVERED) {
		p->src_recovered |= src && p->src_out;
		p->dst_recovered |= dst && p->dst_out;
	}
	return src || dst;
}

bool csv_ho_part_ok(const struct csv_handoff *h, unsigned i)
{
	const struct csv_ho_volume *v = &h->plan.part[i];
	const struct csv_ho_part *p = &h->part[i];
	bool to_src = p->actor_slot == v->src.slot && p->actor_incarnation == v->src.incarnation;
	bool to_dst = p->actor_slot == v->dst.slot && p->actor_incarnation == v->dst.incarnation;

	if ((p->src_recovered && !p->src_out) || (p->dst_recovered && !p->dst_out))
		return false;
	if (p->order && !(to_src && !p->src_out) && !(to_dst && !p->dst_out))
		return false;
	return !p->active || p->place == CSV_HO_AT_DST;
}
