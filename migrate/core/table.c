/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/hex.h"
#include "lib/base/log.h"
#include "migrate/core/table.h"

void csv_ho_table_init(struct csv_ho_table *t, const struct csv_ho_host *host)
{
	memset(t, 0, sizeof(*t));
	t->host = *host;
	t->next = 1;
}

void csv_ho_table_free(struct csv_ho_table *t)
{
	for (unsigned i = 0; i < t->n; i++)
		free(t->rec[i]);
	t->n = 0;
	t->next = 1;
}

static struct csv_handoff *find(const struct csv_ho_table *t, const uint8_t *id)
{
	for (unsigned i = 0; i < t->n; i++) {
		if (!memcmp(t->rec[i]->plan.id, id, CSV_HO_ID))
			return t->rec[i];
	}
	return NULL;
}

const struct csv_handoff *csv_ho_find(const struct csv_ho_table *t, const uint8_t id[CSV_HO_ID])
{
	return find(t, id);
}

static bool has_file(const struct csv_ho_plan *p, const uint8_t *uuid, uint64_t ino)
{
	for (unsigned i = 0; i < p->nfiles; i++) {
		if (p->file[i].ino == ino && !memcmp(csv_ho_uuid(p, p->file[i].vol), uuid, 16))
			return true;
	}
	return false;
}

/* Which of the bundle's volumes this is; one beyond the last: none. */
static unsigned vol_of(const struct csv_ho_plan *p, const uint8_t *uuid)
{
	unsigned vol = 0;

	while (vol <= p->nparts && memcmp(csv_ho_uuid(p, vol), uuid, 16))
		vol++;
	return vol;
}

const struct csv_handoff *csv_ho_of_file(const struct csv_ho_table *t, const uint8_t *uuid, uint64_t ino)
{
	for (unsigned i = 0; i < t->n; i++) {
		const struct csv_handoff *h = t->rec[i];

		if (csv_handoff_undecided(h) && has_file(&h->plan, uuid, ino))
			return h;
	}
	return NULL;
}

static void carry_out(struct csv_ho_table *t, const struct csv_handoff *h, const struct csv_ho_actions *acts)
{
	const struct csv_ho_host *host = &t->host;

	for (unsigned i = 0; i < acts->n; i++) {
		const struct csv_ho_action *a = &acts->a[i];

		if (a->act == CSV_HO_ACT_ORDER)
			host->order(host->arg, h, a->vol, a->verb, a->slot, a->incarnation);
		for (unsigned vol = 0; a->act == CSV_HO_ACT_TELL && vol <= h->plan.nparts; vol++)
			host->tell(host->arg, h, vol, a->verb);
	}
}

static bool step(struct csv_ho_table *t, struct csv_handoff *h, struct csv_ho_event *ev)
{
	struct csv_ho_actions acts = { 0 };
	struct csv_ho_view view;

	if (!t->host.view(t->host.arg, h->plan.uuid, &view))
		memset(&view, 0, sizeof(view));
	ev->view = &view;
	if (!csv_handoff_step(h, ev, &acts))
		return false;
	carry_out(t, h, &acts);
	t->host.changed(t->host.arg, h);
	return true;
}

static void reply(struct csv_ho_table *t, uint32_t sender, uint64_t token, const struct csv_handoff *h,
		  enum csv_err err, const char *why)
{
	if (sender == t->host.nodeid)
		t->host.reply(t->host.arg, token, h, err, why);
}

/* ---- PREPARE ---- */

static bool fill_life(const struct csv_ho_view *v, struct csv_ho_life *l)
{
	for (uint32_t s = 0; s < CSV_SLOTS_MAX; s++) {
		if ((v->live >> s & 1) && v->nodeid[s] == l->nodeid) {
			l->slot = s;
			l->incarnation = v->incarnation[s];
			return true;
		}
	}
	return false;
}

static bool plans_meet(const struct csv_ho_plan *a, const struct csv_ho_plan *b)
{
	for (unsigned vol = 0; *a->vm && !strcmp(a->vm, b->vm) && vol <= a->nparts; vol++) {
		if (vol_of(b, csv_ho_uuid(a, vol)) <= b->nparts)
			return true;
	}
	for (unsigned i = 0; i < a->nfiles; i++) {
		if (has_file(b, csv_ho_uuid(a, a->file[i].vol), a->file[i].ino))
			return true;
	}
	return false;
}

