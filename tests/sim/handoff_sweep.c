/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The kill matrix of the handoff, exhaustively: no seed, but every fault behind every step and message.
 *
 * All who have something to do take turns.  A run is decided by its script: what is chosen wherever there is a choice,
 * 0 being that nothing goes wrong.  Scripts are counted through like numbers, depth first, as far as they have no more
 * faults than are allowed.  A second fault so comes behind every step of the recovery from the first one, too.
 */
#include <string.h>

#include "lib/base/log.h"
#include "tests/sim/handoff.h"

#define CHOICES 1024u /* of a run */
#define ROUNDS 500u   /* a run has some 50 */

/* Who takes turns. */
enum actor {
	BUS,
	HOOK,
	FS,				   /* + node * VOLS + volume */
	RECOVERY = FS + NODES * VOLS,	   /* of a slot: the same */
	RESTART = RECOVERY + NODES * VOLS, /* of a csvlockd: + node */
	ACTORS = RESTART + NODES
};

/* Besides these a job may fail, or lose the path to the LUN with its transaction there or not (ho_rarely). */
enum fault {
	NO_FAULT,
	HOOK_AGAIN,  /* it is killed, and run again */
	HOOK_ABORTS, /* or its orchestrator gives up */
	THIRD_STARTS,
	RECORDS_LOST,
	LOCKD_HANGS,			/* + side: it is evicted, its csvfs go on until they are fenced */
	RESTARTS = LOCKD_HANGS + 2,	/* + node * VOLS + volume: a csvfs crashes, and has a successor */
	BLOW = RESTARTS + NODES * VOLS, /* + (blow * NODES + node) * VOLS + volume */
	FAULTS = BLOW + HO_BLOWS * NODES * VOLS
};

/* What the hypervisor wants; each with one volume and with two. */
enum wish { ABORT, FINISH, TAKE_BACK, TAKE_BACK_OF_A_WRITER, WISHES };
_Static_assert(HO_PLOTS == WISHES * VOLS, "plots");

struct script {
	struct {
		uint8_t taken, of;
	} choice[CHOICES];
	unsigned n, at;	 /* how many there are; how many this run has come by */
	unsigned faults; /* that this run may still have */
};

struct run {
	struct world w;
	enum wish wish;
	enum csv_ho_request asked; /* last */
	uint32_t frozen;	   /* actors */
	bool waits[VOLS];	   /* the destination's first write has asked for the run mark */
	bool lost;		   /* the records */
	bool out;		   /* somebody is, or was */
	bool idle;		   /* a fault has found nothing to strike: another script has this run */
};

/* ---- choices ---- */

static unsigned choose(struct script *s, unsigned of)
{
	if (s->at == s->n) {
		CSV_ASSERT(s->n < CHOICES);
		s->choice[s->n].taken = 0;
		s->choice[s->n++].of = (uint8_t)of;
	}
	CSV_ASSERT(s->choice[s->at].of == of); /* a run depends on nothing but its script */
	return s->choice[s->at++].taken;
}

static unsigned choose_fault(struct script *s, unsigned of)
{
	unsigned taken = s->faults ? choose(s, of) : 0;

	s->faults -= taken != 0;
	return taken;
}

/* False: that was the last one. */
static bool next_script(struct script *s)
{
	while (s->n && ++s->choice[s->n - 1].taken == s->choice[s->n - 1].of)
		s->n--;
	return s->n;
}

bool ho_rarely(struct world *w, unsigned n)
{
	return w->script ? choose_fault(w->script, 2) : !ho_pick(w, n);
}

unsigned ho_any(struct world *w, unsigned n)
{
	return w->script ? choose(w->script, n) : ho_pick(w, n);
}

/* ---- turns; false: there is nothing to do ---- */

static bool ask(struct run *r, enum csv_ho_request req)
{
	if (!req || r->lost || !r->w.node[SRC].lockd || r->w.node[SRC].isolated)
		return false;
	r->asked = req;
	ho_request(&r->w, req);
	return true;
}

static bool hook_turn(struct run *r)
{
	const struct csv_handoff *h = csv_ho_find(&r->w.node[SRC].table, r->w.id);

	if (!h)
		return !r->asked && ask(r, CSV_HO_REQ_PREPARE);
	if (r->w.nbus)
		return false;
	if (h->state == CSV_HO_PREPARED)
		return ask(r, r->wish == ABORT ? CSV_HO_REQ_ABORT : CSV_HO_REQ_COMMIT);
	return h->state == CSV_HO_ACTIVE &&
	       ask(r, r->wish >= TAKE_BACK && !r->w.takeback ? CSV_HO_REQ_TAKEBACK : CSV_HO_REQ_FINISH);
}

