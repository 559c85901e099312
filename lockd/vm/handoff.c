/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Handoffs as administrators ask for them: a request is turned into a message to the
 * group, and answered when the record says how it ended.  A requester that goes away
 * changes nothing (H4): `handoff status` tells.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "lib/base/clock.h"
#include "lockd/daemon/daemon.h"
#include "lockd/vm/handoff.h"
#include "lockd/vm/timing.h"

struct pending {
	struct csv_list link;
	uint64_t peer, seq, token;
	enum csv_ho_request req;
	uint8_t id[CSV_HO_ID];
	bool taken;		 /* the request is in the order */
	struct csv_ho_msg *want; /* another node makes the record: what it was asked; else NULL */
	double asked;		 /* when; ms */
	struct csv_ho_msg *held; /* not sent yet: this node's handles are not known; else NULL */
	bool expects;		 /* `held` only announces the commit (csv_commit_expect()) */
	struct csv_msg *early;	 /* a list or request that waits for the cluster's state; else NULL */
};

#define ASK_AGAIN_MS 2000.0 /* another node: longer than its answer takes, shorter than anybody waits */

static struct csv_list pendings = CSV_LIST_INIT(pendings);

uint64_t csv_handoff_token(void)
{
	static uint64_t last;

	return ++last;
}

/* ---- telling ---- */

static void send_file(struct csv_peer *p, uint64_t seq, const struct csv_ho_plan *plan, uint32_t index)
{
	const struct csv_ho_file *f = &plan->file[index];
	struct csv_msg msg = { .type = CSV_MSG_HO_FILE, .seq = seq };

	msg.ho_file = (struct csv_msg_ho_file){
		.index = index, .gen = f->gen, .ino = f->ino, .epoch = f->epoch, .size = f->size
	};
	memcpy(msg.ho_file.path, f->path, sizeof(msg.ho_file.path));
	snprintf(msg.ho_file.volume, sizeof(msg.ho_file.volume), "%s", csv_ho_volume_name(plan, f->vol));
	csv_peer_send(p, &msg);
}

static void send_item(struct csv_peer *p, uint64_t seq, const struct csv_handoff *h)
{
	const struct csv_ho_life *owner = csv_handoff_owner(h);
	struct csv_msg msg = { .type = CSV_MSG_HO_ITEM, .seq = seq };
	struct csv_msg_ho *ho = &msg.ho;

	for (unsigned i = 0; i < h->plan.nfiles; i++)
		send_file(p, seq, &h->plan, i);
	memcpy(ho->id, h->plan.id, sizeof(ho->id));
	memcpy(ho->uuid, h->plan.uuid, sizeof(ho->uuid));
	memcpy(ho->vm, h->plan.vm, sizeof(ho->vm));
	memcpy(ho->src_node, h->plan.src.node, sizeof(ho->src_node));
	memcpy(ho->dst_node, h->plan.dst.node, sizeof(ho->dst_node));
	snprintf(ho->uri, sizeof(ho->uri), "%s", csv_ho_routes[csv_ho_route(h->plan.uri)].shown ?: h->plan.uri);
	ho->launch = csv_commit_item_bits(p->daemon, h);
	memcpy(ho->why, h->why, sizeof(ho->why));
	ho->state = h->state;
	ho->outcome = h->outcome;
	ho->nfiles = h->plan.nfiles;
	ho->src_nodeid = h->plan.src.nodeid;
	ho->dst_nodeid = h->plan.dst.nodeid;
	if (owner) {
		ho->owner_nodeid = owner->nodeid;
		memcpy(ho->owner_node, owner->node, sizeof(ho->owner_node));
	}
	ho->drain_ms = h->times.drain;
	ho->journal_ms = h->times.journal;
	ho->home_ms = h->times.home;
	csv_timing_fill(h, ho);
	csv_peer_send(p, &msg);
}

