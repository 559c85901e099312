/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What is asked for, and when; how it has to end. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/env.h"
#include "tests/sim/handoff.h"

/* Attempts at something; most find nothing to do. */
#define STEPS 800u
#define STORIES 7u /* the last one is of a QEMU without locks */

/* ---- requests ---- */

void ho_request(struct world *w, enum csv_ho_request req)
{
	static struct csv_ho_msg m;
	unsigned from = req == CSV_HO_REQ_TAKEBACK ? ho_pick(w, 2) : SRC;

	if (w->lockless && (req == CSV_HO_REQ_TAKEBACK || req == CSV_HO_REQ_FINISH) && w->node[DST].lockd &&
	    !w->node[DST].isolated)
		from = DST;

	memset(&m, 0, sizeof(m));
	m.kind = req == CSV_HO_REQ_PREPARE ? CSV_HO_MSG_PREPARE : CSV_HO_MSG_REQUEST;
	m.req = req;
	memcpy(m.id, w->id, sizeof(m.id));
	if (req == CSV_HO_REQ_PREPARE) {
		memcpy(m.plan.id, w->id, sizeof(m.id));
		m.plan.src.nodeid = SRC + 1;
		m.plan.dst.nodeid = DST + 1;
		memcpy(m.plan.uuid, ho_uuid(0), sizeof(m.plan.uuid));
		m.plan.nparts = w->vols - 1;
		if (m.plan.nparts)
			memcpy(m.plan.part[0].uuid, ho_uuid(1), sizeof(m.plan.part[0].uuid));
		m.plan.nfiles = FILES * w->vols;
		for (unsigned f = 0; f < m.plan.nfiles; f++)
			m.plan.file[f] =
			    (struct csv_ho_file){ .vol = f / FILES, .ino = 100 + f % FILES, .gen = 1, .epoch = 1 };
	}
	w->committed |= req == CSV_HO_REQ_COMMIT && w->node[SRC].lockd;
	w->takeback |= req == CSV_HO_REQ_TAKEBACK;
	ho_send_msg(w, from, &m);
	if (req == CSV_HO_REQ_COMMIT)
		ho_expect(w);
}

/* Whatever state it is in. What `commit` then says was not asked for. */
static void ask_foolishly(struct world *w)
{
	bool committed = w->committed;

	ho_request(w, CSV_HO_REQ_COMMIT + ho_pick(w, 4));
	w->committed = committed;
}

/* The source's monitor answers a wish for the commit: its guest has left, or it still runs. */
static bool ask_as_destination(struct world *w)
{
	const struct fs *x = &w->node[DST].fs[0];
	struct csv_ho_taker taker = { .wants = !w->dst_ended, .settled = x->run_marked, .gone = w->dst_ended };
	enum csv_ho_request request;

	if (!x->on || !w->node[DST].lockd || w->node[DST].isolated || !csv_ho_agent_asks(&x->agent, taker, &request))
		return false;
	if (request != CSV_HO_REQ_COMMIT)
		ho_request(w, request);
	else if (!w->committed)
		ho_request(w, ho_pick(w, 8) ? CSV_HO_REQ_COMMIT : CSV_HO_REQ_ABORT);
	return true;
}

static void ask(struct world *w)
{
	const struct csv_handoff *h = csv_ho_find(&w->node[SRC].table, w->id);

	if (!w->prepared) {
		w->prepared = true;
		ho_request(w, CSV_HO_REQ_PREPARE);
	} else if (w->lockless) {
		w->dst_ended |= !ho_pick(w, 24);
		if (h && (h->state == CSV_HO_PREPARED || h->state == CSV_HO_ACTIVE))
			ask_as_destination(w);
	} else if (h && h->state == CSV_HO_PREPARED && !w->committed) {
		ho_request(w, ho_pick(w, 8) ? CSV_HO_REQ_COMMIT : CSV_HO_REQ_ABORT);
	} else if (h && h->state == CSV_HO_ACTIVE && !ho_pick(w, 3)) {
		ho_request(w, ho_pick(w, 3) ? CSV_HO_REQ_TAKEBACK : CSV_HO_REQ_FINISH);
	} else if (h && h->state != CSV_HO_PREPARED && !ho_pick(w, h->state == CSV_HO_DONE ? 100 : 16)) {
		ask_foolishly(w);
	}
}

