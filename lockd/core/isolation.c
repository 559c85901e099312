/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A mount that is lost to the group may still run its VMs (L3, L13).  It then writes a heartbeat to the LUN, and the
 * live mounts read it (fs/ctl/heartbeat.c).  This file decides what follows from their reports.
 *
 * THE WAIT.  A lost slot expires when its heartbeat stands still, or after isolation_ms.  No lock depends on that
 * verdict: a wrong one only delays a fence, or causes one that was not needed.
 *
 * THE GRANTS.  The group may have missed the last grants to the lost mount (L1), so it cannot grant by its own table.
 *
 * 1. Each live mount writes the name of the current view into its heartbeat.
 * 2. The lost mount reads that name.  Afterwards it lists all locks and byte ranges that it holds or has requested in a
 *    filter, and writes both into its own heartbeat.
 * 3. A member that gets a filter with the current view's name multicasts it.
 * 4. When every lost slot has a filter, the group grants whatever conflicts with none of them.
 * 5. Each new view forgets all filters.
 *
 * Why the lost mount never uses a lock outside its filter while this view lasts.  Such a lock would have been requested
 * after step 2, and so after this view had formed.  No earlier view can grant it, because none of them orders messages
 * any more.  A later view ends this one.  That leaves a view beside this one, which has quorum without a majority. Such
 * a view is in doubt, so it never takes step 4, and it grants only after it has fenced all mounts of this one.
 *
 * A replay takes no lock, and could overwrite a block that this view has given away (F4).  So a mount writes no filter
 * while it carries out a recovery order, and it begins a replay only after CONFIRM.  That is a request like any other,
 * which no earlier view can answer.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/base/bug.h"
#include "lockd/core/core.h"

/* A csvfs that is stopped must not fill its socket. */
#define PINGS_UNANSWERED_MAX 64u

/* ---- what a csvfs is told ---- */

/* The DLM does not take a node back, and an older member would not wait. */
bool csv_isolation_applies(const struct csv_machine *m, const struct csv_space *sp)
{
	return m->cfg.isolation_ms && m->version >= CSV_GROUP_VERSION_HEARTBEATS && sp->engine == CSV_ENGINE_CPG;
}

static bool has_quorate_view(const struct csv_machine *m)
{
	return m->phase == CSV_PHASE_FORMED && m->quorate;
}

void csv_isolation_ping(struct csv_machine *m)
{
	csv_views_flush(m);
	csv_list_each(struct csv_local, c, &m->locals, link) {
		const struct csv_space *sp = m->has_state ? csv_space_find(&m->state, c->uuid) : NULL;
		struct csv_msg msg = { .type = CSV_MSG_PING,
				       .ping = { .of_group = 1, .isolation_ms = m->cfg.isolation_ms } };

		if (c->phase == CSV_LOCAL_FENCED || c->pings >= PINGS_UNANSWERED_MAX)
			continue;
		msg.ping.minority = csv_machine_minority_rank(m) != 0;
		msg.ping.view = has_quorate_view(m) ? m->state.vid : 0;
		for (unsigned i = 0; sp && i < CSV_SLOTS_MAX; i++)
			msg.ping.lost |= (uint64_t)(sp->slot[i].life == CSV_LIFE_LOST) << i;
		c->pings++;
		csv_act_client(m, c->id, &msg);
	}
}

/* ---- the wait ---- */

/* This node's csvfs, if it has a live slot. */
static const struct csv_local *live_local(struct csv_machine *m, const struct csv_space *sp)
{
	const struct csv_place *p = csv_place_bound(sp, m->cfg.nodeid);

	return p && p->slot != CSV_NO_SLOT && sp->slot[p->slot].life == CSV_LIFE_LIVE ? csv_local_at(m, sp, p) : NULL;
}

/* Without a live mount nobody reads a heartbeat, and nobody is fenced: csv_mount_expect_all(). */
bool csv_isolation_waits(struct csv_machine *m, const struct csv_space *sp)
{
	const struct csv_local *c = live_local(m, sp);

	return csv_isolation_applies(m, sp) && !csv_space_deserted(sp) && !(c && c->blind) &&
	       !CSV_BUG(L3_FENCED_IN_HASTE);
}

void csv_isolation_give_up(struct csv_machine *m, const struct csv_space *sp, uint32_t slot, enum csv_out_reason why)
{
	struct csv_wbuf w = csv_send_begin(m, CSV_G_GIVE_UP, sp->uuid);

	csv_put32(&w, slot);
	csv_put32(&w, sp->slot[slot].episode);
	csv_put32(&w, why);
	csv_send_submit(m, &w);
}

/* ---- the filters ---- */

static bool narrows(const struct csv_place *p, uint32_t part, const uint8_t *bits)
{
	for (unsigned i = 0; p->may_hold && i < CSV_FILTER_PART_SIZE; i++) {
		if (p->may_hold->part[part][i] & ~bits[i])
			return true;
	}
	return !p->may_hold;
}

static void submit_filter(struct csv_machine *m, const struct csv_space *sp, const struct csv_msg_heartbeat *beat)
{
	struct csv_wbuf w = csv_send_begin(m, CSV_G_FILTER, sp->uuid);

	csv_put32(&w, beat->slot);
	csv_put32(&w, sp->slot[beat->slot].episode);
	csv_put8(&w, (uint8_t)beat->part);
	csv_put(&w, beat->bits, sizeof(beat->bits));
	csv_send_submit(m, &w);
}