static bool fs_turn(struct world *w, unsigned v, unsigned n)
{
	const struct fs *x = &w->node[n].fs[v];
	unsigned events = w->count.events, phase = x->phase;

	if (!x->on)
		return false;
	if (ho_go_home(w, v, n))
		return true;
	if (x->agent.running)
		ho_job_step(w, v, n);
	else if (x->norders)
		ho_take_order(w, v, n);
	else if (x->lost)
		return ho_follow(w, v, n);
	else
		return !w->nbus && ho_try_again(w, v, n);
	return w->count.events != events || x->phase != phase;
}

/* That a dead csvfs is mounted again matters where no record is: the other volume asks it. */
static bool recovery_turn(struct run *r, unsigned v, unsigned n)
{
	struct world *w = &r->w;

	if (w->node[n].fs[v].path_lost)
		ho_give_up_path(w, v, n);
	else if (w->rec[v][n] == REC_WAIT || w->rec[v][n] == REC_FENCED)
		ho_recovery(w, v, n);
	else if (r->lost && w->rec[v][n] == REC_SENT && w->node[n].lockd && !w->node[n].isolated)
		ho_new_life(w, v, n);
	else
		return false;
	return true;
}

static bool restart_turn(struct world *w, unsigned n)
{
	if (!w->node[n].up || w->node[n].lockd)
		return false;
	ho_lockd_back(w, n);
	return true;
}

static bool turn(struct run *r, unsigned actor)
{
	struct world *w = &r->w;

	if (actor >= RESTART)
		return restart_turn(w, actor - RESTART);
	if (actor >= RECOVERY)
		return recovery_turn(r, (actor - RECOVERY) % VOLS, (actor - RECOVERY) / VOLS);
	if (actor >= FS)
		return fs_turn(w, (actor - FS) % VOLS, (actor - FS) / VOLS);
	if (actor == HOOK)
		return hook_turn(r);
	if (!w->nbus)
		return false;
	ho_deliver(w);
	return true;
}

/* Both guests write whenever they are let, except the one of a destination that has failed. */
static void guests_turn(struct run *r)
{
	for (unsigned v = 0; v < r->w.vols; v++) {
		const struct fs *dst = &r->w.node[DST].fs[v];

		if (r->w.node[SRC].fs[v].guest)
			ho_guest_step(&r->w, v, SRC);
		if (!dst->guest || r->wish == TAKE_BACK || (r->waits[v] && !dst->run_marked))
			continue;
		r->waits[v] = !csv_ho_bears_mark(v);
		ho_guest_step(&r->w, v, DST);
	}
}

/* ---- faults ---- */

/* Its restart takes longer than whatever is under way, or than all but the work of one side. */
static bool lose_records(struct run *r)
{
	unsigned slow = ho_any(&r->w, 3);

	ho_lose_records(&r->w);
	if (slow)
		r->frozen |= ((1u << VOLS) - 1) << (FS + (slow == 1 ? SRC : DST) * VOLS);
	r->frozen |= 1u << (RESTART + SRC) | 1u << (RESTART + DST);
	return r->lost = true;
}

/* The first who is out is recovered at once, or only when all others have done what they can without that. */
static bool is_out(struct run *r, unsigned n)
{
	if (!r->out && ho_any(&r->w, 2))
		r->frozen |= ((1u << VOLS) - 1) << (RECOVERY + n * VOLS);
	return r->out = true;
}

static bool hang_lockd(struct run *r, unsigned n)
{
	if (!ho_strike(&r->w, HO_END_LOCKD, 0, n))
		return false;
	r->frozen |= 1u << (RESTART + n);
	ho_out_everywhere(&r->w, n);
	return is_out(r, n);
}

static bool strike(struct run *r, unsigned fault)
{
	if (fault >= BLOW) {
		unsigned v = (fault - BLOW) % VOLS, n = (fault - BLOW) / VOLS % NODES;
		enum ho_blow blow = (enum ho_blow)((fault - BLOW) / VOLS / NODES);

		return v < (blow == HO_END_FS ? r->w.vols : 1) && ho_strike(&r->w, blow, v, n) &&
		       (blow == HO_END_LOCKD || is_out(r, n));
	}
	if (fault >= RESTARTS)
		return (fault - RESTARTS) % VOLS < r->w.vols &&
		       ho_restart(&r->w, (fault - RESTARTS) % VOLS, (fault - RESTARTS) / VOLS);
	if (fault >= LOCKD_HANGS)
		return hang_lockd(r, fault - LOCKD_HANGS);
	if (fault == RECORDS_LOST)
		return !r->lost && lose_records(r);
	if (fault == THIRD_STARTS) {
		ho_third_starts(&r->w);
		return r->w.third_took;
	}
	return ask(r, fault == HOOK_AGAIN ? r->asked : CSV_HO_REQ_ABORT);
}