static void finish(struct csv_peer *p, uint64_t seq)
{
	struct csv_msg msg = { .type = CSV_MSG_DONE, .seq = seq, .last = 1 };

	csv_peer_send(p, &msg);
}

/* ---- the answers, when they are known ---- */

static void answer(struct csv_peer *p, const struct pending *q, const struct csv_handoff *h, enum csv_ho_verdict v)
{
	send_item(p, q->seq, h);
	if (v == CSV_HO_YES)
		finish(p, q->seq);
	else if (q->req == CSV_HO_REQ_COMMIT)
		csv_peer_error(p, q->seq, CSV_KEPT, "%s", *h->why ? h->why : "the source keeps the VM's disks");
	else if (q->req == CSV_HO_REQ_PREPARE)
		csv_peer_error(p, q->seq, h->err ? h->err : CSV_KEPT, "node %s: %s", h->plan.dst.node, h->why);
	else
		csv_peer_error(p, q->seq, CSV_BUSY, "it has moved%s%s", *h->why ? ": " : "", h->why);
}

static void forget(struct pending *q)
{
	csv_list_del(&q->link);
	free(q->want);
	free(q->held);
	free(q->early);
	free(q);
}

/* Its csvlockd may have died with what it was asked; what it has heard twice it does once. */
static void ask_again(struct csv_daemon *d, struct pending *q)
{
	if (!q->want || csv_mono_ms_exact() < q->asked + ASK_AGAIN_MS)
		return;
	q->asked = csv_mono_ms_exact();
	csv_driver_handoff(d, q->want);
}

/* Answers at once, with the record as it stands. */
static void expect_commit(struct csv_daemon *d, struct csv_peer *p, struct pending *q)
{
	const struct csv_handoff *h = csv_ho_find(csv_machine_handoffs(d->machine), q->id);
	char why[CSV_HO_WHY_MAX] = "";

	if (h && !csv_commit_expect(d, h, q->held->until_ns, why))
		return;
	if (h && h->plan.dst.nodeid == d->conf.machine.nodeid)
		csv_commit_ask_source(d, h);
	if (!h)
		csv_peer_error(p, q->seq, CSV_NOENT, "no such handoff");
	else if (*why)
		csv_peer_error(p, q->seq, CSV_KEPT, "%s", why);
	else
		answer(p, q, h, h->outcome == CSV_HO_KEPT ? CSV_HO_NO : CSV_HO_YES);
	forget(q);
}

static void look(struct csv_daemon *d, struct pending *q)
{
	struct csv_peer *p = csv_peer_find(d, q->peer);
	struct csv_handoff_reply r;
	const struct csv_handoff *h;
	enum csv_ho_verdict v;

	if (!p) {
		forget(q);
		return;
	}
	if (q->early) {
		if (!csv_machine_awaits_state(d->machine)) {
			struct csv_msg msg = *q->early;

			forget(q);
			csv_handoff_admin(p, &msg);
		}
		return;
	}
	/* The view that is being formed may replace the records against which a request is checked. */
	if (q->held && !csv_machine_formed(d->machine))
		return;
	if (q->expects) {
		expect_commit(d, p, q);
		return;
	}
	if (q->held) {
		if (csv_commit_submit(d, q->held)) {
			free(q->held);
			q->held = NULL;
		}
		return;
	}
	if (!q->taken && csv_machine_handoff_reply(d->machine, q->token, &r)) {
		q->taken = true;
		if (r.err) {
			csv_peer_error(p, q->seq, r.err, "%s", r.why);
			forget(q);
			return;
		}
	}
	/* The machine drops its queue when it discards its state.  The client then acts as after a restart. */
	if (!q->taken && !q->want && csv_machine_quiet(d->machine)) {
		csv_peer_end(p);
		forget(q);
		return;
	}
	h = q->taken || q->want ? csv_ho_find(csv_machine_handoffs(d->machine), q->id) : NULL;
	if (!h) {
		ask_again(d, q);
		return;
	}
	v = csv_handoff_verdict(h, q->req);
	if (v == CSV_HO_PENDING)
		return;
	answer(p, q, h, v);
	forget(q);
}

