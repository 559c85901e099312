/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lockd/core/core.h"
#include "lockd/core/handoff.h"

#define QEMU_WRITES 101u /* csv_machine_writes_on() */

/* ---- what the table asks for ---- */

static bool host_view(void *arg, const uint8_t *uuid, struct csv_ho_view *v)
{
	struct csv_machine *m = arg;
	struct csv_space *sp = csv_space_find(&m->state, uuid);

	memset(v, 0, sizeof(*v));
	if (!sp)
		return false;
	for (unsigned i = 0; i < CSV_SLOTS_MAX; i++) {
		const struct csv_slot *s = &sp->slot[i];

		if (s->life == CSV_LIFE_FREE)
			continue;
		v->incarnation[i] = s->incarnation;
		v->nodeid[i] = s->nodeid;
		if (s->life == CSV_LIFE_OUT)
			v->out |= 1ull << i;
		else
			v->live |= 1ull << i;
	}
	return true;
}

static void send_file(struct csv_machine *m, const struct csv_local *c, const struct csv_ho_file *f, uint32_t index)
{
	struct csv_msg msg = { .type = CSV_MSG_HO_FILE };

	msg.ho_file.index = index;
	msg.ho_file.ino = f->ino;
	msg.ho_file.gen = f->gen;
	msg.ho_file.epoch = f->epoch;
	msg.ho_file.size = f->size;
	memcpy(msg.ho_file.path, f->path, sizeof(msg.ho_file.path));
	csv_act_client(m, c->id, &msg);
}

/* To the csvfs of volume vol of the bundle, with what concerns that volume. */
static void send_order(struct csv_machine *m, const struct csv_local *c, const struct csv_handoff *h, unsigned vol,
		       enum csv_ho_verb verb)
{
	struct csv_msg msg = { .type = CSV_MSG_HO_ORDER, .seq = ++m->next_seq };
	struct csv_msg_ho *ho = &msg.ho;

	ho->verb = verb;
	if (h) {
		const struct csv_ho_plan *p = &h->plan;
		const struct csv_ho_life *src = vol ? &p->part[vol - 1].src : &p->src;
		const struct csv_ho_life *dst = vol ? &p->part[vol - 1].dst : &p->dst;

		for (unsigned i = 0; i < p->nfiles; i++) {
			if (p->file[i].vol == vol)
				send_file(m, c, &p->file[i], ho->nfiles++);
			if (!p->file[i].vol)
				ho->deciding = (struct csv_msg_image){ .ino = p->file[i].ino,
								       .gen = p->file[i].gen,
								       .epoch = p->file[i].epoch };
		}
		memcpy(ho->deciding.uuid, p->uuid, sizeof(p->uuid));
		memcpy(ho->id, p->id, sizeof(ho->id));
		memcpy(ho->uuid, csv_ho_uuid(p, vol), sizeof(ho->uuid));
		ho->vol = vol;
		ho->parts = p->nparts;
		ho->launch = p->launch;
		ho->state = h->state;
		ho->outcome = h->outcome;
		ho->src_nodeid = p->src.nodeid;
		ho->src_slot = src->slot;
		ho->src_incarnation = src->incarnation;
		ho->dst_nodeid = p->dst.nodeid;
		ho->dst_slot = dst->slot;
		ho->dst_incarnation = dst->incarnation;
		memcpy(ho->vm, p->vm, sizeof(ho->vm));
		memcpy(ho->src_node, p->src.node, sizeof(ho->src_node));
		memcpy(ho->dst_node, p->dst.node, sizeof(ho->dst_node));
		memcpy(ho->why, h->why, sizeof(ho->why));
		memcpy(ho->uri, p->uri, sizeof(ho->uri));
		if (!memcmp(m->ho_until_id, p->id, CSV_HO_ID))
			ho->until_ns = m->ho_until_ns;
	}
	csv_act_client(m, c->id, &msg);
}

static bool hears(const struct csv_local *c)
{
	return c && c->phase == CSV_LOCAL_ATTACHED && !c->restart;
}

static void host_order(void *arg, const struct csv_handoff *h, unsigned vol, enum csv_ho_verb verb, uint32_t slot,
		       uint32_t incarnation)
{
	struct csv_machine *m = arg;

	csv_list_each(struct csv_local, c, &m->locals, link) {
		if (hears(c) && c->slot.slot == slot && c->slot.incarnation == incarnation &&
		    (!h || !memcmp(c->uuid, csv_ho_uuid(&h->plan, vol), 16)))
			send_order(m, c, h, vol, verb);
	}
}

