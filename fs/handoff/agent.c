/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <string.h>

#include "lib/base/bug.h"
#include "lib/base/log.h"
#include "fs/handoff/agent.h"

void csv_ho_agent_init(struct csv_ho_agent *a)
{
	memset(a, 0, sizeof(*a));
	a->answer = CSV_HO_EV_COUNT;
}

bool csv_ho_agent_begins(enum csv_ho_state state)
{
	return state != CSV_HO_DONE || CSV_BUG(H5_OLD_REVOKE);
}

static struct csv_ho_agent_act *act(struct csv_ho_agent_acts *out, enum csv_ho_todo todo)
{
	CSV_ASSERT(out->n < sizeof(out->a) / sizeof(out->a[0]));
	out->a[out->n] = (struct csv_ho_agent_act){ .todo = todo };
	return &out->a[out->n++];
}

static void handles(struct csv_ho_agent *a, enum csv_ho_handles h, struct csv_ho_agent_acts *out)
{
	if (a->handles == h)
		return;
	a->handles = h;
	act(out, CSV_HO_DO_HANDLES)->handles = h;
}

static void answer(struct csv_ho_agent *a, enum csv_ho_event_type event, struct csv_ho_agent_acts *out)
{
	a->answer = event;
	act(out, CSV_HO_DO_ANSWER)->event = event;
}

static void start(struct csv_ho_agent *a, enum csv_ho_verb verb, struct csv_ho_agent_acts *out)
{
	a->running = verb;
	a->early = verb == CSV_HO_EXPECT;
	a->again = CSV_HO_NOTHING;
	act(out, CSV_HO_DO_JOB)->verb = verb;
}

/* One job at a time, each once; RESOLVE is the exception: it is only a read, and may be asked at different times. */
static void job(struct csv_ho_agent *a, enum csv_ho_verb verb, struct csv_ho_agent_acts *out)
{
	if (a->running) {
		a->next = verb == a->running ? CSV_HO_NOTHING : verb;
		return;
	}
	if (a->done == verb && verb != CSV_HO_RESOLVE) {
		if (a->answer != CSV_HO_EV_COUNT)
			answer(a, a->answer, out);
		return;
	}
	if (verb == CSV_HO_COMMIT || verb == CSV_HO_HOLD || verb == CSV_HO_RETURN)
		handles(a, CSV_HO_H_PARKED, out);
	start(a, verb, out);
}

void csv_ho_agent_order(struct csv_ho_agent *a, enum csv_ho_verb verb, enum csv_ho_outcome outcome,
			struct csv_ho_agent_acts *out)
{
	if (verb == CSV_HO_RESUME || verb == CSV_HO_REVOKE)
		a->again = CSV_HO_NOTHING; /* it was found out */
	switch (verb) {
	case CSV_HO_WATCH:
		a->undecided = true;
		return;
	case CSV_HO_ARM:
	case CSV_HO_ACTIVATE:
	case CSV_HO_SEIZE:
	case CSV_HO_RETURN:
		a->dst = true;
		job(a, verb, out);
		return;
	case CSV_HO_HOLD:
	case CSV_HO_COMMIT:
	case CSV_HO_RECLAIM:
		a->src = true;
		job(a, verb, out);
		return;
	case CSV_HO_RESOLVE:
		job(a, verb, out);
		return;
	case CSV_HO_EXPECT:
		if (a->dst || a->running || a->done)
			return;
		a->src = true;
		handles(a, CSV_HO_H_PARKED, out);
		start(a, verb, out);
		return;
	case CSV_HO_MARK:
	case CSV_HO_RUN:
		if (a->dst && a->handles == CSV_HO_H_LEASED)
			act(out, verb == CSV_HO_MARK ? CSV_HO_DO_MARK : CSV_HO_DO_RUN);
		return;
	case CSV_HO_RESUME:
		a->committed = a->held = a->early = false;
		if (a->src && a->handles != CSV_HO_H_PLAIN)
			handles(a, CSV_HO_H_LEASED, out);
		if (outcome != CSV_HO_KEPT)
			act(out, CSV_HO_DO_ANSWER)->event = CSV_HO_EV_RESUMED;
		return;
	case CSV_HO_REVOKE:
		a->src = true;
		handles(a, CSV_HO_H_REVOKED, out);
		return;
	case CSV_HO_DECIDED:
		a->undecided = false;
		if (a->dst && outcome == CSV_HO_KEPT)
			handles(a, CSV_HO_H_PLAIN, out);
		return;
	case CSV_HO_NOTHING:
	case CSV_HO_SYNC:
	case CSV_HO_ANEW:
	case CSV_HO_VERB_COUNT:
		return;
	}
}

