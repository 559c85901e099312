/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Quorum is corosync's decision.  Its verdict comes on another connection than the group's messages, so each member
 * gets it at a different place in the message order, and the verdict of two members may differ.  L1 needs one value
 * that all members apply at the same place:
 *
 * 1. CPG reports each new ring in order with the messages (RING).  A verdict names its ring.
 * 2. A member answers START only when it has the verdict for the current ring.  It sends that in QUORUM, then HELLO.
 * 3. The last HELLO forms the view.  The view is quorate if every member's report says so for the current ring.  If a
 *    report names another ring, the forming begins again.
 * 4. A view keeps its quorum value for its whole life.  A new ring ends the view.  So does a report that changes the
 *    result of 3; a member sends one whenever its verdict changes.
 * 5. Until its report is delivered, a member that has lost quorum passes no grant and no recovery order to its csvfs
 *    (csv_quorum_confirmed()).
 *
 * A csvlockd that speaks only version 8 ignores QUORUM and counts the members' votes itself.  In a view of version 8
 * every member has to count in that way, or the states would differ.  Steps 2 and 5 still apply there.
 */
#include <string.h>

#include "lib/base/bug.h"
#include "lockd/core/core.h"

/* False only in tests, for a machine that stands in for a csvlockd of version 8. */
static bool reports(const struct csv_machine *m)
{
	return m->cfg.version_max >= CSV_GROUP_VERSION_QUORUM;
}

static bool has_view(const struct csv_machine *m)
{
	return m->phase == CSV_PHASE_LOADING || m->phase == CSV_PHASE_FORMED;
}

/* Valid once the version is agreed. */
static bool view_follows(const struct csv_machine *m)
{
	return m->version >= CSV_GROUP_VERSION_QUORUM;
}

static uint64_t everybody(const struct csv_machine *m)
{
	return m->nconf < 64 ? (1ull << m->nconf) - 1 : UINT64_MAX;
}

/* ---- counting votes ---- */

static uint32_t votes_of(const struct csv_machine_node *list, unsigned n, uint32_t nodeid)
{
	for (unsigned i = 0; i < n; i++) {
		if (list[i].nodeid == nodeid)
			return list[i].votes;
	}
	return 0;
}

uint32_t csv_quorum_fixed_votes(const struct csv_machine *m, uint32_t nodeid)
{
	return votes_of(m->quorum.fixed, m->quorum.nfixed, nodeid);
}

static struct csv_quorum_count count_by(const struct csv_machine *m, const struct csv_machine_node *list, unsigned n,
					bool two_node)
{
	struct csv_quorum_count count = { 0 };
	uint64_t all = 0;

	for (unsigned i = 0; i < n; i++)
		all += list[i].votes;
	count.need = two_node ? 1 : all / 2 + 1;
	for (unsigned i = 0; i < m->nconf; i++)
		count.votes[i] = votes_of(list, n, m->conf[i]);
	return count;
}

static struct csv_quorum_count fixed_count(const struct csv_machine *m)
{
	return count_by(m, m->quorum.fixed, m->quorum.nfixed, m->quorum.fixed_two_node);
}

static bool is_enough(const struct csv_machine *m, struct csv_quorum_count count, uint64_t members)
{
	uint64_t have = 0;

	for (unsigned i = 0; i < m->nconf; i++)
		have += members >> i & 1 ? count.votes[i] : 0;
	return have >= count.need;
}

static bool conf_is_majority(const struct csv_machine *m)
{
	return is_enough(m, count_by(m, m->cfg.node, m->cfg.nnodes, false), everybody(m));
}

/* Not called while a member of version 8 is there. One that comes later has just read the same list. */
static void fix_list(struct csv_machine *m)
{
	m->quorum.nfixed = m->cfg.nnodes;
	memcpy(m->quorum.fixed, m->cfg.node, sizeof(m->quorum.fixed));
	m->quorum.fixed_two_node = m->cfg.two_node && m->cfg.nnodes == 2;
}

void csv_quorum_init(struct csv_machine *m)
{
	fix_list(m);
}

void csv_quorum_nodes(struct csv_machine *m, const struct csv_machine_cfg *cfg)
{
	if (!cfg->nnodes || cfg->nnodes > CSV_NODES_MAX)
		return;
	csv_nodes_set(m, cfg);
	if (m->quorum.followed || !m->has_state)
		fix_list(m);
	m->view_dirty = true;
	m->quorum.sent = (struct csv_verdict){ 0 }; /* our report has the old list */
	csv_view_answer(m);
}

