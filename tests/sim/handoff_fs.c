/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The csvfs of each node: the real agent, jobs on the leases, a guest that writes. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/env.h"
#include "tests/sim/handoff.h"

/* ---- csvfs ---- */

static bool holds(const struct world *w, unsigned v, unsigned n, const struct lease *l)
{
	return l->slot == n && l->incarnation == w->node[n].fs[v].incarnation;
}

static void answer(struct world *w, unsigned v, unsigned n, enum csv_ho_event_type event)
{
	static struct csv_ho_msg m;

	if (!w->node[n].fs[v].attached)
		return;
	memset(&m, 0, sizeof(m));
	m.kind = CSV_HO_MSG_ANSWER;
	memcpy(m.id, w->id, sizeof(m.id));
	m.event = event;
	memcpy(m.uuid, ho_uuid(v), sizeof(m.uuid));
	m.slot = n;
	m.incarnation = w->node[n].fs[v].incarnation;
	m.plan.nfiles = event == CSV_HO_EV_COMMITTED || event == CSV_HO_EV_RETURNED ? FILES : 0;
	for (unsigned f = 0; f < m.plan.nfiles; f++)
		m.plan.file[f].epoch = w->lease[v][f].epoch;
	ho_send_msg(w, n, &m);
}

/* Who is out, and not yet recovered, has the others wait; nobody is refused for his sake. */
static void ranges_follow(struct world *w, unsigned v, unsigned n, enum csv_ho_handles h)
{
	if (h == CSV_HO_H_LEASED && n == SRC && w->node[n].fs[v].apart) {
		w->node[n].fs[v].apart = false;
		ho_send_ranges(w, v, n, true);
	}
	if (w->node[n].isolated)
		return; /* `ranges` is what the others have been delivered, and it may be ahead of them */
	if (!csv_ho_find(&w->node[2].table, w->id))
		return; /* the record is lost: it takes up by the leases alone, and nobody is told to let the guest run
			 */
	if (h == CSV_HO_H_LEASED && n == DST && w->ranges[v][SRC] && (w->view[v].live >> SRC & 1))
		ho_violated(w, "the destination's byte-range locks are refused", n);
}

/* H6: before the first write, durable; of several volumes the first has it. */
static void mark_run(struct world *w, unsigned v, unsigned n)
{
	struct fs *x = &w->node[n].fs[v];

	if (!csv_ho_bears_mark(v)) {
		answer(w, v, n, CSV_HO_EV_WRITES);
		return;
	}
	if (w->away[v])
		return; /* lease.I is still the source's: the write waits */
	for (unsigned f = 0; f < FILES; f++) {
		if (!holds(w, v, n, &w->lease[v][f])) {
			ho_violated(w, "run mark by one who does not hold the lease", n);
			return;
		}
		w->lease[v][f].run = true;
	}
	x->run_marked = true;
	if (w->vols > 1)
		answer(w, v, n, CSV_HO_EV_MARKED);
}

static void carry_out(struct world *w, unsigned v, unsigned n, const struct csv_ho_agent_acts *acts)
{
	for (unsigned i = 0; i < acts->n; i++) {
		if (acts->a[i].todo == CSV_HO_DO_JOB)
			w->node[n].fs[v].phase = 0;
		if (acts->a[i].todo == CSV_HO_DO_ANSWER)
			answer(w, v, n, acts->a[i].event);
		if (acts->a[i].todo == CSV_HO_DO_HANDLES)
			w->node[n].fs[v].handles = acts->a[i].handles;
		if (acts->a[i].todo == CSV_HO_DO_HANDLES)
			ranges_follow(w, v, n, acts->a[i].handles);
		if (acts->a[i].todo == CSV_HO_DO_MARK && w->node[n].fs[v].agent.running != CSV_HO_RETURN)
			mark_run(w, v, n);
		if (acts->a[i].todo == CSV_HO_DO_RUN)
			w->node[n].fs[v].run_marked = true;
		if (acts->a[i].todo == CSV_HO_DO_HANDLES && n == DST)
			w->node[n].fs[v].guest |= acts->a[i].handles == CSV_HO_H_LEASED;
	}
}