void csv_isolation_record(struct csv_machine *m, struct csv_local *c, const struct csv_msg_heartbeat *beat)
{
	struct csv_space *sp = has_quorate_view(m) ? csv_space_find(&m->state, c->uuid) : NULL;
	const struct csv_slot *s = sp && beat->slot < CSV_SLOTS_MAX ? &sp->slot[beat->slot] : NULL;

	if (!s || s->life != CSV_LIFE_LOST || s->incarnation != beat->incarnation || !csv_isolation_applies(m, sp) ||
	    m->beat_missed)
		return;
	if (beat->still) {
		if (csv_timers_overdue(m, sp, beat->slot))
			csv_isolation_give_up(m, sp, beat->slot,
					      csv_node_absence(m, s->nodeid) ? CSV_OUT_SILENT : CSV_OUT_NO_LOCKD);
	} else if (s->place && beat->part < CSV_FILTER_PARTS && narrows(s->place, beat->part, beat->bits) &&
		   (beat->view == m->state.vid || CSV_BUG(L13_OLD_FILTER))) {
		submit_filter(m, sp, beat);
	}
}

/* The mount has written these locks' blocks home and given them up, but could not say so. */
static void drop_released(struct csv_space *sp, struct csv_place *p)
{
	csv_list_each_safe(struct csv_lkb, l, &p->locks, place_link) {
		struct csv_rsb *r = l->rsb;

		if (csv_res_mounting(r->res.type) || csv_filter_blocks_lock(p->may_hold, r->res, CSV_EX))
			continue;
		csv_lkb_free(l);
		csv_rsb_put(sp, r);
	}
}

/* Every filter of this view covers all that the mount can still use, so their intersection does too. */
bool csv_apply_filter(struct csv_machine *m, uint32_t sender, struct csv_space *sp, struct csv_rbuf *r)
{
	uint32_t slot = csv_get32(r), episode = csv_get32(r), part = csv_get8(r);
	uint8_t bits[CSV_FILTER_PART_SIZE];
	struct csv_slot *s;

	csv_get(r, bits, sizeof(bits));
	if (!csv_get_end(r) || slot >= CSV_SLOTS_MAX || part >= CSV_FILTER_PARTS ||
	    m->version < CSV_GROUP_VERSION_HEARTBEATS)
		return false;
	s = &sp->slot[slot];
	if (s->life != CSV_LIFE_LOST || s->episode != episode || !s->place)
		return true;
	if (!s->place->may_hold) {
		s->place->may_hold = malloc(sizeof(*s->place->may_hold));
		CSV_ASSERT(s->place->may_hold);
		memset(s->place->may_hold, 0xff, sizeof(*s->place->may_hold));
		m->view_dirty = true;
		csv_act_log(m, CSV_LOG_WARN,
			    "volume %s: node %s is out of the cluster but reaches the LUN, so it is not fenced yet",
			    sp->name, s->node);
	}
	for (unsigned i = 0; i < sizeof(bits); i++)
		s->place->may_hold->part[part][i] &= bits[i];
	if (csv_space_partly_open(sp)) {
		drop_released(sp, s->place);
		csv_space_kick(m, sp);
	}
	return true;
}

void csv_isolation_forget(struct csv_space *sp)
{
	csv_list_each(struct csv_place, p, &sp->places, link) {
		free(p->may_hold);
		p->may_hold = NULL;
	}
}

/* ---- the grants ---- */

bool csv_space_partly_open(const struct csv_space *sp)
{
	bool lost = false;

	for (unsigned i = 0; i < CSV_SLOTS_MAX; i++) {
		const struct csv_slot *s = &sp->slot[i];

		if (s->life == CSV_LIFE_DECLARING || s->life == CSV_LIFE_OUT ||
		    (s->life == CSV_LIFE_LOST && !(s->place && s->place->may_hold)))
			return false;
		lost |= s->life == CSV_LIFE_LOST;
	}
	return lost && (sp->verified || CSV_BUG(L13_MINORITY_GRANTS));
}

const struct csv_place *csv_space_may_hold(const struct csv_space *sp, struct csv_res res, enum csv_mode mode)
{
	csv_list_each(const struct csv_place, p, &sp->places, link) {
		if (p->may_hold && csv_filter_blocks_lock(p->may_hold, res, mode) && !CSV_BUG(L13_FILTER_IGNORED))
			return p;
	}
	return NULL;
}

/* Mounting, and changing the whole volume, need every mount. */
bool csv_space_grants_lock(const struct csv_space *sp, const struct csv_place *to, struct csv_res res,
			   enum csv_mode mode)
{
	if (!csv_space_frozen(sp))
		return true;
	if (!to || to->slot == CSV_NO_SLOT || (csv_res_mounting(res.type) && mode != CSV_PR))
		return false;
	return csv_space_partly_open(sp) && !csv_space_may_hold(sp, res, mode);
}

bool csv_space_grants_range(const struct csv_space *sp, const struct csv_brl *range)
{
	if (!csv_space_frozen(sp))
		return true;
	if (!csv_space_partly_open(sp) || csv_ranges_in_dispute(sp))
		return false;
	csv_list_each(const struct csv_place, p, &sp->places, link) {
		if (p->may_hold && csv_filter_blocks_range(p->may_hold, range) && !CSV_BUG(L13_FILTER_IGNORED))
			return false;
	}
	return true;
}