void csv_handoff_poll(struct csv_daemon *d)
{
	struct csv_ho_msg *armed;

	if (!d->machine)
		return;
	csv_timing_poll(d);
	csv_list_each_safe(struct pending, pending, &pendings, link)
		look(d, pending);
	while ((armed = csv_machine_handoff_armed(d->machine))) {
		const struct csv_handoff *h = csv_ho_find(csv_machine_handoffs(d->machine), armed->id);

		/* A csvfs that re-attaches is armed again.  Its incoming VM must stay: the guest may be there. */
		if (h && h->state == CSV_HO_PREPARING)
			csv_launch_start(d, armed);
		else
			free(armed);
	}
	csv_wanted_poll(d);
	csv_commit_poll(d, CSV_COMMIT_STEP);
	csv_incoming_poll(d);
}

void csv_handoff_beat(struct csv_daemon *d)
{
	csv_commit_poll(d, CSV_COMMIT_BEAT);
	csv_handoff_poll(d);
	csv_timing_beat(d);
}

/* A request may have been ordered already, so no error would be true.  Its client acts as if csvlockd had died. */
void csv_handoff_lost(struct csv_daemon *d)
{
	csv_list_drain(struct pending, q, &pendings, link) {
		struct csv_peer *p = csv_peer_find(d, q->peer);

		if (p)
			csv_peer_end(p);
		forget(q);
	}
}

static void submit(struct csv_peer *p, const struct csv_msg *msg, struct csv_ho_msg *m)
{
	struct pending *q = calloc(1, sizeof(*q));

	CSV_ASSERT(q);
	q->peer = p->id;
	q->seq = msg->seq;
	q->token = m->token = csv_handoff_token();
	if (m->kind == CSV_HO_MSG_WANT) {
		q->want = malloc(sizeof(*m));
		CSV_ASSERT(q->want);
		*q->want = *m;
		q->asked = csv_mono_ms_exact();
	}
	q->req = (enum csv_ho_request)msg->ho.verb;
	memcpy(q->id, m->kind == CSV_HO_MSG_PREPARE ? m->plan.id : m->id, CSV_HO_ID);
	csv_list_push_back(&pendings, &q->link);
	if (m->kind != CSV_HO_MSG_REQUEST) {
		csv_driver_handoff(p->daemon, m);
		return;
	}
	q->held = malloc(sizeof(*m));
	CSV_ASSERT(q->held);
	*q->held = *m;
	q->expects = m->req == CSV_HO_REQ_COMMIT && msg->ho.launch;
	look(p->daemon, q);
}

/* ---- prepare ---- */

/* The VM's disks are on another node: that one makes the plan, and the record it begins bears our id (wanted.c). */
static enum csv_err call_node(struct csv_daemon *d, const struct csv_machine_node *src, const struct csv_msg_ho *want,
			      struct csv_ho_msg *m, struct csv_why *why)
{
	if (!src)
		return csv_fail(why, CSV_NOENT, "", "no node is named %s", want->src_node);
	if (!*want->vm || csv_node_named(d, want->dst_node) != csv_node_self(d))
		return csv_fail(why, CSV_INVAL, "",
				"node %s can only be asked for the disks of a VM, and only by the node they go to",
				src->name);
	m->kind = CSV_HO_MSG_WANT;
	m->req = CSV_HO_REQ_PREPARE;
	memcpy(m->id, m->plan.id, CSV_HO_ID);
	memcpy(m->plan.vm, want->vm, sizeof(m->plan.vm));
	m->plan.src.nodeid = src->nodeid;
	m->plan.dst.nodeid = d->conf.machine.nodeid;
	csv_info("VM %s: node %s is asked to hand its disks over", want->vm, src->name);
	return CSV_OK;
}