/* Of an earlier handoff: a csvfs has forgotten it. What it did to the handles all the same would be done to them. */
static void take_old_order(struct world *w, unsigned v, unsigned n, const struct fs_order *o)
{
	struct csv_ho_agent_acts acts = { 0 };
	struct csv_ho_agent a;

	if (!csv_ho_agent_begins(o->state))
		return;
	csv_ho_agent_init(&a);
	csv_ho_agent_order(&a, o->verb, o->outcome, &acts);
	for (unsigned i = 0; i < acts.n; i++) {
		if (acts.a[i].todo == CSV_HO_DO_HANDLES)
			w->node[n].fs[v].handles = acts.a[i].handles;
	}
}

/* What follows the answer to a COMMIT. Then lease.I goes, for which the destination waits. */
bool ho_go_home(struct world *w, unsigned v, unsigned n)
{
	const struct fs *x = &w->node[n].fs[v];

	if (n != SRC || !w->away[v] || !x->on || x->path_lost || x->incarnation != w->life[v][SRC])
		return false;
	ho_trace(w, "n%u.%u has brought the leases home", n + 1, v);
	w->away[v] = false;
	return true;
}

/* A csvfs has one thread for all: the source's is bringing the leases home, the destination's waits for lease.I. */
static bool is_busy(struct world *w, unsigned v, unsigned n)
{
	return ho_go_home(w, v, n) || (n == DST && w->away[v] && w->node[n].fs[v].agent.done == CSV_HO_ACTIVATE);
}

void ho_take_order(struct world *w, unsigned v, unsigned n)
{
	struct fs *x = &w->node[n].fs[v];
	struct csv_ho_agent_acts acts = { 0 };
	struct fs_order o = x->order[0];

	if (is_busy(w, v, n))
		return;

	w->count.events++;
	ho_trace(w, "n%u.%u csvfs is told %s of %u", n + 1, v, csv_ho_verb_name(o.verb), o.story);
	memmove(&x->order[0], &x->order[1], --x->norders * sizeof(x->order[0]));
	if (o.story && o.story != w->id[0]) {
		take_old_order(w, v, n, &o);
		return;
	}
	if (n == SRC && x->incarnation == w->life[v][SRC] && x->agent.handles == CSV_HO_H_PLAIN)
		x->agent.handles = CSV_HO_H_LEASED; /* the source's handles are what the VM has opened */
	csv_ho_agent_order(&x->agent, o.verb, o.outcome, &acts);
	carry_out(w, v, n, &acts);
}

/* One transaction: all leases or none. */
static void give(struct world *w, unsigned v, unsigned to, uint32_t life, bool ours)
{
	ho_trace(w, "leases of volume %u: slot %u.%u", v, to, life);
	for (unsigned f = 0; f < FILES; f++) {
		w->lease[v][f] =
		    (struct lease){ .slot = to, .incarnation = life, .epoch = w->lease[v][f].epoch + 1, .ours = ours };
	}
}

bool ho_all_held(const struct world *w, unsigned v, unsigned n)
{
	for (unsigned f = 0; f < FILES; f++) {
		if (!holds(w, v, n, &w->lease[v][f]))
			return false;
	}
	return true;
}

static bool may_return(const struct world *w, unsigned v)
{
	for (unsigned f = 0; f < FILES; f++) {
		if (!w->lease[v][f].ours || w->lease[v][f].slot != DST || !csv_ho_may_return(w->lease[v][f].run))
			return false;
	}
	return true;
}

/* What names the dead source is taken too. */
static enum csv_ho_job_end seize(struct world *w, unsigned v)
{
	const struct fs *src = &w->node[SRC].fs[v];
	bool ended = w->rec[v][SRC] == REC_SENT || w->rec[v][SRC] == REC_NONE;