/*
 * One handoff per VM and file.  One that has moved and whose destination now is the source is as good as finished: the
 * VM runs there.  So is one whose destination has died: who asks now holds the leases, so the VM was started anew.
 */
static struct csv_handoff *in_the_way(struct csv_ho_table *t, const struct csv_ho_plan *p)
{
	for (unsigned i = 0; i < t->n; i++) {
		struct csv_handoff *h = t->rec[i];
		struct csv_ho_event ev = { .type = CSV_HO_EV_FINISH };

		if (h->state == CSV_HO_DONE || !plans_meet(&h->plan, p))
			continue;
		if (h->state != CSV_HO_ACTIVE || (h->plan.dst.nodeid != p->src.nodeid && !h->dst_out) ||
		    !step(t, h, &ev))
			return h;
	}
	return NULL;
}

static void drop_oldest(struct csv_ho_table *t)
{
	for (unsigned i = 0; i < t->n; i++) {
		if (t->rec[i]->state != CSV_HO_DONE)
			continue;
		free(t->rec[i]);
		memmove(&t->rec[i], &t->rec[i + 1], (t->n - i - 1) * sizeof(t->rec[0]));
		t->n--;
		return;
	}
}

/* The lives between which it moves on each of its volumes. */
static enum csv_err fill_lives(struct csv_ho_table *t, struct csv_ho_plan *p, char *why, size_t size)
{
	struct csv_ho_view view;

	for (unsigned vol = 0; vol <= p->nparts; vol++) {
		struct csv_ho_life *src = csv_ho_src(p, vol), *dst = csv_ho_dst(p, vol);
		const char *which = p->nparts ? "one of the VM's volumes" : "the volume";

		src->nodeid = p->src.nodeid;
		dst->nodeid = p->dst.nodeid;
		if (!t->host.view(t->host.arg, csv_ho_uuid(p, vol), &view) || !fill_life(&view, src)) {
			snprintf(why, size, "node %s has not mounted %s", p->src.node, which);
			return CSV_NOENT;
		}
		if (!fill_life(&view, dst)) {
			snprintf(why, size, "node %s has not mounted %s", p->dst.node, which);
			return CSV_UNREACH;
		}
	}
	return CSV_OK;
}

/* Why a plan cannot be taken in; CSV_OK: it can, and its lives are filled in. */
static enum csv_err refuse(struct csv_ho_table *t, struct csv_ho_plan *p, char *why, size_t size)
{
	struct csv_handoff *other;
	char id[2 * CSV_HO_ID + 1];
	enum csv_err err = fill_lives(t, p, why, size);

	if (err)
		return err;
	if (p->src.slot == p->dst.slot || !p->nfiles) {
		snprintf(why, size, "%s",
			 p->nfiles ? "source and destination are the same node" : "nothing to hand over");
		return CSV_INVAL;
	}
	other = in_the_way(t, p);
	if (other) {
		csv_hex(id, other->plan.id, CSV_HO_ID);
		snprintf(why, size, "handoff %s of %s to %s is %s already", id,
			 *other->plan.vm ? other->plan.vm : "these files", other->plan.dst.node,
			 csv_ho_state_name(other->state));
		return CSV_BUSY;
	}
	return CSV_OK;
}

static void on_prepare(struct csv_ho_table *t, uint32_t sender, struct csv_ho_msg *m)
{
	struct csv_ho_actions acts = { 0 };
	char why[CSV_HO_WHY_MAX] = "";
	struct csv_handoff *h;
	enum csv_err err;

	if (m->plan.src.nodeid != sender || find(t, m->plan.id))
		return;
	err = refuse(t, &m->plan, why, sizeof(why));
	if (!err && t->n == CSV_HO_RECORDS_MAX)
		drop_oldest(t);
	if (!err && t->n == CSV_HO_RECORDS_MAX) {
		err = CSV_BUSY;
		snprintf(why, sizeof(why), "%u handoffs are under way; finish or abort some (csvadm handoff status)",
			 t->n);
	}
	if (err) {
		reply(t, sender, m->token, NULL, err, why);
		return;
	}
	h = calloc(1, sizeof(*h));
	CSV_ASSERT(h);
	csv_handoff_start(h, &m->plan, &acts);
	h->number = t->next++;
	t->rec[t->n++] = h;
	carry_out(t, h, &acts);
	t->host.changed(t->host.arg, h);
	reply(t, sender, m->token, h, CSV_OK, "");
}