/* ---- reports ---- */

static bool is_current(const struct csv_machine *m, struct csv_verdict v)
{
	return v.ring && (v.ring == m->quorum.ring || CSV_BUG(L1_STALE_VERDICT));
}

/* Bit i: conf[i] has reported quorum for the current ring. */
static uint64_t quorate_members(const struct csv_machine *m)
{
	uint64_t members = 0;

	for (unsigned i = 0; i < m->nconf; i++) {
		struct csv_verdict v = m->quorum.report[i].verdict;

		members |= (uint64_t)(v.quorate && is_current(m, v)) << i;
	}
	return members;
}

static bool all_quorate(const struct csv_machine *m)
{
	return quorate_members(m) == everybody(m);
}

static bool is_reporter(const struct csv_quorum *q, uint32_t nodeid)
{
	for (unsigned i = 0; i < q->nreporters; i++) {
		if (q->reporter[i] == nodeid)
			return true;
	}
	return false;
}

/* What evictions are decided by: csv_quorum_evicts(). */
static void put_members(const struct csv_machine *m, struct csv_wbuf *w)
{
	struct csv_quorum_count count = fixed_count(m);

	csv_put64(w, count.need);
	csv_put8(w, (uint8_t)m->nconf);
	for (unsigned i = 0; i < m->nconf; i++) {
		csv_put32(w, m->conf[i]);
		csv_put32(w, count.votes[i]);
		csv_put8(w, is_reporter(&m->quorum, m->conf[i]));
	}
}

/* Returns the members that the sender knows to report; bit i: conf[i]. */
static uint64_t get_members(const struct csv_machine *m, struct csv_rbuf *r, struct csv_quorum_count *count)
{
	uint64_t reporters = 0;

	*count = (struct csv_quorum_count){ .need = csv_get64(r) };
	for (unsigned n = csv_get8(r); n; n--) {
		int at = csv_view_index(m, csv_get32(r));
		uint32_t votes = csv_get32(r);
		bool reporter = csv_get8(r);

		if (at < 0)
			continue;
		count->votes[at] = votes;
		reporters |= (uint64_t)reporter << at;
	}
	return reporters;
}

/* The header names no view, so version 8 drops the message as an operation of another view. The body names the START.
 */
bool csv_quorum_report(struct csv_machine *m)
{
	struct csv_quorum *q = &m->quorum;
	struct csv_wbuf w;

	if (!reports(m))
		return true;
	if (!is_current(m, q->own))
		return false;
	if (q->sent.ring == q->own.ring && q->sent.quorate == q->own.quorate)
		return true;
	q->sent = q->own;
	csv_msg_begin(&w, CSV_G_QUORUM, 0, 0);
	csv_put64(&w, m->start);
	csv_put64(&w, q->own.ring);
	csv_put8(&w, q->own.quorate);
	csv_put8(&w, q->minority);
	put_members(m, &w);
	csv_act_send(m, w.data, w.len);
	csv_wbuf_free(&w);
	return true;
}

void csv_quorum_deliver(struct csv_machine *m, uint32_t sender, struct csv_rbuf *r)
{
	int at = csv_view_index(m, sender);
	struct csv_quorum_report report;
	struct csv_group_hdr h;
	bool sound = csv_msg_header(r, &h);
	uint64_t start = csv_get64(r), reporters;

	if (!reports(m))
		return;
	report.verdict.ring = csv_get64(r);
	report.verdict.quorate = csv_get8(r);
	report.minority = csv_get8(r);
	reporters = get_members(m, r, &report.count);
	if (!sound || !csv_get_end(r)) {
		csv_act_log(m, CSV_LOG_ERROR, "malformed QUORUM from node %u is ignored", sender);
		return;
	}
	if (at < 0 || !m->start || start != m->start)
		return;
	if (!is_reporter(&m->quorum, sender))
		m->quorum.reporter[m->quorum.nreporters++] = sender;
	m->quorum.report[at] = report;
	m->quorum.reporting |= reporters | 1ull << at;
	if (has_view(m) && view_follows(m) && all_quorate(m) != m->quorate)
		csv_view_begin(m);
}

/* ---- what corosync says ---- */

void csv_quorum_ring(struct csv_machine *m, uint64_t ring)
{
	m->quorum.ring = ring;
	m->view_dirty = true;
	if (has_view(m) && view_follows(m) && !CSV_BUG(L1_STALE_VERDICT))
		csv_view_begin(m);
	else
		csv_view_answer(m);
}