static void on_prepare(struct csv_peer *p, const struct csv_msg *msg)
{
	const struct csv_machine_node *src = csv_node_named(p->daemon, msg->ho.src_node);
	struct csv_ho_msg *m = calloc(1, sizeof(*m));
	struct csv_why why;
	enum csv_err err;

	CSV_ASSERT(m);
	csv_why_init(&why);
	m->kind = CSV_HO_MSG_PREPARE;
	if (getrandom(m->plan.id, CSV_HO_ID, 0) != CSV_HO_ID)
		err = csv_fail(&why, CSV_IO, "", "no random numbers");
	else if (*msg->ho.src_node && src != csv_node_self(p->daemon))
		err = call_node(p->daemon, src, &msg->ho, m, &why);
	else
		err = csv_handoff_plan(p->daemon, &msg->ho, p->ho, &m->plan, &why);
	if (err)
		csv_peer_error(p, msg->seq, err, "%s", why.text);
	else
		submit(p, msg, m);
	free(m);
}

/* ---- records of administrators ---- */

static bool terminated(const char *s, size_t size)
{
	return memchr(s, 0, size) != NULL;
}

static bool sound(const struct csv_msg_ho *ho)
{
	return terminated(ho->vm, sizeof(ho->vm)) && terminated(ho->dst_node, sizeof(ho->dst_node)) &&
	       terminated(ho->src_node, sizeof(ho->src_node)) && terminated(ho->uri, sizeof(ho->uri)) &&
	       terminated(ho->why, sizeof(ho->why)) && ho->verb >= CSV_HO_REQ_PREPARE && ho->verb <= CSV_HO_REQ_FINISH;
}

static struct csv_ho_plan *parts(struct csv_peer *p)
{
	if (!p->ho)
		p->ho = calloc(1, sizeof(*p->ho));
	CSV_ASSERT(p->ho);
	return p->ho;
}

static void on_file(struct csv_peer *p, const struct csv_msg *msg)
{
	const struct csv_msg_ho_file *f = &msg->ho_file;
	struct csv_ho_plan *plan = parts(p);

	if (!terminated(f->path, sizeof(f->path))) {
		csv_peer_error(p, msg->seq, CSV_INVAL, "a path without end");
	} else if (f->index == CSV_HO_DEFINITION) {
		memcpy(plan->definition, f->path, sizeof(plan->definition));
		memcpy(plan->definition_sha256, f->sha256, sizeof(plan->definition_sha256));
		plan->definition_size = f->size;
	} else if (plan->nfiles < CSV_HO_FILES_MAX) {
		plan->file[plan->nfiles].ino = f->ino;
		memcpy(plan->file[plan->nfiles].path, f->path, sizeof(f->path));
		plan->nfiles++;
	} else {
		plan->nfiles = CSV_HO_FILES_MAX + 1; /* csv_handoff_plan() refuses it */
	}
}

/* The destination is out of the cluster, but may come back with a running guest (L3). */
static bool is_absent(const struct csv_daemon *d, const struct csv_handoff *h)
{
	uint32_t member[CSV_NODES_MAX];

	for (unsigned i = 0, n = csv_machine_members(d->machine, member); i < n; i++)
		if (member[i] == h->plan.dst.nodeid)
			return false;
	return !h->dst_out;
}

static void on_guest(struct csv_peer *p, const struct csv_msg *msg)
{
	const struct csv_handoff *h = csv_ho_find(csv_machine_handoffs(p->daemon->machine), msg->ho.id);
	const char *text = "no such handoff";
	enum csv_err err = h ? csv_guest_ask(p->daemon, h, (enum csv_ho_ask)msg->ho.launch, &text) : CSV_NOENT;

	if (err == CSV_AGAIN && is_absent(p->daemon, h)) {
		csv_peer_error(p, msg->seq, CSV_NOCLUSTER, "node %s is out of the cluster", h->plan.dst.node);
		return;
	}
	if (h)
		send_item(p, msg->seq, h);
	if (err)
		csv_peer_error(p, msg->seq, err, "%s", text);
	else
		finish(p, msg->seq);
}

