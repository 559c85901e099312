/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * corosync's votequorum.  Each run has one configuration: plain majority, two_node, a quorum device, auto_tie_breaker
 * or last_man_standing, some of them with wait_for_all.  In some runs an administrator overrides the expected votes,
 * or adds and removes the last node, or some csvlockds speak only version 8.
 *
 * A verdict reaches each csvlockd on its own connection: after the ring, long after it, or before it.
 */
#include "tests/sim/sim.h"

#define TICK_MS 250u
/* A verdict that has stood for so long is the view's. */
#define SETTLED (4000 * SIM_MS)

static unsigned votes(const struct sim_ring *r)
{
	return (unsigned)__builtin_popcountll(r->members);
}

static unsigned all_votes(const struct sim *s)
{
	return s->quorum.listed + (s->quorum.kind == SIM_QDEVICE);
}

static bool two_node(const struct sim *s)
{
	return s->quorum.kind == SIM_TWO_NODE && s->quorum.listed == 2;
}

static bool runs_in(const struct sim_node *nd, const struct sim_ring *r)
{
	return nd->ring == r && nd->up && !nd->frozen;
}

void sim_quorum_shape(struct sim *s)
{
	struct sim_quorum *q = &s->quorum;
	unsigned pick = (unsigned)sim_rand(s, 100);

	q->listed = s->nnodes;
	if (s->nnodes > 8)
		return;
	if (s->splits) {
		q->kind = s->nnodes == 2 ? SIM_TWO_NODE : SIM_MAJORITY;
		q->overrides = s->nnodes > 2;
		return;
	}
	if (s->nnodes == 2)
		q->kind = pick < 50   ? SIM_TWO_NODE
			  : pick < 75 ? SIM_QDEVICE
			  : pick < 85 ? SIM_TIE_BREAKER
				      : SIM_MAJORITY;
	else if (s->nnodes == 4)
		q->kind = pick < 25   ? SIM_QDEVICE
			  : pick < 50 ? SIM_TIE_BREAKER
			  : pick < 75 ? SIM_LAST_MAN
				      : SIM_MAJORITY;
	else if (pick < 15)
		q->kind = s->nnodes == 3 ? SIM_TWO_NODE : SIM_LAST_MAN;
	q->wait_for_all = sim_chance(s, q->kind == SIM_TWO_NODE ? 50 : 15);
	q->reloads = s->nnodes > 2 && (q->kind == SIM_TWO_NODE || (q->kind == SIM_MAJORITY && sim_chance(s, 10)));
	/* An override can make two rings quorate, and dlm.c has only one DLM for both. */
	q->overrides = q->kind == SIM_MAJORITY && !s->dlm.used && sim_chance(s, 15);
	q->mixed = !q->reloads && !q->overrides && sim_chance(s, 25);
	q->listed -= q->reloads;
}

bool sim_quorum_lists(const struct sim *s, unsigned n)
{
	return n < s->quorum.listed;
}

void sim_quorum_nodes(const struct sim *s, struct csv_machine_cfg *cfg)
{
	cfg->nnodes = s->quorum.listed;
	cfg->two_node = two_node(s);
	for (unsigned i = 0; i < cfg->nnodes; i++) {
		cfg->node[i].nodeid = i + 1;
		cfg->node[i].votes = 1;
		snprintf(cfg->node[i].name, sizeof(cfg->node[i].name), "n%u", i + 1);
	}
}

/* ---- verdicts ---- */

/* what: the ring's number, and in the lowest bit whether it is quorate. The connection keeps the order. */
static void verdict_event(struct sim *s, uint64_t n, uint64_t what, void *data)
{
	struct csv_event ev = { .type = CSV_EV_VERDICT, .ring = what >> 1, .quorate = what & 1 };

	s->node[n].votes.on_their_way--;
	sim_trace(s, "n%u verdict for ring %llu: %s", (unsigned)n + 1, (unsigned long long)ev.ring,
		  ev.quorate ? "quorate" : "no quorum");
	sim_step(s, (unsigned)n, &ev);
}

static void tell(struct sim *s, unsigned n, uint64_t ring, bool may_overtake)
{
	struct sim_node *nd = &s->node[n];
	uint64_t at = s->now + 10 + sim_rand(s, !s->calm && sim_chance(s, 15) ? 600 * SIM_MS : 500);
	uint64_t what = ring << 1 | nd->votes.quorate;

	if (!nd->daemon)
		return;
	if (!nd->votes.on_their_way++ && may_overtake && sim_chance(s, 20)) {
		verdict_event(s, n, what, NULL);
		return;
	}
	nd->votes.last = at > nd->votes.last ? at : nd->votes.last + 1;
	sim_at(s, nd->votes.last - s->now, (int)n, &nd->daemon_life, verdict_event, n, what, NULL);
}