static void job_ok(struct csv_ho_agent *a, enum csv_ho_verb verb, enum csv_ho_event_type found,
		   struct csv_ho_agent_acts *out)
{
	if (verb == CSV_HO_ARM) {
		handles(a, CSV_HO_H_ARMED, out);
		answer(a, CSV_HO_EV_ARMED, out);
	} else if (verb == CSV_HO_COMMIT) {
		a->committed = true;
		answer(a, CSV_HO_EV_COMMITTED, out);
	} else if (verb == CSV_HO_HOLD) {
		a->held = true;
		answer(a, CSV_HO_EV_HELD, out);
	} else if (verb == CSV_HO_ACTIVATE || verb == CSV_HO_SEIZE) {
		handles(a, CSV_HO_H_LEASED, out);
		answer(a, CSV_HO_EV_ACTIVATED, out);
	} else if (verb == CSV_HO_RESOLVE) {
		answer(a, found, out);
	} else {
		if (verb == CSV_HO_RETURN) /* until DECIDED: not ours to write */
			handles(a, CSV_HO_H_REVOKED, out);
		answer(a, CSV_HO_EV_RETURNED, out);
	}
}

static void job_no(struct csv_ho_agent *a, enum csv_ho_verb verb, struct csv_ho_agent_acts *out)
{
	if (verb == CSV_HO_ARM) {
		answer(a, CSV_HO_EV_REFUSED, out);
	} else if (verb == CSV_HO_COMMIT && a->held) { /* the deciding volume's disks have moved */
		a->again = verb;
		a->done = CSV_HO_NOTHING;
	} else if (verb == CSV_HO_COMMIT || verb == CSV_HO_HOLD) { /* stays parked until all know: RESUME */
		answer(a, verb == CSV_HO_HOLD ? CSV_HO_EV_UNREADY : CSV_HO_EV_FAILED, out);
	} else if (verb == CSV_HO_ACTIVATE || verb == CSV_HO_SEIZE) {
		answer(a, CSV_HO_EV_UNABLE, out);
	} else if (verb != CSV_HO_RESOLVE) {
		if (verb == CSV_HO_RETURN)
			handles(a, CSV_HO_H_LEASED, out);
		answer(a, CSV_HO_EV_RAN, out);
	}
}

void csv_ho_agent_job(struct csv_ho_agent *a, enum csv_ho_job_end end, enum csv_ho_event_type found,
		      struct csv_ho_agent_acts *out)
{
	enum csv_ho_verb verb = a->running;

	CSV_ASSERT(verb != CSV_HO_NOTHING);
	a->running = CSV_HO_NOTHING;
	a->done = verb;
	a->answer = CSV_HO_EV_COUNT;
	if (end == CSV_HO_JOB_UNKNOWN && CSV_BUG(H4_UNPARK_ON_UNKNOWN) && verb == CSV_HO_COMMIT)
		end = CSV_HO_JOB_NO;
	if (verb == CSV_HO_EXPECT) {
		a->done = CSV_HO_NOTHING; /* nobody has asked for an answer */
	} else if (end == CSV_HO_JOB_OK) {
		job_ok(a, verb, found, out);
	} else if (end == CSV_HO_JOB_NO) {
		job_no(a, verb, out);
	} else if (verb == CSV_HO_RESOLVE || verb == CSV_HO_RECLAIM) {
		a->again = verb;
		a->done = CSV_HO_NOTHING;
	}
	verb = a->next;
	a->next = CSV_HO_NOTHING;
	if (verb)
		job(a, verb, out);
}

void csv_ho_agent_again(struct csv_ho_agent *a, struct csv_ho_agent_acts *out)
{
	if (a->early && !a->running) {
		a->early = false;
		handles(a, CSV_HO_H_LEASED, out);
	} else if (a->again && !a->running) {
		start(a, a->again, out);
	}
}