	if (!ended || (src->on && src->incarnation == w->life[v][SRC]))
		ho_violated(w, "leases of a source that may live are seized", DST);
	if (!ho_all_ours(w, v))
		give(w, v, DST, w->life[v][DST], true);
	return CSV_HO_JOB_OK;
}

/* Whether the job comes to its transaction. */
static enum csv_ho_job_end before_writing(struct world *w, unsigned v, unsigned n, enum csv_ho_verb verb)
{
	if (verb == CSV_HO_COMMIT && (ho_rarely(w, 12) || !ho_all_held(w, v, n)))
		return CSV_HO_JOB_NO;
	if (verb == CSV_HO_RETURN && w->lease[v][0].slot == SRC && !w->lease[v][0].ours)
		return CSV_HO_JOB_OK; /* it never came */
	if (verb == CSV_HO_RETURN && (!may_return(w, v) || !ho_all_held(w, v, n)))
		return CSV_HO_JOB_NO;
	if (verb == CSV_HO_RECLAIM && ho_all_held(w, v, n))
		return CSV_HO_JOB_OK; /* it was given back by one who could not tell any more */
	if (verb == CSV_HO_RECLAIM && !may_return(w, v))
		return CSV_HO_JOB_NO;
	return CSV_HO_JOB_UNKNOWN;
}

static enum csv_ho_job_end run_job(struct world *w, unsigned v, unsigned n, enum csv_ho_verb verb)
{
	bool writes = verb == CSV_HO_COMMIT || verb == CSV_HO_RETURN || verb == CSV_HO_RECLAIM;
	bool lost = w->faults && ho_rarely(w, 10); /* the answer to the commit write does not come */
	enum csv_ho_job_end end;

	if (verb == CSV_HO_ARM || verb == CSV_HO_ACTIVATE || verb == CSV_HO_HOLD)
		return ho_rarely(w, 12) ? CSV_HO_JOB_NO : CSV_HO_JOB_OK;
	if (verb == CSV_HO_RESOLVE && w->away[v])
		ho_violated(w, "leases are read that are not home", n);
	if (verb == CSV_HO_RESOLVE || verb == CSV_HO_RECLAIM) {
		if (w->faults && ho_rarely(w, 3))
			return CSV_HO_JOB_UNKNOWN; /* a lease cannot be read at the moment */
	}
	if (verb == CSV_HO_SEIZE)
		return seize(w, v);
	if (!writes)
		return CSV_HO_JOB_OK;
	end = before_writing(w, v, n, verb);
	if (end != CSV_HO_JOB_UNKNOWN)
		return end;
	if (!lost || ho_any(w, 2))
		give(w, v, verb == CSV_HO_COMMIT ? DST : SRC, verb == CSV_HO_COMMIT ? w->life[v][DST] : w->life[v][SRC],
		     verb == CSV_HO_COMMIT);
	w->away[v] |= verb == CSV_HO_COMMIT && ho_all_ours(w, v);
	if (!lost)
		return CSV_HO_JOB_OK;
	w->faults--;
	w->count.faults++;
	ho_trace(w, "n%u.%u is not told what became of its %s", n + 1, v, csv_ho_verb_name(verb));
	w->node[n].fs[v].path_lost = true;
	return CSV_HO_JOB_UNKNOWN;
}

static enum csv_ho_event_type found(const struct world *w, unsigned v)
{
	if (ho_all_ours(w, v))
		return CSV_HO_EV_IS_DST;
	return w->lease[v][0].slot == SRC ? CSV_HO_EV_IS_SRC : CSV_HO_EV_IS_OTHER;
}

/* The running job waits for the drain, or for lease.I. */
static bool is_held_up(const struct world *w, unsigned v, unsigned n)
{
	const struct fs *x = &w->node[n].fs[v];
	enum csv_ho_verb verb = x->agent.running;
	bool drains = verb == CSV_HO_EXPECT || verb == CSV_HO_HOLD || verb == CSV_HO_COMMIT || verb == CSV_HO_RETURN;

	return (drains && x->inflight) || (verb == CSV_HO_RETURN && w->away[v]);
}