/* ---- the run ---- */

static void step_of_recovery(struct world *w, unsigned v, unsigned n)
{
	struct node *x = &w->node[n];

	if (w->rec[v][n] == REC_WAIT || w->rec[v][n] == REC_FENCED)
		ho_recovery(w, v, n);
	else if (x->fs[v].path_lost && !ho_pick(w, 4))
		ho_give_up_path(w, v, n);
	else if (!x->lockd && x->up && ho_pick(w, 2))
		ho_lockd_back(w, n);
	else if (!x->lockd && x->up && x->fs[v].on && !ho_pick(w, 4) && !w->rec[v][n])
		ho_out_everywhere(w, n);
	else if (w->rec[v][n] == REC_SENT && csv_ho_find(&w->node[2].table, w->id) && !ho_pick(w, 8))
		ho_new_life(w, v, n); /* the handoff is one between the first lives */
}

static void random_step(struct world *w)
{
	unsigned n = ho_pick(w, NODES), v = w->vols > 1 ? ho_pick(w, w->vols) : 0;
	struct fs *x = &w->node[n].fs[v];

	switch (ho_pick(w, 10)) {
	case 0:
	case 1:
		if (w->nbus)
			ho_deliver(w);
		break;
	case 2:
	case 3:
		if (x->on && x->norders)
			ho_take_order(w, v, n);
		break;
	case 4:
		if (x->on && x->agent.running)
			ho_job_step(w, v, n);
		else if (!ho_go_home(w, v, n))
			ho_try_again(w, v, n);
		break;
	case 5:
	case 6:
		if (x->on && x->guest && !(n == DST && w->dst_ended && !x->inflight))
			ho_guest_step(w, v, n);
		break;
	case 7:
		if (w->node[SRC].lockd && !w->node[SRC].isolated)
			ask(w);
		break;
	case 8:
		step_of_recovery(w, ho_pick(w, VOLS), n);
		break;
	case 9:
		if (w->faults && !ho_pick(w, 4))
			ho_fault(w);
		else if (!ho_pick(w, 4))
			ho_third_starts(w);
		break;
	default:
		break;
	}
}

static bool settle_fs(struct world *w, unsigned v, unsigned n)
{
	struct fs *x = &w->node[n].fs[v];
	bool busy = false;

	if (x->path_lost)
		ho_give_up_path(w, v, n), busy = true;
	if (w->rec[v][n] == REC_WAIT || w->rec[v][n] == REC_FENCED)
		ho_recovery(w, v, n), busy = true;
	if (x->on && x->norders)
		ho_take_order(w, v, n), busy = true;
	if (x->on && x->inflight)
		ho_guest_step(w, v, n), busy = true;
	if (x->on && x->agent.running)
		ho_job_step(w, v, n), busy = true;
	busy |= ho_go_home(w, v, n);
	return ho_try_again(w, v, n) || busy;
}

/* No more faults: all that is under way comes to its end. */
static void settle(struct world *w)
{
	bool busy = true;

	w->faults = 0;
	for (unsigned n = 0; n < NODES; n++) {
		if (w->node[n].up && !w->node[n].lockd)
			ho_lockd_back(w, n);
	}
	for (unsigned i = 0; busy && i < 5000; i++) {
		busy = w->nbus > 0;
		if (!busy && w->rec[0][2] == REC_SENT)
			ho_new_life(w, 0, 2); /* somebody must be there to read the disk */
		if (w->nbus)
			ho_deliver(w);
		for (unsigned n = 0; n < NODES; n++) {
			for (unsigned v = 0; v < VOLS; v++)
				busy |= settle_fs(w, v, n);
		}
	}
	if (busy)
		ho_violated(w, "does not come to rest", NOBODY);
}

/* The other volume: whoever lives and has no part in the bundle any more has none of it there. */
static void check_other(struct world *w, const struct csv_handoff *h)
{
	const struct lease *l = &w->lease[1][0];
	const struct fs *x = &w->node[l->slot].fs[1];
	bool alive = x->on && x->incarnation == l->incarnation;

	if (alive && h->outcome == CSV_HO_MOVED && l->slot == SRC)
		ho_violated(w, "moved, but the source has the other volume's disks", SRC);
	if (alive && h->outcome == CSV_HO_KEPT && l->slot == DST)
		ho_violated(w, "kept, but the destination has the other volume's disks", DST);
}