void csv_quorum_verdict(struct csv_machine *m, struct csv_verdict verdict)
{
	m->quorum.own = verdict;
	m->quorum.lapsed |= !verdict.quorate;
	m->view_dirty = true;
	csv_view_answer(m);
	csv_dlm_evicted(m);
}

/* ---- forming a view ---- */

/* A node that left may come back with another csvlockd. */
void csv_quorum_conf(struct csv_machine *m)
{
	struct csv_quorum *q = &m->quorum;
	unsigned n = 0;

	for (unsigned i = 0; i < q->nreporters; i++) {
		if (csv_view_index(m, q->reporter[i]) >= 0)
			q->reporter[n++] = q->reporter[i];
	}
	q->nreporters = n;
}

/*
 * A node that was stopped sees no ring of the time in which the others went on without it.  So verdicts alone do not
 * prove that nobody else had quorum meanwhile: a configuration without a majority counts as a break too.
 */
void csv_quorum_begin(struct csv_machine *m)
{
	struct csv_quorum *q = &m->quorum;

	memset(q->report, 0, sizeof(q->report));
	q->reporting = 0;
	q->sent = (struct csv_verdict){ 0 };
	q->lapsed |= !conf_is_majority(m);
	m->quorate = is_enough(m, fixed_count(m), everybody(m));
	if (!q->followed && !m->quorate)
		m->state.cont = false;
}

bool csv_quorum_continuous(const struct csv_machine *m)
{
	return m->state.cont && !(m->quorum.followed && m->quorum.lapsed);
}

bool csv_quorum_decide(struct csv_machine *m)
{
	if (!view_follows(m)) {
		m->quorate = is_enough(m, fixed_count(m), everybody(m));
		return true;
	}
	for (unsigned i = 0; i < m->nconf; i++) {
		struct csv_verdict v = m->quorum.report[i].verdict;

		if (v.ring && !is_current(m, v))
			return false;
	}
	m->quorate = all_quorate(m);
	return true;
}

bool csv_quorum_maybe_split(const struct csv_machine *m)
{
	const struct csv_quorum *q = &m->quorum;

	if (!q->followed && q->fixed_two_node)
		return true;
	if (!q->followed && !view_follows(m))
		return false; /* members of version 8 share this state, and they see no reports */
	for (unsigned i = 0; i < m->nconf; i++) {
		if (q->report[i].minority)
			return true;
	}
	return false;
}

void csv_quorum_formed(struct csv_machine *m)
{
	struct csv_quorum *q = &m->quorum;

	q->followed = view_follows(m);
	q->lapsed = !q->own.quorate;
	if (m->quorate)
		q->minority = !conf_is_majority(m);
	if (q->followed)
		fix_list(m);
}

/* ---- questions ---- */

bool csv_quorum_confirmed(const struct csv_machine *m)
{
	return !reports(m) || (m->quorum.own.quorate && is_current(m, m->quorum.own)) ||
	       CSV_BUG(L1_OWN_VERDICT_IGNORED);
}

static bool is_enough_by_reports(const struct csv_machine *m, uint64_t members)
{
	if (!m->quorum.reporting)
		return is_enough(m, fixed_count(m), members);
	for (unsigned i = 0; i < m->nconf; i++) {
		const struct csv_quorum_report *report = &m->quorum.report[i];

		if (report->verdict.ring && !is_enough(m, report->count, members))
			return false;
	}
	return true;
}

/*
 * Evictions also happen before the version is agreed, because a member that hangs sends no HELLO.  It must come to the
 * same result as the others when it wakes, so the rule of version 8 applies unless every member is known to report.
 * Its figures come from the reports, because the members read a changed node list at different times.
 */
bool csv_quorum_evicts(const struct csv_machine *m, uint64_t voters)
{
	if (m->quorum.reporting != everybody(m))
		return is_enough_by_reports(m, voters);
	return (unsigned)__builtin_popcountll(voters & quorate_members(m)) * 2 >= m->nconf;
}

/* For status and mounts. Between a new ring and its verdict the votes give an estimate, and nothing is granted. */
bool csv_machine_quorate(const struct csv_machine *m)
{
	const struct csv_quorum *q = &m->quorum;

	if (m->phase == CSV_PHASE_NONE || (reports(m) && !q->own.quorate))
		return false;
	return m->quorate || (reports(m) && !has_view(m) && q->own.ring >= q->ring);
}