/* A commit that has not happened waits to be ordered again, because its handoff may have been forgotten meanwhile. */
void csv_ho_agent_crashed(struct csv_ho_agent *a, enum csv_ho_job_end commit, struct csv_ho_agent_acts *out)
{
	a->next = CSV_HO_NOTHING;
	if (a->running == CSV_HO_COMMIT && (commit == CSV_HO_JOB_NO || CSV_BUG(H12_COMMIT_FORGOTTEN)))
		a->running = CSV_HO_NOTHING;
	else if (a->running == CSV_HO_COMMIT)
		csv_ho_agent_job(a, commit, CSV_HO_EV_COUNT, out);
	else if (a->running)
		start(a, a->running, out);
}

/* ---- without a record ---- */

static bool has_given(const struct csv_ho_agent *a)
{
	return a->committed || a->handles == CSV_HO_H_REVOKED;
}

enum csv_ho_outcome csv_ho_agent_knows(const struct csv_ho_agent *a, unsigned vol, bool runs)
{
	if (a->src) /* the deciding volume commits only when all others have answered HELD */
		return has_given(a) || a->held ? CSV_HO_NONE : CSV_HO_KEPT;
	if (a->handles == CSV_HO_H_PLAIN && !a->watching) /* not armed, or no party to it */
		return CSV_HO_KEPT;
	return a->handles == CSV_HO_H_LEASED && (!vol || runs) ? CSV_HO_MOVED : CSV_HO_NONE;
}

enum csv_ho_outcome csv_ho_deciding_says(enum csv_ho_outcome read, bool untouched, enum csv_ho_outcome here)
{
	return read == CSV_HO_KEPT && untouched && here == CSV_HO_MOVED ? CSV_HO_MOVED : read;
}

bool csv_ho_agent_follow(struct csv_ho_agent *a, enum csv_ho_outcome outcome, enum csv_ho_outcome here, bool tentative,
			 struct csv_ho_agent_acts *out)
{
	bool moved = outcome == CSV_HO_MOVED;
	bool expects = a->dst && (a->handles == CSV_HO_H_ARMED || a->watching);

	CSV_ASSERT(outcome && here && !a->running);
	a->again = CSV_HO_NOTHING;
	if (a->done == CSV_HO_COMMIT && a->answer == CSV_HO_EV_COUNT)
		return false;  /* H4: only the recovery of our slot tells */
	if (here != outcome) { /* who has the leases gives them, the other side waits */
		enum csv_ho_verb give = moved ? CSV_HO_COMMIT : CSV_HO_RETURN;

		if ((moved ? a->src : a->dst) && a->done != give)
			job(a, give, out);
		return false;
	}
	if (a->src)
		csv_ho_agent_order(a, moved ? CSV_HO_REVOKE : CSV_HO_RESUME, outcome, out);
	else if (moved && expects)
		job(a, CSV_HO_ACTIVATE, out);
	csv_ho_agent_order(a, CSV_HO_DECIDED, outcome, out);
	a->watching = tentative && (moved ? a->src : expects);
	return !a->watching;
}

void csv_ho_agent_give_up(struct csv_ho_agent *a, struct csv_ho_agent_acts *out)
{
	a->again = CSV_HO_NOTHING;
	a->undecided = false;
	if (!a->watching) /* else they are stopped already, and the open handles may be a later VM's */
		handles(a, CSV_HO_H_REVOKED, out);
}

/* ---- rules ---- */

bool csv_ho_agent_may_take(const struct csv_ho_agent *a)
{
	return !a->undecided || CSV_BUG(H3_OFFER_TO_ANYONE);
}

bool csv_ho_bears_mark(unsigned vol)
{
	return vol == 0 || CSV_BUG(H8_OWN_MARK);
}

bool csv_ho_may_return(bool run)
{
	return !run || CSV_BUG(H6_TAKEBACK_AFTER_RUN);
}

bool csv_ho_agent_asks(const struct csv_ho_agent *a, struct csv_ho_taker taker, enum csv_ho_request *request)
{
	if (a->handles == CSV_HO_H_ARMED) {
		*request = taker.wants ? CSV_HO_REQ_COMMIT : CSV_HO_REQ_ABORT;
		return a->dst && (taker.wants || taker.gone);
	}
	*request = taker.settled ? CSV_HO_REQ_FINISH : CSV_HO_REQ_TAKEBACK;
	return a->dst && a->handles == CSV_HO_H_LEASED && (taker.settled || taker.gone);
}