static void on_request(struct csv_peer *p, const struct csv_msg *msg)
{
	struct csv_ho_msg *m;

	parts(p);
	if (!sound(&msg->ho)) {
		csv_peer_error(p, msg->seq, CSV_PROTO, "a handoff request is malformed");
		return;
	}
	if (!csv_machine_quorate(p->daemon->machine)) {
		csv_peer_error(p, msg->seq, CSV_NOQUORUM, "this node is not part of a quorum");
		return;
	}
	if (msg->ho.verb == CSV_HO_REQ_PREPARE) {
		on_prepare(p, msg);
		return;
	}
	if (msg->ho.verb == CSV_HO_REQ_COMMIT && msg->ho.launch > CSV_HO_ASK_EXPECT) {
		on_guest(p, msg);
		return;
	}
	m = calloc(1, sizeof(*m));
	CSV_ASSERT(m);
	m->kind = CSV_HO_MSG_REQUEST;
	m->req = (enum csv_ho_request)msg->ho.verb;
	memcpy(m->id, msg->ho.id, CSV_HO_ID);
	memcpy(m->why, msg->ho.why, sizeof(m->why));
	m->until_ns = msg->ho.until_ns;
	submit(p, msg, m);
	free(m);
}

static void on_list(struct csv_peer *p, const struct csv_msg *msg)
{
	const struct csv_ho_table *t = csv_machine_handoffs(p->daemon->machine);
	static const uint8_t all[CSV_HO_ID];
	bool every = !memcmp(msg->ho.id, all, CSV_HO_ID), any = false;

	for (unsigned i = 0; i < t->n; i++) {
		if (!every && memcmp(t->rec[i]->plan.id, msg->ho.id, CSV_HO_ID))
			continue;
		send_item(p, msg->seq, t->rec[i]);
		any = true;
	}
	if (!any && !every)
		csv_peer_error(p, msg->seq, CSV_NOENT, "no such handoff");
	else
		finish(p, msg->seq);
}

/* A new csvlockd has no records until it has the cluster's state.  Its clients would conclude that no VM migrates. */
static void await_state(struct csv_peer *p, const struct csv_msg *msg)
{
	struct pending *q = calloc(1, sizeof(*q));

	CSV_ASSERT(q);
	/* A client that asks again has given up its earlier question. */
	csv_list_each_safe(struct pending, earlier, &pendings, link) {
		if (earlier->early && earlier->peer == p->id)
			forget(earlier);
	}
	q->peer = p->id;
	q->early = malloc(sizeof(*msg));
	CSV_ASSERT(q->early);
	*q->early = *msg;
	csv_list_push_back(&pendings, &q->link);
}

bool csv_handoff_admin(struct csv_peer *p, const struct csv_msg *msg)
{
	if (msg->type != CSV_MSG_HO_FILE && msg->type != CSV_MSG_HO_REQUEST && msg->type != CSV_MSG_HO_LIST)
		return false;
	if (p->daemon->machine && msg->type != CSV_MSG_HO_FILE && csv_machine_awaits_state(p->daemon->machine)) {
		await_state(p, msg);
		return true;
	}
	if (!p->daemon->machine)
		csv_peer_error(p, msg->seq, CSV_NOCLUSTER, "corosync does not run on this node");
	else if (msg->type == CSV_MSG_HO_FILE)
		on_file(p, msg);
	else if (msg->type == CSV_MSG_HO_LIST)
		on_list(p, msg);
	else
		on_request(p, msg);
	if (msg->type == CSV_MSG_HO_REQUEST) {
		free(p->ho);
		p->ho = NULL;
	}
	return true;
}