/* ---- requests and answers ---- */

static enum csv_ho_event_type request_event(enum csv_ho_request req)
{
	switch (req) {
	case CSV_HO_REQ_COMMIT:
		return CSV_HO_EV_GO;
	case CSV_HO_REQ_ABORT:
		return CSV_HO_EV_ABORT;
	case CSV_HO_REQ_TAKEBACK:
		return CSV_HO_EV_TAKEBACK;
	case CSV_HO_REQ_FINISH:
		return CSV_HO_EV_FINISH;
	case CSV_HO_REQ_PREPARE:
		break;
	}
	return CSV_HO_EV_COUNT;
}

static const char *request_name(enum csv_ho_request req)
{
	static const char *const names[] = { "?", "prepare", "commit", "abort", "takeback", "finish" };

	return names[req];
}

/*
 * A request that comes too late but wants what is, or what is under way, is taken in: hooks are killed and run again.
 * Only the source may commit: its word is what parks the I/O.
 */
static void on_request(struct csv_ho_table *t, uint32_t sender, const struct csv_ho_msg *m)
{
	struct csv_ho_event ev = { .type = request_event(m->req), .why = m->why };
	struct csv_handoff *h = find(t, m->id);
	char why[CSV_HO_WHY_MAX];
	bool again;

	if (ev.type == CSV_HO_EV_COUNT)
		return;
	if (!h) {
		reply(t, sender, m->token, NULL, CSV_NOENT, "no such handoff");
		return;
	}
	if (m->req == CSV_HO_REQ_COMMIT && sender != h->plan.src.nodeid) {
		snprintf(why, sizeof(why), "a handoff is committed on its source, %s", h->plan.src.node);
		reply(t, sender, m->token, h, CSV_INVAL, why);
		return;
	}
	if (!step(t, h, &ev)) {
		again = h->state == CSV_HO_DONE || (m->req == CSV_HO_REQ_COMMIT && h->state >= CSV_HO_COMMITTING) ||
			(m->req == CSV_HO_REQ_TAKEBACK && h->state == CSV_HO_RETURNING);
		if (!again) {
			snprintf(why, sizeof(why), "it is %s: %s is not possible now", csv_ho_state_name(h->state),
				 request_name(m->req));
			reply(t, sender, m->token, h, CSV_BUSY, why);
			return;
		}
	}
	reply(t, sender, m->token, h, CSV_OK, "");
}

static void on_answer(struct csv_ho_table *t, struct csv_ho_msg *m)
{
	struct csv_handoff *h = find(t, m->id);
	struct csv_ho_event ev = { .type = m->event,
				   .slot = m->slot,
				   .incarnation = m->incarnation,
				   .err = m->err,
				   .why = m->why,
				   .times = m->times,
				   .nfiles = m->plan.nfiles,
				   .file = m->plan.file,
				   .uri = m->plan.uri };

	if (!h || m->event >= CSV_HO_EV_GO)
		return;
	ev.vol = vol_of(&h->plan, m->uuid);
	step(t, h, &ev);
}

/* Who has the disks makes the plan, and knows whether the guest stands still: so whoever wants them asks. */
static void on_want(struct csv_ho_table *t, uint32_t sender, struct csv_ho_msg *m)
{
	uint32_t asked = m->plan.src.nodeid;

	if (m->err) {
		if (sender == asked)
			reply(t, m->plan.dst.nodeid, m->token, NULL, m->err, m->why);
	} else if (t->host.want && (!asked || asked == t->host.nodeid)) {
		m->plan.dst.nodeid = sender;
		t->host.want(t->host.arg, m);
	}
}

void csv_ho_deliver(struct csv_ho_table *t, uint32_t sender, const uint8_t *data, size_t len)
{
	struct csv_ho_msg *m = malloc(sizeof(*m));

	CSV_ASSERT(m);
	if (csv_ho_msg_decode(m, data, len)) {
		if (m->kind == CSV_HO_MSG_PREPARE)
			on_prepare(t, sender, m);
		else if (m->kind == CSV_HO_MSG_REQUEST)
			on_request(t, sender, m);
		else if (m->kind == CSV_HO_MSG_ANSWER)
			on_answer(t, m);
		else
			on_want(t, sender, m);
	}
	free(m);
}

