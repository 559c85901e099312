/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The cpg lock engine: requests in total order, first come, first served, with the DLM's modes.
 *
 * A mount holds a resource in one mode or waits for it, never both: no upgrade in place (L7).  Conversions go down only
 * and are never refused.  A request waits behind earlier ones even if it would fit the holders, so that a stream of PR
 * cannot starve an EX.  A waiter has every conflicting holder told by BAST, once for each stronger want; a holder that
 * goes down is told again if it still stands in the way, so none is ever lost.
 *
 * The gate (may_grant): quorum in the configuration that delivers, and a volume that is not frozen (L1, L13).  One
 * exception lets a volume that nobody has mounted be recovered at all: with no live mount left, a mounter gets `mount`
 * and `slot.N`. The dead owner of `mount` does not count then.  That is safe: under these locks a mounter writes its
 * own slot block only, of a slot that nobody has, and goes on to fence all that are out before it reads anything else.
 */
#include <string.h>

#include "lib/base/bug.h"
#include "lockd/core/core.h"

static bool may_grant(const struct csv_machine *m, const struct csv_space *sp, const struct csv_lkb *w)
{
	if (!m->quorate && !CSV_BUG(L1_GRANT_WITHOUT_QUORUM))
		return false;
	if (csv_space_grants_lock(sp, w->place, w->rsb->res, w->mode))
		return true;
	return csv_res_mounting(w->rsb->res.type) && w->place->slot == CSV_NO_SLOT && csv_space_deserted(sp);
}

/* A holder that stands in the way of a new lock of p in this mode; NULL: none. */
static struct csv_lkb *conflict(const struct csv_space *sp, const struct csv_rsb *r, const struct csv_place *p,
				enum csv_mode mode)
{
	csv_list_each(struct csv_lkb, h, &r->holders, link) {
		if (h->place == p || csv_mode_compatible(h->mode, mode))
			continue;
		if (csv_res_mounting(r->res.type) && h->place->slot != CSV_NO_SLOT &&
		    sp->slot[h->place->slot].life == CSV_LIFE_OUT && csv_space_deserted(sp))
			continue;
		return h;
	}
	return NULL;
}

static void tell_grant(struct csv_machine *m, struct csv_space *sp, const struct csv_lkb *l)
{
	struct csv_msg msg = { .type = CSV_MSG_GRANT, .seq = l->seq };
	struct csv_local *c = csv_local_at(m, sp, l->place);

	if (!c)
		return;
	csv_msg_lock_fill(&msg.lock, l->rsb->res, l->mode);
	csv_pending_add(m, c, &msg);
}

/* in_the_way: of a holder or an earlier waiter. */
static void tell_deny(struct csv_machine *m, struct csv_space *sp, const struct csv_lkb *l,
		      const struct csv_place *in_the_way)
{
	struct csv_msg msg = { .type = CSV_MSG_DENY, .err = CSV_BUSY, .seq = l->seq };
	struct csv_local *c = csv_local_at(m, sp, l->place);
	struct csv_hold *h = c ? csv_hold_find(c, l->rsb->res) : NULL;

	if (!h || h->want == CSV_NL || h->seq != l->seq || CSV_BUG(DENY_LOST))
		return;
	h->want = CSV_NL;
	csv_msg_lock_fill(&msg.lock, l->rsb->res, l->mode);
	msg.lock.holder_nodeid = in_the_way->nodeid;
	msg.lock.holder_slot = in_the_way->slot;
	memccpy(msg.lock.holder_node, csv_node_name(m, in_the_way->nodeid), 0, sizeof(msg.lock.holder_node) - 1);
	csv_hold_put(m, c, h);
	csv_act_client(m, c->id, &msg);
}

static void tell_bast(struct csv_machine *m, struct csv_space *sp, const struct csv_lkb *l, const struct csv_lkb *by)
{
	struct csv_msg msg = { .type = CSV_MSG_BAST };
	struct csv_local *c = csv_local_at(m, sp, l->place);
	struct csv_hold *h = c ? csv_hold_find(c, l->rsb->res) : NULL;

	if (!h || h->held == CSV_NL)
		return; /* given up, or not told yet that it has it: pending.c tells both */
	csv_msg_lock_fill(&msg.lock, l->rsb->res, by->mode);
	msg.lock.holder_nodeid = by->place->nodeid;
	memccpy(msg.lock.holder_node, csv_node_name(m, by->place->nodeid), 0, sizeof(msg.lock.holder_node) - 1);
	csv_local_bast(m, c, h, &msg);
}