static bool has_quorum(const struct sim *s, const struct sim_ring *r)
{
	const struct sim_quorum *q = &s->quorum;
	unsigned have = votes(r) + (q->kind == SIM_QDEVICE && q->device_for == r->seq);

	if (r->waits && votes(r) < q->listed)
		return false;
	if (two_node(s))
		return true;
	return have * 2 > r->expected || (q->kind == SIM_TIE_BREAKER && have * 2 == r->expected && (r->members & 1));
}

/* is_new: the nodes are not in the ring yet, and get its verdict whatever it is. */
static void decide(struct sim *s, struct sim_ring *r, bool is_new)
{
	bool quorate = has_quorum(s, r);

	r->waits = s->quorum.wait_for_all && !quorate;
	if (is_new || quorate != r->quorate)
		r->decided = s->now;
	r->quorate = quorate;
	if (quorate)
		s->quorum.was_quorate[r->seq % SIM_RINGS] = r->seq;
	for (unsigned i = 0; i < s->nnodes; i++) {
		struct sim_node *nd = &s->node[i];
		bool changed = nd->votes.quorate != quorate;

		if (is_new ? !(r->members >> i & 1) : !runs_in(nd, r))
			continue;
		nd->votes.quorate = quorate;
		nd->votes.expected = r->expected;
		if (is_new || changed)
			tell(s, i, r->seq, is_new);
	}
}

/* The device votes for one ring with at least half of the nodes, and for no other while a node of that one runs. */
static void arbitrate(struct sim *s, const struct sim_ring *r)
{
	for (unsigned i = 0; i < s->nnodes; i++) {
		const struct sim_node *nd = &s->node[i];

		if (!(r->members >> i & 1) && nd->ring && nd->ring->seq == s->quorum.device_for && !nd->frozen)
			return;
	}
	if (votes(r) * 2 >= s->quorum.listed && s->now >= s->quorum.device_back)
		s->quorum.device_for = r->seq;
}

/* Nodes without quorum take the expected votes of those that have it, and stop waiting for all. */
void sim_quorum_ring(struct sim *s, struct sim_ring *r)
{
	unsigned of_quorate = 0, of_all = 0;

	r->seq = ++s->quorum.rings;
	for (unsigned i = 0; i < s->nnodes; i++) {
		const struct sim_votes *v = &s->node[i].votes;

		if (!(r->members >> i & 1))
			continue;
		if (v->quorate && v->expected > of_quorate)
			of_quorate = v->expected;
		if (v->expected > of_all)
			of_all = v->expected;
	}
	r->waits = s->quorum.wait_for_all && !of_quorate;
	r->expected = of_quorate ? of_quorate : of_all;
	if (r->expected < votes(r))
		r->expected = votes(r);
	if (s->quorum.kind == SIM_QDEVICE && sim_chance(s, 70))
		arbitrate(s, r);
	decide(s, r, true);
}

void sim_quorum_boot(struct sim *s, unsigned n)
{
	s->node[n].votes = (struct sim_votes){ .expected = all_votes(s) };
}

void sim_quorum_daemon(struct sim *s, unsigned n)
{
	struct sim_votes *v = &s->node[n].votes;

	*v = (struct sim_votes){ .expected = v->expected, .quorate = v->quorate };
	tell(s, n, s->node[n].ring->seq, false);
}

/* ---- what changes within a ring ---- */

static void nodes_event(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	struct csv_machine_cfg cfg = { 0 };

	if (s->node[n].hung) {
		sim_at(s, TICK_MS * SIM_MS, (int)n, &s->node[n].daemon_life, nodes_event, n, 0, NULL);
		return;
	}
	sim_quorum_nodes(s, &cfg);
	sim_step(s, (unsigned)n, &(struct csv_event){ .type = CSV_EV_NODES, .cfg = &cfg });
}

/* corosync-cfgtool -R, with all listed nodes in one ring. The last node is added, or removed while it is down. */
static void reload(struct sim *s, struct sim_ring *r)
{
	struct sim_quorum *q = &s->quorum;

	q->listed = q->listed == s->nnodes ? s->nnodes - 1 : s->nnodes;
	sim_trace(s, "the node list has %u nodes", q->listed);
	r->expected = all_votes(s);
	for (unsigned i = 0; i < s->nnodes; i++) {
		if (s->node[i].daemon)
			sim_at(s, sim_rand(s, 50 * SIM_MS), (int)i, &s->node[i].daemon_life, nodes_event, i, 0, NULL);
	}
}