static void check_volume(struct world *w, unsigned v, const struct csv_handoff *h)
{
	if (w->away[v])
		ho_violated(w, "the leases have not come home", SRC);
	for (unsigned f = 1; f < FILES; f++) {
		if (w->lease[v][f].slot != w->lease[v][0].slot ||
		    w->lease[v][f].incarnation != w->lease[v][0].incarnation)
			ho_violated(w, "leases of one bundle have two holders", f);
	}
	for (unsigned n = 0; n < 2; n++) {
		const struct node *x = &w->node[n];
		const struct fs *fs = &x->fs[v];

		if (n == SRC && fs->on && x->lockd && !x->isolated && fs->agent.handles == CSV_HO_H_LEASED &&
		    !w->ranges[v][n])
			ho_violated(w, "the source has its disks, but not its byte ranges", n);
		if (h && fs->on && fs->guest && fs->agent.handles == CSV_HO_H_LEASED && !ho_all_held(w, v, n))
			ho_violated(w, "writes without a lease", n);
	}
	if (h && !w->third_took && h->outcome == CSV_HO_KEPT && w->node[SRC].fs[v].on &&
	    w->node[SRC].fs[v].incarnation == w->life[v][SRC] && w->node[SRC].fs[v].handles != CSV_HO_H_LEASED)
		ho_violated(w, "kept, but the source's handles are not good", SRC);
}

static void check_rest(struct world *w)
{
	const struct csv_handoff *h = csv_ho_find(&w->node[2].table, w->id);
	const struct csv_ho_life *owner;

	for (unsigned v = 0; v < w->vols; v++)
		check_volume(w, v, h);
	for (unsigned n = 0; n < 2; n++) {
		const struct node *x = &w->node[n];

		if (x->lockd && !x->isolated && csv_ho_digest(&x->table) != csv_ho_digest(&w->node[2].table))
			ho_violated(w, "members disagree", n);
	}
	if (!h)
		return;
	if (h->state != CSV_HO_DONE && h->state != CSV_HO_ACTIVE && h->state != CSV_HO_PREPARED)
		ho_violated(w, csv_ho_state_name(h->state), NOBODY);
	if (w->third_took)
		return;
	owner = csv_handoff_owner(h);
	if (owner && w->lease[0][0].slot != owner->slot)
		ho_violated(w, "status names the wrong owner", owner->slot);
	if (w->vols > 1)
		check_other(w, h);
	if (h->outcome == CSV_HO_MOVED && !ho_all_ours(w, 0))
		ho_violated(w, "moved, but not on disk", NOBODY);
	/* A source that was cut off may have been the only one to hear of the commit (L1), when its destination was
	 * dead. */
	if (h->outcome == CSV_HO_KEPT && ho_all_ours(w, 0) && !(h->src_out && h->dst_out))
		ho_violated(w, "kept, but not on disk", NOBODY);
	if (w->said_moved && !w->takeback && h->outcome != CSV_HO_MOVED)
		ho_violated(w, "commit said moved, but it did not stay so", NOBODY);
	if (w->said_kept && h->outcome != CSV_HO_KEPT)
		ho_violated(w, "commit said kept, but it did not stay so", NOBODY);
}

void ho_world_new(struct world *w, uint64_t seed)
{
	memset(w, 0, sizeof(*w));
	w->seed = seed;
	w->rng = seed * 7919 + 1;
	ho_hosts(w);
	for (unsigned n = 0; n < NODES; n++) {
		w->node[n].up = w->node[n].lockd = true;
		for (unsigned v = 0; v < VOLS; v++) {
			struct fs *x = &w->node[n].fs[v];

			x->on = x->attached = true;
			x->incarnation = 7 + n + 10 * v;
			w->view[v].live |= 1ull << n;
			w->view[v].incarnation[n] = x->incarnation;
			w->view[v].nodeid[n] = n + 1;
		}
	}
	for (unsigned v = 0; v < VOLS; v++) {
		for (unsigned f = 0; f < FILES; f++)
			w->lease[v][f].epoch = 1;
	}
}