static void host_tell(void *arg, const struct csv_handoff *h, unsigned vol, enum csv_ho_verb verb)
{
	struct csv_machine *m = arg;
	struct csv_local *c = csv_local_of(m, csv_ho_uuid(&h->plan, vol));

	if (hears(c))
		send_order(m, c, h, vol, verb);
}

static void host_reply(void *arg, uint64_t token, const struct csv_handoff *h, enum csv_err err, const char *why)
{
	struct csv_handoff_replies *list = &((struct csv_machine *)arg)->ho_replies;
	struct csv_handoff_reply *r;

	if (list->n == CSV_HANDOFF_REPLIES) /* of requesters that have gone */
		memmove(&list->r[0], &list->r[1], --list->n * sizeof(list->r[0]));
	r = &list->r[list->n++];
	r->token = token;
	r->err = err;
	snprintf(r->why, sizeof(r->why), "%s", why);
}

static void host_changed(void *arg, const struct csv_handoff *h)
{
	csv_act_log(arg, CSV_LOG_INFO, "handoff %02x%02x%02x%02x of %s from %s to %s: %s%s%s%s%s", h->plan.id[0],
		    h->plan.id[1], h->plan.id[2], h->plan.id[3], *h->plan.vm ? h->plan.vm : "files", h->plan.src.node,
		    h->plan.dst.node, csv_ho_state_name(h->state), h->outcome ? ", " : "",
		    h->outcome ? csv_ho_outcome_name(h->outcome) : "", *h->why ? ": " : "", h->why);
}

/* ---- what the daemon fetches after each step ---- */

static bool keep(struct csv_ho_msg **slot, unsigned n, struct csv_ho_msg *msg)
{
	for (unsigned i = 0; i < n; i++) {
		if (!slot[i]) {
			slot[i] = msg;
			return true;
		}
	}
	return false;
}

static struct csv_ho_msg *fetch(struct csv_ho_msg **slot, unsigned n)
{
	for (unsigned i = 0; i < n; i++) {
		struct csv_ho_msg *msg = slot[i];

		if (msg) {
			slot[i] = NULL;
			return msg;
		}
	}
	return NULL;
}

/* One that finds no room is one of very many in one step: it is sent again. */
static void host_want(void *arg, const struct csv_ho_msg *msg)
{
	struct csv_machine *m = arg;
	struct csv_ho_msg *copy = malloc(sizeof(*copy));

	CSV_ASSERT(copy);
	*copy = *msg;
	if (!keep(m->ho_wants, CSV_HANDOFF_WANTS, copy))
		free(copy);
}

void csv_handoff_clear(struct csv_machine *m)
{
	struct csv_ho_msg *msg;

	while ((msg = csv_machine_handoff_wanted(m)) || (msg = csv_machine_handoff_armed(m)))
		free(msg);
}

struct csv_ho_msg *csv_machine_handoff_wanted(struct csv_machine *m)
{
	return fetch(m->ho_wants, CSV_HANDOFF_WANTS);
}

struct csv_ho_msg *csv_machine_handoff_armed(struct csv_machine *m)
{
	return fetch(m->ho_armed, CSV_HANDOFF_ARMED);
}

static struct csv_ho_table *table(struct csv_machine *m)
{
	m->state.ho.host = (struct csv_ho_host){ host_view,    host_order,    host_tell, host_reply,
						 host_changed, m->cfg.nodeid, m,	 host_want };
	return &m->state.ho;
}

/* ---- in order ---- */

void csv_handoff_deliver(struct csv_machine *m, uint32_t sender, struct csv_rbuf *r)
{
	if (!r->bad)
		csv_ho_deliver(table(m), sender, r->data + r->pos, r->len - r->pos);
}

void csv_handoff_settle(struct csv_machine *m, struct csv_space *sp)
{
	csv_ho_sync(table(m), sp->uuid);
}

void csv_handoff_anew(struct csv_machine *m, const struct csv_local *c)
{
	if (hears(c))
		send_order(m, c, NULL, 0, CSV_HO_ANEW);
}

void csv_handoff_attached(struct csv_machine *m, struct csv_local *c)
{
	csv_ho_greet(table(m), c->uuid, c->slot.slot, c->slot.incarnation);
}

/* ---- from here ---- */

static void submit(struct csv_machine *m, const struct csv_ho_msg *msg)
{
	struct csv_wbuf w = csv_send_begin(m, CSV_G_HANDOFF, NULL);
	uint8_t *data = malloc(CSV_HO_MSG_MAX);

	CSV_ASSERT(data);
	csv_put(&w, data, csv_ho_msg_encode(msg, data));
	free(data);
	csv_send_submit(m, &w);
}