static void send_basts(struct csv_machine *m, struct csv_space *sp, struct csv_rsb *r)
{
	csv_list_each(struct csv_lkb, w, &r->waiters, link) {
		if (w->flags & CSV_LOCKF_NOQUEUE)
			continue;
		csv_list_each(struct csv_lkb, h, &r->holders, link) {
			if (csv_mode_compatible(h->mode, w->mode) || csv_mode_covers(h->bast, w->mode))
				continue;
			h->bast = w->mode;
			tell_bast(m, sp, h, w);
		}
	}
}

static void grant(struct csv_machine *m, struct csv_space *sp, struct csv_lkb *w)
{
	csv_list_del(&w->link);
	csv_list_push_back(&w->rsb->holders, &w->link);
	w->waiting = false;
	w->bast = CSV_NL;
	w->flags = 0;
	tell_grant(m, sp, w);
	w->seq = 0;
}

/* NOQUEUE requests that cannot be granted now or soon: also while frozen if somebody alive holds it. */
static void deny_hopeless(struct csv_machine *m, struct csv_space *sp, struct csv_rsb *r)
{
	struct csv_lkb *before = NULL;

	csv_list_each_safe(struct csv_lkb, w, &r->waiters, link) {
		const struct csv_place *lost;
		struct csv_lkb *h;

		if (!(w->flags & CSV_LOCKF_NOQUEUE)) {
			before = w;
			continue;
		}
		/* An allocation takes another group, instead of waiting for a lost mount's return. */
		lost = r->res.type == CSV_RES_AG && csv_space_partly_open(sp) ? csv_space_may_hold(sp, r->res, w->mode)
									      : NULL;
		if (lost) {
			tell_deny(m, sp, w, lost);
			csv_lkb_free(w);
			continue;
		}
		h = conflict(sp, r, w->place, w->mode);
		if (!h && before && !may_grant(m, sp, w))
			continue; /* who is before it may be gone at the thaw */
		if (!h)
			h = before;
		if (!h)
			continue;
		if (!h->place->bound && !h->waiting && !may_grant(m, sp, w))
			continue; /* a dead holder: decided at the thaw */
		tell_deny(m, sp, w, h->place);
		csv_lkb_free(w);
	}
}

void csv_rsb_run(struct csv_machine *m, struct csv_space *sp, struct csv_rsb *r)
{
	csv_list_each_safe(struct csv_lkb, w, &r->waiters, link) {
		if (!may_grant(m, sp, w) || conflict(sp, r, w->place, w->mode)) {
			if (w->flags & CSV_LOCKF_NOQUEUE)
				continue; /* waits for nothing that others behind it would have to respect */
			break;
		}
		grant(m, sp, w);
	}
	deny_hopeless(m, sp, r);
	send_basts(m, sp, r);
	csv_rsb_put(sp, r);
}

void csv_space_kick(struct csv_machine *m, struct csv_space *sp)
{
	csv_omap_each_safe(struct csv_rsb, r, &sp->rsbs, node) {
		if (!csv_list_empty(&r->waiters))
			csv_rsb_run(m, sp, r);
	}
	csv_ranges_kick(m, sp);
}

/* Who mounted has looked at the slot table; its DIRTY records came before this. */
static void note_verified(struct csv_machine *m, struct csv_space *sp, const struct csv_place *p)
{
	if (sp->verified || p->unlooked || (p->slot != CSV_NO_SLOT && sp->slot[p->slot].life != CSV_LIFE_LIVE))
		return;
	sp->verified = true;
	m->view_dirty = true;
}

static bool get_res(struct csv_rbuf *r, struct csv_res *res, enum csv_mode *mode)
{
	res->type = (enum csv_res_type)csv_get8(r);
	res->id = csv_get64(r);
	*mode = (enum csv_mode)csv_get8(r);
	return !r->bad && res->type > CSV_RES_NONE && res->type < CSV_RES_TYPES && *mode <= CSV_EX;
}