/* What is left of the last handoff is ended, and who was recovered is there again. */
static void end_story(struct world *w)
{
	const struct csv_handoff *h = csv_ho_find(&w->node[2].table, w->id);

	for (unsigned n = 0; n < NODES; n++) {
		for (unsigned v = 0; v < VOLS; v++) {
			if (w->rec[v][n] == REC_SENT)
				ho_new_life(w, v, n);
		}
	}
	settle(w);
	if (h && h->state != CSV_HO_DONE)
		ho_request(w, h->state == CSV_HO_ACTIVE ? CSV_HO_REQ_FINISH : CSV_HO_REQ_ABORT);
	settle(w);
	if (h && h->state != CSV_HO_DONE)
		ho_violated(w, "cannot be ended", NOBODY);
}

static void begin_volume(struct world *w, unsigned v)
{
	for (unsigned n = 0; n < NODES; n++) {
		struct fs *x = &w->node[n].fs[v];

		csv_ho_agent_init(&x->agent);
		x->handles = CSV_HO_H_PLAIN;
		x->guest = x->wrote = x->run_marked = x->apart = x->told_first = false;
		if (n < 2)
			w->life[v][n] = x->incarnation;
		w->ranges[v][n] = n == SRC;
	}
	for (unsigned f = 0; f < FILES; f++) {
		w->lease[v][f] = (struct lease){
			.slot = SRC, .incarnation = w->life[v][SRC], .epoch = w->lease[v][f].epoch + 1, .run = v == 0
		};
	}
	w->node[SRC].fs[v].guest = true;
	w->node[SRC].fs[v].agent.src = true;
	w->node[SRC].fs[v].agent.handles = w->node[SRC].fs[v].handles = CSV_HO_H_LEASED;
}

void ho_begin_story(struct world *w, unsigned vols)
{
	w->prepared = w->committed = w->said_moved = w->said_kept = w->takeback = w->dst_wrote = w->third_took = false;
	w->faults = (unsigned)((w->seed + w->story) % 5);
	memset(w->id, (int)w->story + 1, sizeof(w->id));
	w->vols = vols;
	for (unsigned v = 0; v < w->vols; v++)
		begin_volume(w, v);
	ho_trace(w, "handoff %u, %u volumes", w->story + 1, w->vols);
}

void ho_judge_story(struct world *w)
{
	const struct csv_handoff *h;

	settle(w);
	check_rest(w);
	h = csv_ho_find(&w->node[2].table, w->id);
	w->tally[(w->vols > 1 ? HO_OUTCOMES : HO_OUTCOME) + (h ? h->outcome : CSV_HO_NONE)]++;
	end_story(w);
}

/* Without a fault, a source whose destination has ended before it wrote gets its disks back. */
static void check_source_continues(struct world *w)
{
	const struct csv_handoff *h;

	settle(w);
	if (ask_as_destination(w))
		settle(w);
	h = csv_ho_find(&w->node[2].table, w->id);
	if (h && !w->node[DST].fs[0].run_marked && h->outcome != CSV_HO_KEPT)
		ho_violated(w, "the destination has ended before it wrote, but the source has no disks", SRC);
}

static void play_story(struct world *w)
{
	bool faultless;

	ho_begin_story(w, 1 + (unsigned)(w->seed / 5 + w->story) % VOLS);
	w->lockless = w->story == STORIES - 1;
	faultless = !w->faults;
	for (unsigned i = 0; i < STEPS && !*w->bad; i++, w->steps++)
		random_step(w);
	if (w->dst_ended && faultless)
		check_source_continues(w);
	ho_judge_story(w);
}

void ho_world_free(struct world *w)
{
	for (unsigned n = 0; n < NODES; n++)
		csv_ho_table_free(&w->node[n].table);
	while (w->nbus)
		ho_pop_bus(w);
}

bool ho_play(uint64_t seed, char *text, size_t size, uint64_t *tally, struct sim_count *count, FILE *trace)
{
	static struct world w;

	ho_world_new(&w, seed);
	w.tally = tally;
	w.trace = trace;
	for (w.story = 0; w.story < STORIES && !*w.bad; w.story++)
		play_story(&w);
	*count = w.count;
	snprintf(text, size, "%s", w.bad);
	ho_world_free(&w);
	return !*text;
}