void csv_ho_life(struct csv_ho_table *t, const uint8_t *uuid, enum csv_ho_event_type type, uint32_t slot,
		 uint32_t incarnation)
{
	for (unsigned i = 0; i < t->n; i++) {
		struct csv_ho_event ev = { .type = type, .slot = slot, .incarnation = incarnation };

		ev.vol = vol_of(&t->rec[i]->plan, uuid);
		if (ev.vol <= t->rec[i]->plan.nparts)
			step(t, t->rec[i], &ev);
	}
}

enum status { ALIVE, ENDED, GONE };

static enum status status_of(const struct csv_ho_view *v, uint32_t slot, uint32_t incarnation)
{
	if (slot >= CSV_SLOTS_MAX || v->incarnation[slot] != incarnation)
		return GONE;
	if (v->live >> slot & 1)
		return ALIVE;
	return v->out >> slot & 1 ? ENDED : GONE;
}

static void tell_life(struct csv_ho_table *t, struct csv_handoff *h, unsigned vol, enum csv_ho_event_type type,
		      uint32_t slot, uint32_t incarnation)
{
	struct csv_ho_event ev = { .type = type, .vol = vol, .slot = slot, .incarnation = incarnation };

	step(t, h, &ev);
}

static void sync_party(struct csv_ho_table *t, struct csv_handoff *h, unsigned vol, const struct csv_ho_view *v,
		       const struct csv_ho_life *l, const bool *out, const bool *recovered)
{
	enum status s = status_of(v, l->slot, l->incarnation);

	if (s != ALIVE && !*out)
		tell_life(t, h, vol, CSV_HO_EV_OUT, l->slot, l->incarnation);
	if (s == GONE && !*recovered)
		tell_life(t, h, vol, CSV_HO_EV_RECOVERED, l->slot, l->incarnation);
}

static void sync_part(struct csv_ho_table *t, struct csv_handoff *h, unsigned vol, const struct csv_ho_view *v)
{
	const struct csv_ho_volume *plan = &h->plan.part[vol - 1];
	const struct csv_ho_part *p = &h->part[vol - 1];

	sync_party(t, h, vol, v, &plan->src, &p->src_out, &p->src_recovered);
	sync_party(t, h, vol, v, &plan->dst, &p->dst_out, &p->dst_recovered);
}

static void sync_deciding(struct csv_ho_table *t, struct csv_handoff *h, const struct csv_ho_view *v)
{
	sync_party(t, h, 0, v, &h->plan.src, &h->src_out, &h->src_recovered);
	sync_party(t, h, 0, v, &h->plan.dst, &h->dst_out, &h->dst_recovered);
	if (h->state != CSV_HO_RESOLVING)
		return;
	if (h->order == CSV_HO_NOTHING)
		tell_life(t, h, 0, CSV_HO_EV_LIVE, CSV_SLOTS_MAX, 0);
	else if (status_of(v, h->actor_slot, h->actor_incarnation) != ALIVE)
		tell_life(t, h, 0, CSV_HO_EV_OUT, h->actor_slot, h->actor_incarnation);
}

void csv_ho_sync(struct csv_ho_table *t, const uint8_t *uuid)
{
	struct csv_ho_view view;

	if (!t->n || !t->host.view(t->host.arg, uuid, &view))
		return;
	for (unsigned i = 0; i < t->n; i++) {
		unsigned vol = vol_of(&t->rec[i]->plan, uuid);

		if (vol == 0)
			sync_deciding(t, t->rec[i], &view);
		else if (vol <= t->rec[i]->plan.nparts)
			sync_part(t, t->rec[i], vol, &view);
	}
}

void csv_ho_greet(struct csv_ho_table *t, const uint8_t *uuid, uint32_t slot, uint32_t incarnation)
{
	for (unsigned i = 0; i < t->n; i++) {
		unsigned vol = vol_of(&t->rec[i]->plan, uuid);
		struct csv_ho_actions acts = { 0 };

		if (vol > t->rec[i]->plan.nparts)
			continue;
		csv_handoff_greet(t->rec[i], vol, slot, incarnation, &acts);
		carry_out(t, t->rec[i], &acts);
	}
	t->host.order(t->host.arg, NULL, 0, CSV_HO_SYNC, slot, incarnation);
}