static void set_apart(struct world *w, unsigned v, unsigned n)
{
	w->node[n].fs[v].apart = true;
	ho_send_ranges(w, v, n, false);
}

void ho_job_step(struct world *w, unsigned v, unsigned n)
{
	struct fs *x = &w->node[n].fs[v];
	enum csv_ho_verb verb = x->agent.running;
	struct csv_ho_agent_acts acts = { 0 };
	enum csv_ho_job_end end;

	if (is_held_up(w, v, n) || x->phase++ < 1)
		return;
	end = run_job(w, v, n, verb);
	w->count.events++;
	ho_trace(w, "n%u.%u csvfs did %s: %s", n + 1, v, csv_ho_verb_name(verb),
		 end == CSV_HO_JOB_OK	? "ok"
		 : end == CSV_HO_JOB_NO ? "no"
					: "unknown");
	if (verb == CSV_HO_COMMIT && end == CSV_HO_JOB_OK) /* before the answer */
		set_apart(w, v, n);
	csv_ho_agent_job(&x->agent, end, found(w, v), &acts);
	carry_out(w, v, n, &acts);
}

/* H12.  The job's transaction may have reached the journal.  Queued orders are lost, and csvlockd repeats its own. */
bool ho_restart(struct world *w, unsigned v, unsigned n)
{
	struct fs *x = &w->node[n].fs[v];
	enum csv_ho_verb verb = x->agent.running;
	struct csv_ho_agent_acts acts = { 0 };
	enum csv_ho_job_end end = CSV_HO_JOB_NO;

	if (!x->on || x->path_lost)
		return false;
	if (verb && !is_held_up(w, v, n) && ho_any(w, 2))
		end = run_job(w, v, n, verb);
	ho_trace(w, "n%u.%u csvfs crashes in %s, and is restarted", n + 1, v, csv_ho_verb_name(verb));
	if (verb == CSV_HO_COMMIT && end == CSV_HO_JOB_OK)
		set_apart(w, v, n);
	x->norders = 0;
	csv_ho_agent_crashed(&x->agent, end, &acts);
	carry_out(w, v, n, &acts);
	if (x->attached)
		csv_ho_greet(&w->node[n].table, ho_uuid(v), n, x->incarnation);
	return true;
}

/* A csvfs whose volume is out does not try again. */
bool ho_try_again(struct world *w, unsigned v, unsigned n)
{
	struct fs *x = &w->node[n].fs[v];
	struct csv_ho_agent_acts acts = { 0 };

	if (!x->on || (!x->agent.again && !x->agent.early) || x->path_lost)
		return false;
	w->count.events++;
	csv_ho_agent_again(&x->agent, &acts);
	carry_out(w, v, n, &acts);
	return acts.n;
}

/* ---- without a record: fs/handoff/handoff_lost.c ---- */

/* What a node's csvfs reads of the leases, when it has done all that it was told; NONE: it has not. */
static enum csv_ho_outcome look(const struct world *w, unsigned v, unsigned n)
{
	const struct fs *x = &w->node[n].fs[v];

	if (!x->attached || x->norders || x->agent.running || x->path_lost || (n == SRC && w->away[v]))
		return CSV_HO_NONE;
	return ho_all_ours(w, v) && !w->away[v] ? CSV_HO_MOVED : CSV_HO_KEPT;
}

