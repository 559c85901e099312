/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A csvfs crashes and has a keeper (L12).  What is in shared memory survives: the modes of its locks and its byte
 * range. Its requests, BASTs, orders and unread records do not, and its commands are still on their way to the LUN.
 */
#include "tests/sim/sim.h"

/* It has noted these, and dies before it has told csvlockd. */
static void leave_untold(struct sim *s, unsigned n)
{
	struct sim_fs *fs = &s->node[n].fs;

	for (uint32_t i = 1; i <= SIM_INODES; i++) {
		struct sim_lock *l = &fs->lock[i];

		if (!l->dirty && !l->writing && l->held != CSV_NL && sim_chance(s, 15))
			l->held = l->held == CSV_EX && sim_chance(s, 50) ? CSV_PR : CSV_NL;
	}
	if (fs->range.alone && !fs->range.asked && sim_chance(s, 50)) {
		fs->range.held = fs->range.write = !fs->range.held;
		if (fs->range.held)
			sim_check_range(s, n);
	}
}

/* A record that reached the journal counts, whether its write was answered or not. */
static void replay_own(struct sim *s, struct sim_fs *fs)
{
	const struct sim_dslot *d = &s->disk.slot[fs->slot];

	for (size_t i = 0; i < d->n; i++) {
		const struct sim_record *r = &d->journal[i];
		struct sim_lock *l = &fs->lock[r->inode];

		if (l->held != CSV_EX || r->version <= l->version)
			continue;
		l->version = r->version;
		l->value = r->value;
		l->dirty = true;
	}
}

/* F3: it goes on when the dead process's commands have ended.  R3: it checks its slot. */
static void take_over(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	struct sim_fs *fs = &s->node[n].fs;

	if (s->node[n].inflight) {
		sim_at(s, 10 * SIM_MS, (int)n, &fs->life, take_over, n, 0, NULL);
		return;
	}
	fs->was_replaying = false;
	if (!sim_key_registered(s, fs->key)) {
		sim_fs_die(s, (unsigned)n, "its successor finds the slot fenced");
		return;
	}
	replay_own(s, fs);
	s->restarted++;
	if (fs->conn)
		sim_fs_declare(s, (unsigned)n);
	else
		sim_fs_set_state(s, (unsigned)n, FS_CUT);
}

static void start_successor(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	struct sim_fs *fs = &s->node[n].fs;
	bool hangs = !s->calm && sim_chance(s, 8);

	if (fs->conn)
		sim_fs_tell(s, (unsigned)n, &(struct csv_msg){ .type = CSV_MSG_RESTART });
	if (!s->calm && sim_chance(s, 5))
		sim_fs_die(s, (unsigned)n, "its keeper gives up");
	else if (!hangs || !fs->conn)
		sim_at(s, (25 + sim_rand(s, 400)) * SIM_MS, (int)n, &fs->life, take_over, n, 0, NULL);
	else
		fs->successor_hangs = true; /* only csvlockd's timer ends that */
}

void sim_fs_crash(struct sim *s, unsigned n)
{
	struct sim_fs *fs = &s->node[n].fs;

	if (fs->state < FS_RUN || fs->state > FS_RESTARTING || s->node[n].frozen)
		return;
	sim_trace(s, "n%u csvfs crashes, and has a keeper", n + 1);
	s->faults++;
	if (fs->state == FS_RUN)
		leave_untold(s, n);
	fs->was_replaying = sim_fs_replays(fs);
	for (unsigned i = 0; i < SIM_SLOTS; i++)
		fs->job[i].kind = CSV_ORDER_NONE;
	for (uint32_t i = 1; i <= SIM_INODES; i++) {
		fs->lock[i].writing = false;
		fs->lock[i].inherited = fs->lock[i].held != CSV_NL;
	}
	sim_fs_forget_requests(fs);
	fs->life++;
	fs->inflight = 0;
	fs->watch = (struct csv_liveness){ 0 };
	fs->beating = false;
	fs->stale_until = UINT64_MAX;
	fs->successor_hangs = false;
	sim_fs_set_state(s, n, FS_RESTARTING);
	sim_at(s, sim_rand(s, 50 * SIM_MS), (int)n, &fs->life, start_successor, n, 0, NULL);
}

static void crash_event(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	if (!s->calm)
		sim_fs_crash(s, (unsigned)n);
}

void sim_fs_crash_soon(struct sim *s, unsigned n)
{
	if (s->restarts && sim_chance(s, 20))
		sim_at(s, sim_rand(s, 5 * SIM_MS), (int)n, &s->node[n].life, crash_event, n, 0, NULL);
}

void sim_restart_event(struct sim *s, uint64_t a, uint64_t b, void *data)
{
	if (s->calm)
		return;
	sim_fs_crash(s, (unsigned)sim_rand(s, s->nnodes));
	sim_at(s, sim_rand(s, 1000) * SIM_MS, -1, NULL, sim_restart_event, 0, 0, NULL);
}

bool sim_fs_is_stale(struct sim_fs *fs, const struct csv_msg *msg)
{
	uint64_t until = fs->stale_until;

	if (msg->type == CSV_MSG_DONE && msg->seq == until)
		fs->stale_until = 0;
	return until && msg->type != CSV_MSG_FENCED && (msg->type != CSV_MSG_ERROR || msg->err != CSV_PROTO);
}
