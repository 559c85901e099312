/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Time.  A timer only makes its member multicast something; what it does to the state is decided when that is
 * delivered, by the episode or round that it names.  Every member keeps the same timers, the first one wins.
 */
#include <stdlib.h>
#include <string.h>

#include "lockd/core/core.h"

/* Pause before another round of recovery after a failed order, or another look at the slot table, ms. */
#define RETRY_MS 1000u
/* What fails and fails is tried less often: the pause doubles so many times. */
#define RETRY_DOUBLINGS 3u
/* Time for the other csvfs to declare themselves before one is asked to compare the slot table, ms. */
#define VERIFY_MS 20u

enum csv_absence csv_node_absence(const struct csv_machine *m, uint32_t nodeid)
{
	for (unsigned i = 0; i < m->nabsent; i++) {
		if (m->absent[i].nodeid == nodeid)
			return m->absent[i].how;
	}
	return CSV_NODE_HERE;
}

void csv_node_set_absence(struct csv_machine *m, uint32_t nodeid, enum csv_absence how)
{
	unsigned n = 0;

	for (unsigned i = 0; i < m->nabsent; i++) {
		if (m->absent[i].nodeid != nodeid)
			m->absent[n++] = m->absent[i];
	}
	m->nabsent = n;
	if (how != CSV_NODE_HERE && n < CSV_NODES_MAX)
		m->absent[m->nabsent++] = (struct csv_absent){ nodeid, how };
}

static void arm(struct csv_machine *m, const struct csv_space *sp, enum csv_timer_kind kind, uint32_t slot,
		uint32_t episode, unsigned ms)
{
	struct csv_timer *t;

	csv_list_each(const struct csv_timer, old, &m->timers, link) {
		if (old->kind == kind && old->slot == slot && old->episode == episode &&
		    !memcmp(old->uuid, sp->uuid, 16))
			return;
	}
	t = calloc(1, sizeof(*t));
	CSV_ASSERT(t);
	t->id = ++m->next_timer;
	t->kind = kind;
	t->slot = slot;
	t->episode = episode;
	t->step_ms = ms;
	memcpy(t->uuid, sp->uuid, 16);
	csv_list_push_back(&m->timers, &t->link);
	csv_act_timer(m, t->id, ms ? ms : 1);
}

/* A live mount that will not look by itself, as a mounter does. */
static bool somebody_to_look(const struct csv_space *sp)
{
	for (unsigned i = 0; i < CSV_SLOTS_MAX; i++) {
		if (sp->slot[i].life == CSV_LIFE_LIVE && sp->slot[i].place->unlooked)
			return true;
	}
	return false;
}

static unsigned retry_ms(const struct csv_space *sp)
{
	uint32_t fails = csv_recover_fails(sp), n = fails > 1 ? fails - 1 : 0;

	return RETRY_MS << (n < RETRY_DOUBLINGS ? n : RETRY_DOUBLINGS);
}

/* The wait for a lost slot runs in steps, because not all of its time counts. */
static unsigned next_step(const struct csv_machine *m, unsigned waited_ms)
{
	unsigned left = m->cfg.reattach_ms - (waited_ms < m->cfg.reattach_ms ? waited_ms : 0);

	if (!m->cfg.beat_ms)
		return left;
	return (left || !waited_ms) && left < m->cfg.beat_ms ? left : m->cfg.beat_ms;
}

void csv_timers_arm(struct csv_machine *m, struct csv_space *sp)
{
	for (uint32_t i = 0; i < CSV_SLOTS_MAX; i++) {
		if (sp->slot[i].life == CSV_LIFE_LOST)
			arm(m, sp, CSV_TIMER_EXPIRE, i, sp->slot[i].episode, next_step(m, 0));
	}
	if (csv_recover_failed(sp) && !csv_recover_busy(sp))
		arm(m, sp, CSV_TIMER_RETRY, 0, sp->round, retry_ms(sp));
	if (!sp->verified && sp->verifier == CSV_NO_SLOT && csv_space_settled(sp) && somebody_to_look(sp))
		arm(m, sp, CSV_TIMER_VERIFY, 0, 0, sp->verify_err ? RETRY_MS : VERIFY_MS);
}

void csv_timers_renew(struct csv_machine *m, const struct csv_space *sp, uint32_t nodeid)
{
	csv_list_each_safe(struct csv_timer, t, &m->timers, link) {
		if (t->kind != CSV_TIMER_EXPIRE || memcmp(t->uuid, sp->uuid, 16) || sp->slot[t->slot].nodeid != nodeid)
			continue;
		csv_list_del(&t->link);
		free(t);
	}
}