bool ho_follow(struct world *w, unsigned v, unsigned n)
{
	struct fs *x = &w->node[n].fs[v];
	enum csv_ho_outcome here = look(w, v, n), outcome = look(w, 0, n);
	enum csv_ho_outcome known = csv_ho_agent_knows(&x->agent, v, x->run_marked);
	struct csv_ho_agent_acts acts = { 0 };
	const struct lease *deciding = &w->lease[0][0];
	bool untouched = w->away[0] || !w->node[SRC].fs[0].agent.committed;
	bool tentative = !known && (n == SRC ? deciding->ours && !deciding->run : untouched);

	if (!x->lost || !here)
		return false;
	if (n == SRC && x->agent.committed && !ho_all_held(w, v, n))
		here = CSV_HO_MOVED; /* also if a third has them by now */
	if (known || !v)
		outcome = here = known ? known : here;
	else
		outcome = csv_ho_deciding_says(outcome, w->away[0], here);
	if (!outcome)
		return false;
	x->lost = !csv_ho_agent_follow(&x->agent, outcome, here, tentative, &acts);
	ho_trace(w, "n%u.%u finds %s, here %s", n + 1, v, csv_ho_outcome_name(outcome), csv_ho_outcome_name(here));
	x->run_marked |= !x->lost; /* the gate is opened: nothing can be taken back any more */
	carry_out(w, v, n, &acts);
	return !x->lost || acts.n;
}

void ho_give_up(struct world *w, unsigned v, unsigned n)
{
	struct csv_ho_agent_acts acts = { 0 };

	w->node[n].fs[v].lost = false;
	csv_ho_agent_give_up(&w->node[n].fs[v].agent, &acts);
	carry_out(w, v, n, &acts);
}

/* ---- the guest ---- */

/* An epoch is one writer's. */
static void note_writer(struct world *w, unsigned v, unsigned n, const struct lease *l)
{
	struct writer *first = &w->writer[v][l - w->lease[v]][l->epoch < EPOCHS ? l->epoch : 0];
	struct writer now = { n, w->node[n].fs[v].incarnation };

	if (!first->incarnation)
		*first = now;
	if (first->slot != now.slot || first->incarnation != now.incarnation)
		ho_violated(w, "two have written under one epoch", n);
}

void ho_guest_step(struct world *w, unsigned v, unsigned n)
{
	struct fs *x = &w->node[n].fs[v];
	struct lease *l = &w->lease[v][ho_pick(w, FILES)];

	w->count.events++;
	if (x->inflight) { /* a write reaches the disk; the fence would have refused it */
		x->inflight--;
		if (w->fenced[v][n] == x->incarnation)
			return;
		if (!holds(w, v, n, l))
			ho_violated(w, "write by one who does not hold the lease", n);
		if (n == SRC && w->dst_wrote)
			ho_violated(w, "the source writes over what the destination has written", n);
		note_writer(w, v, n, l);
		w->dst_wrote |= n == DST;
		x->wrote = true;
		if (n == DST && !x->told_first)
			answer(w, v, n, CSV_HO_EV_FIRST_IO);
		x->told_first = n == DST;
		return;
	}
	if (x->handles != CSV_HO_H_LEASED || (x->agent.running == CSV_HO_RETURN))
		return;
	if (n == DST && !x->run_marked) {
		mark_run(w, v, n);
		return;
	}
	x->inflight = 1;
}

/* A third node starts the VM, or what is left of it on one volume: may it? */
void ho_third_starts(struct world *w)
{
	unsigned v = w->vols > 1 ? ho_any(w, w->vols) : 0;
	struct fs *x = &w->node[2].fs[v], *src = &w->node[SRC].fs[v];
	struct lease *l = &w->lease[v][0];
	bool stale = !(w->view[v].live >> l->slot & 1) && w->fenced[v][l->slot] == l->incarnation &&
		     w->rec[v][l->slot] == REC_SENT;
	bool offered = src->agent.undecided && holds(w, v, SRC, l) && src->agent.handles != CSV_HO_H_PARKED;

	if (w->third_took || !x->on || x->norders || (!stale && !offered))
		return;
	if (!csv_ho_agent_may_take(&x->agent) || (offered && !stale && !x->agent.undecided))
		return;
	for (unsigned i = 0; i < w->node[2].table.n; i++) {
		if (csv_handoff_undecided(w->node[2].table.rec[i]))
			ho_violated(w, "a third node took an undecided lease", 2);
	}
	w->third_took = true;
	give(w, v, 2, x->incarnation, false);
}