bool csv_apply_lock(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r)
{
	struct csv_place *p = csv_place_bound(sp, sender);
	struct csv_rsb *rsb;
	enum csv_mode mode;
	struct csv_res res;
	struct csv_lkb *l;
	uint32_t flags;
	uint64_t seq;
	bool sound = get_res(r, &res, &mode);

	flags = csv_get32(r);
	seq = csv_get64(r);
	if (!sound || !csv_get_end(r) || mode == CSV_NL || (flags & ~CSV_LOCKF_NOQUEUE))
		return false;
	if (!p)
		return true; /* its slot is out: it was told */
	if (!csv_res_mounting(res.type))
		note_verified(m, sp, p);
	rsb = csv_rsb_make(sp, res);
	if (csv_lkb_find(rsb, p, false) || csv_lkb_find(rsb, p, true)) {
		csv_act_log(m, CSV_LOG_ERROR, "node %u asks for a %s lock that it has or waits for", sender,
			    csv_res_type_name(res.type));
		return true;
	}
	l = csv_lkb_new(rsb, p, mode, true);
	l->flags = flags;
	l->seq = seq;
	csv_rsb_run(m, sp, rsb);
	return true;
}

bool csv_apply_unlock(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r)
{
	struct csv_place *p = csv_place_bound(sp, sender);
	struct csv_rsb *rsb;
	enum csv_mode mode;
	struct csv_res res;
	struct csv_lkb *l;

	if (!get_res(r, &res, &mode) || !csv_get_end(r))
		return false;
	rsb = p ? csv_rsb_find(sp, res) : NULL;
	if (!rsb)
		return true;
	if (res.type == CSV_RES_MOUNT && p->slot != CSV_NO_SLOT)
		note_verified(m, sp, p);
	l = csv_lkb_find(rsb, p, false);
	if (!l && mode == CSV_NL)
		l = csv_lkb_find(rsb, p, true); /* takes its request back */
	if (l && mode == CSV_NL) {
		csv_lkb_free(l);
	} else if (l && csv_mode_covers(l->mode, mode)) {
		l->mode = mode;
		l->bast = CSV_NL;
	}
	csv_rsb_run(m, sp, rsb);
	return true;
}

/*
 * The state may be older than a lost mount's release.  Its entry gives way to the declaration: nothing is granted
 * before that mount has declared what it really holds, has listed it (L13), or is recovered.
 */
static void drop_outdated(struct csv_rsb *r, enum csv_mode mode)
{
	csv_list_each_safe(struct csv_lkb, h, &r->holders, link) {
		if (!h->place->bound && !csv_res_mounting(r->res.type) && !csv_mode_compatible(h->mode, mode))
			csv_lkb_free(h);
	}
}

bool csv_space_declare(const struct csv_machine *m, struct csv_space *sp, struct csv_place *p, struct csv_res res,
		       enum csv_mode mode)
{
	struct csv_rsb *r = csv_rsb_make(sp, res);
	struct csv_lkb *l = csv_lkb_find(r, p, false);

	if (m->version >= CSV_GROUP_VERSION_HEARTBEATS)
		drop_outdated(r, mode);
	if (conflict(sp, r, p, mode)) {
		csv_rsb_put(sp, r);
		return false;
	}
	if (!l)
		l = csv_lkb_new(r, p, mode, false);
	l->mode = mode;
	l->bast = CSV_NL;
	return true;
}

enum csv_mode csv_space_in_use(const struct csv_space *sp, struct csv_res res)
{
	struct csv_rsb *r = csv_rsb_find(sp, res);

	if (!r || CSV_BUG(J6_NOBODY_USES_IT))
		return CSV_NL;
	csv_list_each(const struct csv_lkb, h, &r->holders, link) {
		if (h->place->slot != CSV_NO_SLOT && !csv_slot_fenced(&sp->slot[h->place->slot]) && h->mode >= CSV_PW)
			return h->mode;
	}
	return CSV_NL;
}