/*
 * The source's csvfs is here: it can begin what comes before the commit's transaction while the request is being
 * ordered.  What comes of the request it is told in order behind this; of several volumes it is told to HOLD.
 */
static void expect(struct csv_machine *m, const uint8_t *id)
{
	const struct csv_handoff *h = csv_ho_find(&m->state.ho, id);

	if (h && h->state == CSV_HO_PREPARED && !h->plan.nparts && m->phase == CSV_PHASE_FORMED && m->quorate)
		host_order(m, h, 0, CSV_HO_EXPECT, h->plan.src.slot, h->plan.src.incarnation);
}

void csv_machine_handoff(struct csv_machine *m, const struct csv_ho_msg *msg, struct csv_actions *out)
{
	bool commit = msg->kind == CSV_HO_MSG_REQUEST && msg->req == CSV_HO_REQ_COMMIT;
	struct csv_actions *outer = m->out;

	if (commit) {
		memcpy(m->ho_until_id, msg->id, CSV_HO_ID);
		m->ho_until_ns = msg->until_ns;
	}
	m->out = out;
	submit(m, msg);
	if (commit)
		expect(m, msg->id);
	m->out = outer;
}

const struct csv_ho_table *csv_machine_handoffs(const struct csv_machine *m)
{
	return &m->state.ho;
}

bool csv_machine_handoff_reply(struct csv_machine *m, uint64_t token, struct csv_handoff_reply *r)
{
	struct csv_handoff_replies *list = &m->ho_replies;

	for (unsigned i = 0; i < list->n; i++) {
		if (list->r[i].token != token)
			continue;
		*r = list->r[i];
		memmove(&list->r[i], &list->r[i + 1], (--list->n - i) * sizeof(list->r[0]));
		return true;
	}
	return false;
}

static bool take_file(struct csv_ho_msg *a, const struct csv_msg_ho_file *f)
{
	if (f->index != a->plan.nfiles || f->index >= CSV_HO_FILES_MAX)
		return false;
	a->plan.file[a->plan.nfiles++] =
	    (struct csv_ho_file){ .ino = f->ino, .gen = f->gen, .epoch = f->epoch, .size = f->size };
	return true;
}

static bool hold_armed(struct csv_machine *m, struct csv_ho_msg *a)
{
	const struct csv_handoff *h = csv_ho_find(&m->state.ho, a->id);

	if (a->event != CSV_HO_EV_ARMED || !h || (!h->plan.launch && !*h->plan.definition) ||
	    memcmp(a->uuid, h->plan.uuid, sizeof(a->uuid)))
		return false;
	if (keep(m->ho_armed, CSV_HANDOFF_ARMED, a))
		return true;
	a->event = CSV_HO_EV_REFUSED;
	a->err = CSV_BUSY;
	snprintf(a->why, sizeof(a->why), "too many VMs are being started");
	return false;
}

static bool take_answer(struct csv_machine *m, struct csv_local *c, const struct csv_msg *msg)
{
	const struct csv_msg_ho *ho = &msg->ho;
	struct csv_ho_msg *a = c->ho;

	if (ho->event >= CSV_HO_EV_GO || msg->err >= CSV_ERR_COUNT || ho->nfiles != a->plan.nfiles)
		return false;
	if (c->phase != CSV_LOCAL_ATTACHED)
		return true; /* it will be asked again when it has declared */
	a->kind = CSV_HO_MSG_ANSWER;
	memcpy(a->id, ho->id, sizeof(a->id));
	a->event = (enum csv_ho_event_type)ho->event;
	memcpy(a->uuid, c->uuid, sizeof(a->uuid));
	a->slot = c->slot.slot;
	a->incarnation = c->slot.incarnation;
	a->err = (enum csv_err)msg->err;
	snprintf(a->why, sizeof(a->why), "%.*s", (int)sizeof(ho->why) - 1, ho->why);
	a->times = (struct csv_ho_times){ .drain = ho->drain_ms,
					  .journal = ho->journal_ms,
					  .home = ho->home_ms,
					  .silence = ho->silence_ms,
					  .activate = ho->activate_ms,
					  .first = ho->first_ms };
	if (!hold_armed(m, a))
		submit(m, a);
	else
		c->ho = NULL;
	return true;
}