static void submit_expire(struct csv_machine *m, const struct csv_space *sp, uint32_t slot)
{
	struct csv_wbuf w;

	if (csv_isolation_applies(m, sp) && csv_space_deserted(sp)) {
		csv_isolation_give_up(m, sp, slot, CSV_OUT_LEFT);
		return;
	}
	w = csv_send_begin(m, CSV_G_EXPIRE, sp->uuid);
	csv_put32(&w, slot);
	csv_put32(&w, sp->slot[slot].episode);
	csv_send_submit(m, &w);
}

/* The most senior member says it for all. */
void csv_expire_down(struct csv_machine *m)
{
	struct csv_space *sp;

	if (m->state.member[0] != m->cfg.nodeid)
		return;
	csv_for_each_space(sp, &m->state)
	{
		for (uint32_t i = 0; i < CSV_SLOTS_MAX; i++) {
			if (sp->slot[i].life == CSV_LIFE_LOST && csv_node_absence(m, sp->slot[i].nodeid) &&
			    !csv_isolation_waits(m, sp))
				submit_expire(m, sp, i);
		}
	}
}

static bool is_overdue(const struct csv_machine *m, const struct csv_space *sp, const struct csv_timer *t)
{
	return t->waited_ms >= m->cfg.reattach_ms || csv_node_absence(m, sp->slot[t->slot].nodeid);
}

bool csv_timers_overdue(const struct csv_machine *m, const struct csv_space *sp, uint32_t slot)
{
	csv_list_each(const struct csv_timer, t, &m->timers, link) {
		if (t->kind == CSV_TIMER_EXPIRE && t->slot == slot && t->episode == sp->slot[slot].episode &&
		    !memcmp(t->uuid, sp->uuid, 16))
			return is_overdue(m, sp, t);
	}
	return false;
}

/* A mount can return only while the group has quorum and orders messages, so no other time counts (L3). */
static void wait_for_return(struct csv_machine *m, const struct csv_space *sp, struct csv_timer *t)
{
	if (m->phase == CSV_PHASE_FORMED && m->quorate && !m->beat_missed) {
		t->waited_ms += t->step_ms ? t->step_ms : 1;
		if (is_overdue(m, sp, t) && !csv_isolation_waits(m, sp))
			submit_expire(m, sp, t->slot);
		else if (is_overdue(m, sp, t) && t->waited_ms >= m->cfg.isolation_ms)
			csv_isolation_give_up(m, sp, t->slot, CSV_OUT_ISOLATED);
	}
	t->step_ms = next_step(m, t->waited_ms);
	csv_act_timer(m, t->id, t->step_ms ? t->step_ms : 1);
}

/* False: the timer has ended. */
static bool fire(struct csv_machine *m, struct csv_timer *t)
{
	struct csv_space *sp = m->has_state ? csv_space_find(&m->state, t->uuid) : NULL;
	struct csv_wbuf w;

	if (!sp)
		return false;
	switch (t->kind) {
	case CSV_TIMER_EXPIRE:
		if (sp->slot[t->slot].life != CSV_LIFE_LOST || sp->slot[t->slot].episode != t->episode)
			break;
		wait_for_return(m, sp, t);
		return true;
	case CSV_TIMER_RETRY:
		if (sp->round != t->episode)
			break;
		w = csv_send_begin(m, CSV_G_RETRY, sp->uuid);
		csv_put32(&w, sp->round);
		csv_send_submit(m, &w);
		break;
	case CSV_TIMER_VERIFY:
		if (sp->verified)
			break;
		w = csv_send_begin(m, CSV_G_VERIFY, sp->uuid);
		csv_send_submit(m, &w);
		break;
	}
	return false;
}

void csv_timer_fired(struct csv_machine *m, uint64_t id)
{
	if (csv_evict_timer(m, id) || csv_restart_timer(m, id))
		return;
	csv_list_each(struct csv_timer, t, &m->timers, link) {
		if (t->id != id)
			continue;
		if (!fire(m, t)) {
			csv_list_del(&t->link);
			free(t);
		}
		return;
	}
}

void csv_timers_clear(struct csv_machine *m)
{
	csv_list_drain(struct csv_timer, t, &m->timers, link) {
		csv_list_del(&t->link);
		free(t);
	}
}
