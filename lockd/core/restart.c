/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A csvfs has crashed, and its successor continues the mount on the same connection (L12).
 *
 * The replicated state does not change: the slot stays LIVE and keeps its locks, so the other members see only a slow
 * mount.  This member turns the successor's declaration into the records that the dead process could have sent.
 *
 *	1. RESTART.  The dead process's requests are taken back.  Its recovery orders stay its own, because their
 *	   writes may still be on their way (F4).  A timer bounds the wait, and another RESTART does not extend it.
 *	   Only a successor that waits for the LUN starts the timer again.  Its path timeout bounds that.
 *	2. The successor ends those writes and replays its journal.
 *	3. REATTACH, the locks and byte ranges that it has, DECLARED.  These are the records of L3.
 *	4. DONE answers DECLARED.  The successor ignores what came before it.
 *	5. What was not declared is released.  BASTs, orders and the view are repeated.
 *
 * If the dead process was itself re-attaching and had not sent DECLARED, this member knows no locks.  Then only steps 1
 * and 4 apply, and the declaration is an ordinary one (declare.c).
 */
#include <stdlib.h>

#include "lib/base/bug.h"
#include "lockd/core/core.h"

static bool knows_locks(const struct csv_local *c)
{
	return c->phase == CSV_LOCAL_ATTACHED || c->phase == CSV_LOCAL_REATTACHING;
}

/* ---- step 1 ---- */

static void take_requests_back(struct csv_machine *m, struct csv_local *c)
{
	csv_omap_each_safe(struct csv_hold, h, &c->holds, node) {
		h->declared = CSV_NL;
		if (h->want != CSV_NL || CSV_BUG(L12_RELEASED_BEFORE_REPLAY))
			csv_local_unlock(m, c, h, CSV_NL);
	}
	csv_restart_cancel_ranges(m, c);
	c->question.open = false;
}

static void hold_orders(struct csv_machine *m, struct csv_local *c)
{
	for (unsigned i = 0; i < CSV_SLOTS_MAX && !CSV_BUG(L12_ORDER_FORGOTTEN); i++)
		c->order[i].held = c->order[i].kind != CSV_ORDER_NONE;
	m->orders_held = true;
}

static void forget_declaration(struct csv_machine *m, struct csv_local *c)
{
	csv_holds_free(m, c);
	csv_brl_drop_node(c->brl, 0);
	c->phase = CSV_LOCAL_JOINED;
}

static void start_timer(struct csv_machine *m, struct csv_local *c)
{
	if (CSV_BUG(L12_WAITS_FOREVER))
		return;
	c->restart_timer = ++m->next_timer;
	csv_act_timer(m, c->restart_timer, m->cfg.restart_ms);
}

static void begin(struct csv_machine *m, struct csv_local *c, uint64_t seq)
{
	bool reattaching = c->again && (c->phase == CSV_LOCAL_JOINED || c->phase == CSV_LOCAL_DECLARING);

	if (c->detach_seq || (!knows_locks(c) && !reattaching)) {
		csv_protocol_error(m, c, seq, "RESTART without a slot");
		return;
	}
	if (c->restart != CSV_RESTART_WAITING)
		csv_act_log(m, CSV_LOG_WARN,
			    "volume %s: its csvfs has crashed; the mount keeps its locks for the successor", c->name);
	if (!c->restart)
		start_timer(m, c);
	c->restart = CSV_RESTART_WAITING;
	csv_brl_free(c->declared_brl);
	c->declared_brl = csv_brl_new();
	free(c->ho);
	c->ho = NULL;
	if (reattaching) {
		forget_declaration(m, c);
		return;
	}
	take_requests_back(m, c);
	hold_orders(m, c);
}

bool csv_restart_timer(struct csv_machine *m, uint64_t timer)
{
	csv_list_each(struct csv_local, c, &m->locals, link) {
		if (!c->restart || c->restart_timer != timer || c->phase == CSV_LOCAL_FENCED)
			continue;
		csv_local_submit_gone(m, c);
		csv_local_fenced(m, c);
		csv_local_close(m, c, "no successor has taken the mount over in time");
		return true;
	}
	return false;
}

/* ---- step 3 ---- */

static bool take_reattach(struct csv_local *c, const struct csv_msg_slot *s)
{
	if (c->restart != CSV_RESTART_WAITING || s->slot != c->slot.slot || s->incarnation != c->slot.incarnation)
		return false;
	c->restart = CSV_RESTART_DECLARING;
	return true;
}

/* csvfs notes a grant after it has come, and a release before it is sent.  So it can declare less, but never more. */
static bool take_lock(struct csv_local *c, const struct csv_msg_lock *l)
{
	struct csv_hold *h;

	if (c->restart != CSV_RESTART_DECLARING || !csv_msg_lock_sound(l) || l->flags != CSV_LOCKF_DECLARE)
		return false;
	h = csv_hold_find(c, csv_res((enum csv_res_type)l->res_type, l->res_id));
	if (!h || !csv_mode_covers(h->held, (enum csv_mode)l->mode))
		return false;
	h->declared = (enum csv_mode)l->mode;
	return true;
}