static bool may_reload(struct sim *s, const struct sim_ring *r)
{
	if (!s->quorum.reloads || r->stalled || s->node[s->nnodes - 1].up || votes(r) != s->nnodes - 1)
		return false;
	if (s->quorum.listed < s->nnodes)
		return s->calm || sim_chance(s, 10);
	return !s->calm && sim_chance(s, 20);
}

static void change(struct sim *s, struct sim_ring *r)
{
	const struct sim_quorum *q = &s->quorum;

	if (q->kind == SIM_QDEVICE)
		arbitrate(s, r);
	if (q->kind == SIM_LAST_MAN && r->quorate && votes(r) >= 2 && s->now > r->decided + 500 * SIM_MS)
		r->expected = votes(r);
	if (q->overrides && !r->quorate && !s->calm && sim_chance(s, s->splits ? 50 : 10)) {
		sim_trace(s, "ring %llu expects %u votes", (unsigned long long)r->seq, votes(r));
		r->expected = votes(r);
	}
	if (may_reload(s, r))
		reload(s, r);
	decide(s, r, false);
}

/* Once a verdict has stood for a while, a view of version 9 has it. */
static void check_followed(struct sim *s, const struct sim_ring *r)
{
	for (unsigned i = 0; i < s->nnodes; i++) {
		const struct sim_node *nd = &s->node[i];

		if ((r->members >> i & 1) && (!runs_in(nd, r) || nd->hung || s->now < nd->hung_until + SETTLED))
			return;
	}
	for (unsigned i = 0; i < s->nnodes && s->now > r->decided + SETTLED && s->now > s->slow_until + SETTLED; i++) {
		const struct csv_machine *m = s->node[i].m;

		if (s->node[i].ring == r && m && csv_machine_version(m) >= CSV_GROUP_VERSION_QUORUM &&
		    m->quorate != r->quorate)
			sim_fail(s, "node %u: the view's quorum is not what corosync has long been saying", i + 1);
	}
}

void sim_quorum_tick(struct sim *s, uint64_t a, uint64_t b, void *data)
{
	struct csv_list *pos;

	if (s->quorum.kind == SIM_QDEVICE && !s->calm && sim_chance(s, 5)) {
		sim_trace(s, "the quorum device is away");
		s->quorum.device_for = 0;
		s->quorum.device_back = s->now + sim_rand(s, 2000) * SIM_MS;
	}
	csv_list_for_each(pos, &s->rings) {
		struct sim_ring *r = csv_list_entry(pos, struct sim_ring, link);

		if (r->stalled || !runs_in(&s->node[__builtin_ctzll(r->members)], r))
			continue;
		change(s, r);
		check_followed(s, r);
	}
	sim_at(s, TICK_MS * SIM_MS, -1, NULL, sim_quorum_tick, 0, 0, NULL);
}

/* ---- checks ---- */

bool sim_quorum_elsewhere(const struct sim *s, unsigned n)
{
	const struct sim_ring *own = s->node[n].ring;

	for (unsigned i = 0; own && i < s->nnodes; i++) {
		const struct sim_ring *r = s->node[i].ring;

		if (r && r->quorate && votes(r) * 2 > s->quorum.listed && !(r->members & own->members))
			return true;
	}
	return false;
}

void sim_quorum_before(struct sim *s, unsigned n, const struct csv_event *ev)
{
	struct sim_votes *v = &s->node[n].votes;
	const struct csv_machine *m = s->node[n].m;

	if (ev->type == CSV_EV_RING)
		v->told_ring = ev->ring;
	if (ev->type == CSV_EV_VERDICT)
		v->told = (struct csv_verdict){ ev->ring, ev->quorate };
	if (ev->type == CSV_EV_MSG && csv_machine_version(m) >= CSV_GROUP_VERSION_QUORUM && m->quorate &&
	    s->quorum.was_quorate[v->told_ring % SIM_RINGS] != v->told_ring)
		sim_fail(s, "node %u counts as quorate in ring %llu, which never was", n + 1,
			 (unsigned long long)v->told_ring);
}

void sim_quorum_told(struct sim *s, unsigned n, const struct csv_msg *msg)
{
	const struct sim_votes *v = &s->node[n].votes;

	if (msg->type != CSV_MSG_FENCE && msg->type != CSV_MSG_REPLAY && msg->type != CSV_MSG_GRANT)
		return;
	if (s->node[n].m->cfg.version_max >= CSV_GROUP_VERSION_QUORUM &&
	    (!v->told.quorate || v->told.ring != v->told_ring))
		sim_fail(s, "node %u %s, and its corosync has not said that this ring is quorate", n + 1,
			 msg->type == CSV_MSG_GRANT ? "is granted a lock" : "recovers a slot");
}
