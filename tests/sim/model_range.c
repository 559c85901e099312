/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The byte range of a csvfs: locks, upgrades, cancels and the delegation of one file. */
#include <fcntl.h>

#include "tests/sim/sim.h"

/* Asks for the delegation of the file, or gives it back; returns the request's number. */
static uint64_t tell_delegation(struct sim *s, unsigned n, uint32_t type)
{
	struct csv_msg msg = { .type = CSV_MSG_BRL_SET };

	msg.brl.ino = 7;
	msg.brl.end = UINT64_MAX;
	msg.brl.type = type;
	msg.brl.space = CSV_BRL_DELEGATION;
	msg.brl.wait = n % 2 ? CSV_BRL_WAIT : CSV_BRL_NOWAIT; /* every other node asks for turns */
	sim_fs_tell(s, n, &msg);
	return msg.seq;
}

void sim_range_give_back(struct sim *s, unsigned n)
{
	struct sim_range *r = &s->node[n].fs.range;

	if (r->alone)
		tell_delegation(s, n, F_UNLCK);
	r->back = r->alone_seq != 0;
	r->alone = false;
}

/* Decided here, and told: nobody waits for the answer. */
static void decide_range(struct sim *s, unsigned n, const struct csv_msg *msg)
{
	struct sim_range *r = &s->node[n].fs.range;
	struct csv_msg told = *msg;

	r->held = msg->brl.type != F_UNLCK;
	r->write = msg->brl.type == F_WRLCK;
	if (r->held)
		sim_check_range(s, n);
	told.brl.wait = CSV_BRL_NOWAIT;
	sim_fs_tell(s, n, &told);
}

void sim_range_work(struct sim *s, unsigned n)
{
	struct sim_range *r = &s->node[n].fs.range;
	struct csv_msg msg = { .type = CSV_MSG_BRL_SET };
	bool upgrade = r->held && !r->write && sim_chance(s, 40);

	if (!r->alone && !r->alone_seq && sim_chance(s, 30))
		r->alone_seq = tell_delegation(s, n, F_WRLCK);
	else if (r->alone && sim_chance(s, 5))
		sim_range_give_back(s, n);

	if (r->asked) {
		msg = (struct csv_msg){ .type = CSV_MSG_BRL_CANCEL, .seq = r->seq };
		if (!r->cancelled && sim_chance(s, 15)) {
			r->cancelled = true;
			r->since = s->now;
			sim_fs_tell(s, n, &msg); /* it may have been answered */
		}
		return;
	}
	msg.brl.ino = 7;
	msg.brl.handle = 1;
	msg.brl.owner = n;
	msg.brl.start = 100;
	msg.brl.end = 200;
	if (r->held && sim_chance(s, 30)) {
		msg.type = CSV_MSG_BRL_DROP;
		r->held = false;
		sim_fs_tell(s, n, &msg);
		return;
	}
	msg.brl.type = upgrade ? F_WRLCK : r->held ? F_UNLCK : sim_chance(s, 50) ? F_WRLCK : F_RDLCK;
	/* Of two that have read and want to write one must be told, or both would wait for ever. */
	msg.brl.wait = upgrade			 ? (sim_chance(s, 50) ? CSV_BRL_WAIT_PROCESS : CSV_BRL_NOWAIT)
		       : msg.brl.type == F_UNLCK ? CSV_BRL_NOWAIT
						 : (uint32_t)sim_rand(s, CSV_BRL_WAIT_PROCESS + 1);
	if (r->alone) {
		decide_range(s, n, &msg);
		return;
	}
	r->wait = msg.brl.wait;
	if (!upgrade)
		r->held = false;
	r->cancelled = false;
	r->asked = true;
	r->since = s->now;
	sim_fs_tell(s, n, &msg);
	r->seq = msg.seq;
}

void sim_range_result(struct sim *s, unsigned n, const struct csv_msg *msg)
{
	struct sim_range *r = &s->node[n].fs.range;

	if (r->alone_seq && msg->seq == r->alone_seq) {
		r->alone_seq = 0;
		r->alone = msg->err == CSV_OK;
		if (r->back)
			sim_range_give_back(s, n);
		return;
	}
	if (!r->asked || msg->seq != r->seq)
		return;
	r->asked = false;
	if (msg->err == CSV_DEADLK && (!r->held || r->wait != CSV_BRL_WAIT_PROCESS))
		sim_fail(s, "node %u is told of a deadlock, but nobody waits for it", n + 1);
	if (msg->err == CSV_LOCKED && r->wait)
		sim_fail(s, "node %u waits for a byte range and is refused", n + 1);
	if (msg->err != CSV_OK)
		return;
	r->held = msg->brl.type != F_UNLCK;
	r->write = msg->brl.type == F_WRLCK;
	if (r->held)
		sim_check_range(s, n);
}