static bool take_range(struct csv_local *c, const struct csv_msg_brl *b)
{
	struct csv_brl l = csv_brl_of(b);

	return c->restart == CSV_RESTART_DECLARING && b->declare && csv_brl_sound(&l) &&
	       l.space != CSV_BRL_DELEGATION && csv_brl_set(c->declared_brl, &l, NULL);
}

/* ---- steps 4 and 5 ---- */

static void end(struct csv_machine *m, struct csv_local *c, uint64_t seq)
{
	c->restart = CSV_RESTART_NONE;
	csv_brl_free(c->declared_brl);
	c->declared_brl = NULL;
	csv_local_done(m, c, seq);
}

static void settle_locks(struct csv_machine *m, struct csv_local *c)
{
	csv_omap_each_safe(struct csv_hold, h, &c->holds, node) {
		struct csv_msg bast = { .type = CSV_MSG_BAST };

		csv_msg_lock_fill(&bast.lock, h->res, h->wanted);
		if (!csv_mode_compatible(h->declared, h->wanted) && !CSV_BUG(L12_BAST_FORGOTTEN))
			csv_act_client(m, c->id, &bast);
		if (h->declared != h->held)
			csv_local_unlock(m, c, h, h->declared);
	}
}

/* A member that is about to declare this mount to another state greets it then (declare.c). */
static void greet(struct csv_machine *m, struct csv_local *c, uint64_t seq)
{
	if (c->phase == CSV_LOCAL_REATTACHING) {
		c->tell_attached = true;
		return;
	}
	csv_act_client(m, c->id, &(struct csv_msg){ .type = CSV_MSG_ATTACHED, .seq = seq, .view = c->view });
	if (c->verify_seq)
		csv_act_client(m, c->id, &(struct csv_msg){ .type = CSV_MSG_DIRTY, .seq = c->verify_seq });
	if (m->has_state && m->phase != CSV_PHASE_LOADING && !c->redeclare)
		csv_handoff_attached(m, c);
}

/* The recovery orders follow at the end of this step (csv_recover_release). */
static bool take_declared(struct csv_machine *m, struct csv_local *c, uint64_t seq)
{
	if (c->restart != CSV_RESTART_DECLARING)
		return false;
	csv_restart_settle_ranges(m, c);
	end(m, c, seq);
	greet(m, c, seq);
	settle_locks(m, c);
	csv_act_log(m, CSV_LOG_INFO, "volume %s: a new csvfs has taken the mount over", c->name);
	return true;
}

static bool take_declaration(struct csv_machine *m, struct csv_local *c, const struct csv_msg *msg)
{
	switch (msg->type) {
	case CSV_MSG_REATTACH:
		return take_reattach(c, &msg->slot);
	case CSV_MSG_LOCK:
		return take_lock(c, &msg->lock);
	case CSV_MSG_BRL_SET:
		return take_range(c, &msg->brl);
	case CSV_MSG_BRL_DROP:
		csv_brl_drop_handle(c->declared_brl, 0, msg->brl.handle);
		return true;
	case CSV_MSG_DECLARED:
		return take_declared(m, c, msg->seq);
	default:
		return false;
	}
}

static bool is_of_handoff(const struct csv_msg *msg)
{
	return msg->type == CSV_MSG_HO_FILE || msg->type == CSV_MSG_HO_ANSWER || msg->type == CSV_MSG_HO_LOOK ||
	       msg->type == CSV_MSG_HO_PULL;
}

bool csv_restart_record(struct csv_machine *m, struct csv_local *c, const struct csv_msg *msg)
{
	if (msg->type == CSV_MSG_RESTART && msg->err == CSV_UNREACH && c->restart == CSV_RESTART_WAITING) {
		start_timer(m, c);
		return true;
	}
	if (msg->type == CSV_MSG_RESTART) {
		c->pings = 0;
		begin(m, c, msg->seq);
		return true;
	}
	if (!c->restart || is_of_handoff(msg))
		return false;
	if (!knows_locks(c)) {
		if (msg->type == CSV_MSG_DECLARED)
			end(m, c, msg->seq);
		return false;
	}
	if (!take_declaration(m, c, msg)) {
		csv_protocol_error(m, c, msg->seq, "bad declaration after RESTART");
		csv_local_submit_gone(m, c);
		csv_local_fenced(m, c);
	}
	return true;
}

bool csv_machine_restarting(struct csv_machine *m, uint64_t client)
{
	const struct csv_local *c = csv_local_by_id(m, client);

	return c && c->restart && c->phase != CSV_LOCAL_FENCED;
}