/* Behind a step: a fault, or who has made it freezes until nobody else can go on without him. */
static void maybe_fault(struct run *r, unsigned actor)
{
	unsigned fault = choose_fault(r->w.script, FAULTS + 1);

	if (fault == FAULTS) {
		ho_trace(&r->w, "who did that freezes");
		r->frozen |= 1u << actor;
	} else if (fault != NO_FAULT) {
		r->idle = !strike(r, fault);
	}
}

/* ---- a run ---- */

static bool play_round(struct run *r)
{
	bool busy = false;

	guests_turn(r);
	for (unsigned actor = 0; actor < ACTORS && !r->idle; actor++) {
		if (r->frozen >> actor & 1 || !turn(r, actor))
			continue;
		busy = true;
		r->w.steps++;
		maybe_fault(r, actor);
	}
	return busy;
}

/* Restarts first: so a csvfs that is frozen is slower than they are. */
static bool thaw(struct run *r)
{
	uint32_t frozen = r->frozen;

	r->frozen = frozen >> RESTART ? frozen & ((1u << RESTART) - 1) : 0;
	return frozen;
}

static bool is_named(const struct world *w, unsigned v, unsigned n)
{
	return w->node[n].fs[v].on && ho_all_held(w, v, n);
}

/* Nothing stays parked, and no two nodes have disks of the VM.  alone: nothing else has happened; then one has all. */
static void judge_loss(struct world *w, bool alone)
{
	unsigned has[2] = { 0, 0 };

	for (unsigned i = 0; i < 2 * w->vols; i++) {
		unsigned n = i % 2, v = i / 2;
		const struct fs *x = &w->node[n].fs[v];

		if (x->lost && !x->agent.watching && alone)
			ho_violated(w, "without a record it is not settled", n);
		if (x->lost)
			ho_give_up(w, v, n);
		if (x->on && x->handles == CSV_HO_H_PARKED)
			ho_violated(w, "without a record it stays parked", n);
		has[n] += x->handles == CSV_HO_H_LEASED && is_named(w, v, n);
	}
	if ((has[SRC] && has[DST]) || (alone && has[SRC] + has[DST] != w->vols))
		ho_violated(w, "without a record the disks have not one owner", NOBODY);
	if (w->vols > 1 &&
	    ((is_named(w, 0, SRC) && is_named(w, 1, DST)) || (is_named(w, 0, DST) && is_named(w, 1, SRC))))
		ho_violated(w, "without a record the leases name two who live: the VM can be started nowhere", NOBODY);
}

static void play(struct run *r, struct script *s, unsigned plot, unsigned faults, uint64_t *tally, FILE *trace)
{
	struct world *w = &r->w;

	*r = (struct run){ .wish = (enum wish)(plot % WISHES) };
	ho_world_new(w, plot);
	w->script = s;
	w->tally = tally;
	w->trace = trace;
	s->at = 0;
	ho_begin_story(w, 1 + plot / WISHES);
	w->faults = s->faults = faults;
	for (unsigned round = 0; !r->idle && !*w->bad && (play_round(r) || thaw(r)); round++) {
		if (round == ROUNDS)
			ho_violated(w, "does not come to rest", NOBODY);
	}
	if (!r->idle && r->lost)
		judge_loss(w, s->faults == faults - 1);
	s->faults = 0;
	if (!r->idle)
		ho_judge_story(w);
	ho_world_free(w);
}

bool ho_sweep(unsigned plot, unsigned faults, char *text, size_t size, uint64_t *tally, FILE *trace)
{
	static struct run r;
	struct script s = { .n = 0 };

	do
		play(&r, &s, plot, faults, tally, NULL);
	while (!*r.w.bad && next_script(&s));
	if (*r.w.bad && trace)
		play(&r, &s, plot, faults, tally, trace);
	snprintf(text, size, "plot %u, %.180s", plot, r.w.bad);
	return !*r.w.bad;
}