/* The parts of an answer come in a row on one connection; the last one sends it. */
void csv_handoff_record(struct csv_machine *m, struct csv_local *c, const struct csv_msg *msg)
{
	bool ok;

	if (!c->ho)
		c->ho = calloc(1, sizeof(*c->ho));
	CSV_ASSERT(c->ho);
	if (msg->type == CSV_MSG_HO_FILE) {
		ok = take_file(c->ho, &msg->ho_file);
	} else {
		ok = take_answer(m, c, msg);
		free(c->ho);
		c->ho = NULL;
	}
	if (!ok)
		csv_local_put_out(m, c, "a handoff record is malformed");
}

void csv_handoff_pass_look(struct csv_machine *m, const struct csv_local *c, const struct csv_msg *msg)
{
	struct csv_msg on = { .type = CSV_MSG_HO_LOOK, .look = msg->look };
	bool question = on.look.outcome == CSV_HO_NONE;
	const struct csv_local *to = csv_local_of(m, question ? on.look.deciding.uuid : on.look.asker);

	if (!hears(c) || !hears(to) || on.look.outcome > CSV_HO_MOVED)
		return;
	if (question)
		memcpy(on.look.asker, c->uuid, sizeof(on.look.asker));
	csv_act_client(m, to->id, &on);
}

/* ---- implicit handoffs ---- */

void csv_handoff_pull_record(struct csv_machine *m, struct csv_local *c, const struct csv_msg *msg)
{
	enum csv_ho_request req = (enum csv_ho_request)msg->pull.verb;
	/* Anybody may ask for these. */
	bool ours = req == CSV_HO_REQ_ABORT || req == CSV_HO_REQ_FINISH || req == CSV_HO_REQ_TAKEBACK;
	struct csv_ho_msg *out;

	if (c->phase != CSV_LOCAL_ATTACHED || (!ours && req != CSV_HO_REQ_PREPARE && req != CSV_HO_REQ_COMMIT))
		return;
	out = calloc(1, sizeof(*out));
	CSV_ASSERT(out);
	out->kind = ours ? CSV_HO_MSG_REQUEST : CSV_HO_MSG_WANT;
	out->req = req;
	memcpy(out->id, msg->pull.id, sizeof(out->id));
	memcpy(out->uuid, c->uuid, sizeof(out->uuid));
	if (ours) {
		snprintf(out->why, sizeof(out->why), "the VM that waited for it has gone");
	} else if (req == CSV_HO_REQ_PREPARE) {
		out->plan.nfiles = 1;
		out->plan.file[0].ino = msg->pull.ino;
		out->plan.file[0].gen = msg->pull.gen;
	}
	submit(m, out);
	free(out);
}

/* ---- what QEMU's locks say ---- */

struct whose {
	const struct csv_space *sp;
	uint32_t nodeid;
};

static bool is_of_node(void *arg, const struct csv_brl *l)
{
	const struct whose *w = arg;
	const struct csv_place *p = csv_place_by_id(w->sp, l->node);

	/* swtpm's lock on the whole of its lock file stays until it ends, and says nothing about the guest. */
	return p && p->nodeid == w->nodeid && l->end != UINT64_MAX;
}

bool csv_machine_writes_file_on(const struct csv_machine *m, const struct csv_ho_plan *plan, unsigned index,
				uint32_t nodeid)
{
	const struct csv_ho_file *f = &plan->file[index];
	struct whose w = { csv_space_find(&m->state, csv_ho_uuid(plan, f->vol)), nodeid };
	/* Nobody's, so that everybody's conflicts. */
	const struct csv_brl all = { .ino = f->ino,
				     .gen = f->gen,
				     .node = UINT32_MAX,
				     .start = QEMU_WRITES,
				     .end = QEMU_WRITES,
				     .type = F_WRLCK };

	return w.sp && csv_brl_each_conflict(w.sp->brl, &all, is_of_node, &w);
}

bool csv_machine_writes_on(const struct csv_machine *m, const struct csv_ho_plan *plan, uint32_t nodeid)
{
	for (unsigned i = 0; i < plan->nfiles; i++) {
		if (csv_machine_writes_file_on(m, plan, i, nodeid))
			return true;
	}
	return false;
}

bool csv_machine_is_attached(struct csv_machine *m, const struct csv_ho_plan *plan)
{
	for (unsigned vol = 0; vol <= plan->nparts; vol++) {
		const struct csv_local *c = csv_local_of(m, csv_ho_uuid(plan, vol));
		const struct csv_space *sp = csv_space_find(&m->state, csv_ho_uuid(plan, vol));

		if (!hears(c) || !sp || c->slot.slot >= CSV_SLOTS_MAX || sp->slot[c->slot.slot].life != CSV_LIFE_LIVE)
			return false;
	}
	return true;
}
