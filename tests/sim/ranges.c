/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tests/sim/ranges.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "fs/lock/brl_int.h"
#include "lib/base/log.h"
#include "lib/shm/shm.h"
#include "lockd/core/core.h"

#define PROCESS 1u /* the owner of POSIX locks, through whatever handle; of others the handle is */
#define ALL ((1u << RIG_NODES) - 1)

#define STEP_NS 200000u

struct rw rw;
static uint64_t clock_ns;

static uint64_t read_clock(struct csv_env *env)
{
	return clock_ns;
}

static struct csv_env clock_env = { .mono_ns = read_clock };

unsigned rw_pick(unsigned below)
{
	return (unsigned)rand() % below;
}

static unsigned node_of(const struct rw_mount *m)
{
	return (unsigned)(m - rw.mount) + 1;
}

static void note(const struct rw_mount *m, const char *what, const struct csv_brl *b)
{
	static const char *const types[] = { [F_RDLCK] = "read", [F_WRLCK] = "write", [F_UNLCK] = "unlock" };

	if (rw.trace)
		fprintf(rw.trace, "n%u %s: owner %u handle %u space %u %s %u-%u\n", node_of(m), what,
			(unsigned)b->owner, (unsigned)b->handle, b->space, types[b->type], (unsigned)b->start,
			(unsigned)b->end);
}

/* ---- records ---- */

static void push(struct rw_queue *q, const struct csv_msg *msg)
{
	if (q->head == q->tail)
		q->head = q->tail = 0;
	CSV_ASSERT(q->tail < sizeof(q->msg) / sizeof(q->msg[0]));
	q->msg[q->tail++] = *msg;
}

static enum csv_err send_up(void *arg, const struct csv_msg *msg)
{
	struct rw_mount *m = arg;

	if (m->lost || m->restarting)
		return CSV_NOTCONN;
	push(&m->up, msg);
	return CSV_OK;
}

static bool is_quorate(void *arg)
{
	return ((struct rw_mount *)arg)->quorate;
}

/* What the machines have said goes on its way; orders stay for rig_obey(). */
static void collect(void)
{
	for (unsigned n = 0; n < RW_MOUNTS; n++) {
		unsigned kept = 0;

		for (unsigned i = 0; i < rw.rig.ngot[n]; i++) {
			const struct csv_msg *msg = &rw.rig.got[n][i];

			CSV_ASSERT(msg->type != CSV_MSG_ERROR && msg->type != CSV_MSG_FENCED);
			if (msg->type == CSV_MSG_FENCE || msg->type == CSV_MSG_REPLAY)
				rw.rig.got[n][kept++] = *msg;
			else
				push(&rw.mount[n].down, msg);
		}
		rw.rig.ngot[n] = kept;
	}
}

static bool deliver_up(struct rw_mount *m, uint64_t (*record)(struct rig *r, unsigned node, struct csv_msg *msg))
{
	struct csv_msg msg;
	struct csv_brl b;

	if (m->up.head == m->up.tail)
		return false;
	msg = m->up.msg[m->up.head++];
	b = csv_brl_of(&msg.brl);
	note(m, csv_msg_name(msg.type), &b);
	record(&rw.rig, node_of(m), &msg);
	collect();
	return true;
}

static bool deliver_down(struct rw_mount *m)
{
	const struct csv_msg *msg = &m->down.msg[m->down.head];
	struct csv_brl b;

	if (m->down.head == m->down.tail)
		return false;
	m->down.head++;
	if (m->restarting)
		return true;
	b = csv_brl_of(&msg->brl);
	if (msg->type == CSV_MSG_VIEW || msg->type == CSV_MSG_ATTACHED) {
		m->quorate = msg->view.quorate;
	} else if (msg->type == CSV_MSG_BRL_RECALL) {
		note(m, "is to give back", &b);
		csv_ranges_recall(m->ranges, b.ino, b.gen);
	} else if (msg->type == CSV_MSG_BRL_RESULT) {
		note(m, csv_err_text((enum csv_err)msg->err), &b);
		csv_ranges_result(m->ranges, msg);
	}
	return true;
}

/* ---- what programs do ---- */

static void done(struct csv_range_req *q, enum csv_err err)
{
	csv_list_entry(q, struct rw_ask, q)->open = false;
}

/* NULL: both threads that have the handle wait for an answer, or the one thread of the process does. */
static struct rw_ask *idle(struct rw_mount *m, unsigned h, bool process)
{
	struct rw_ask *found = NULL;

	for (unsigned i = 0; i < RW_ASKS; i++) {
		if (m->ask[i].open && process && m->ask[i].q.brl.owner == PROCESS)
			return NULL;
		if (!m->ask[i].open && i % RW_HANDLES == h)
			found = &m->ask[i];
	}
	return found;
}

static void ask(struct rw_mount *m, struct rw_ask *a, const struct csv_brl *b, bool test)
{
	*a = (struct rw_ask){ .q = { .brl = *b, .done = done }, .open = true };
	a->q.plain = rw.plain;
	a->q.leased = !rw.plain && rw_pick(4);
	a->q.wait = !test && b->type != F_UNLCK && !rw_pick(4);
	a->q.process = a->q.wait && b->owner == PROCESS;
	note(m, test ? "tests" : a->q.wait ? "waits for" : "sets", b);
	if (test)
		csv_range_test(m->ranges, &a->q);
	else
		csv_range_set(m->ranges, &a->q);
}

static void ask_any(struct rw_mount *m)
{
	static const uint32_t types[] = { F_RDLCK, F_RDLCK, F_WRLCK, F_UNLCK, F_UNLCK };
	unsigned h = rw_pick(RW_HANDLES);
	bool process = !rw_pick(3), flock = !process && !rw_pick(4);
	struct csv_brl b = { .ino = 9, .handle = m->handle[h], .owner = process ? PROCESS : m->handle[h] };
	struct rw_ask *a = idle(m, h, process);

	b.space = flock ? CSV_BRL_FLOCK : CSV_BRL_FCNTL;
	b.type = types[rw_pick(5)];
	if (rw.trouble == RW_APART && b.type == F_WRLCK)
		b.type = F_RDLCK; /* handles that are apart do not see each other's locks, nor others theirs */
	b.start = flock ? 0 : rw_pick(6);
	/*
	 * Never shared what is its own exclusively in part: that may be refused, and if the answer is lost with
	 * csvlockd or csvfs, nobody knows which of it is exclusive still.
	 */
	b.end = flock ? UINT64_MAX
		      : b.start + ((rw.trouble == RW_LOST || rw.crashes) && b.type == F_RDLCK ? 0 : rw_pick(3));
	if (a)
		ask(m, a, &b, b.type != F_UNLCK && !rw_pick(5));
}

static void cancel(struct rw_mount *m)
{
	struct rw_ask *a = &m->ask[rw_pick(RW_ASKS)];

	if (a->open)
		csv_range_cancel(m->ranges, &a->q);
}

/* FLUSH unlocks all that the process has; RELEASE comes when everything is answered. */
static void close_file(struct rw_mount *m)
{
	unsigned h = rw_pick(RW_HANDLES);
	struct csv_brl all = { .ino = 9, .handle = m->handle[h], .owner = PROCESS, .end = UINT64_MAX, .type = F_UNLCK };
	struct rw_ask *a = idle(m, h, true);

	if (!a)
		return;
	ask(m, a, &all, false);
	if (m->ask[h].open || m->ask[h + RW_HANDLES].open)
		return;
	note(m, "closes", &all);
	csv_range_drop(m->ranges, m->handle[h]);
	m->handle[h] = ++rw.last_handle;
}

void rw_step(void)
{
	struct rw_mount *m = &rw.mount[rw_pick(RW_MOUNTS)];
	unsigned what = rw_pick(24);

	clock_ns += STEP_NS;
	csv_ranges_end_turns(m->ranges);
	if (what < 6)
		ask_any(rw_pick(3) ? &rw.mount[0] : m);
	else if (what < 8)
		cancel(m);
	else if (what < 9)
		close_file(m);
	else if (what < 16)
		deliver_up(m, rig_record);
	else
		deliver_down(m);
}

/* ---- trouble ---- */

/* Nodes (bit mask) see each other, and so do the others. */
static void part(unsigned together)
{
	rig_group(&rw.rig, together, false);
	if (together != ALL)
		rig_group(&rw.rig, ALL & ~together, false);
	rig_settle(&rw.rig);
}

static void lose_lockd(struct rw_mount *m)
{
	m->lost = true;
	m->restarting = false;
	m->up.head = m->up.tail;
	m->down.head = m->down.tail;
	csv_ranges_freeze(m->ranges);
	rig_restart(&rw.rig, 1);
	rw.rig.ngot[0] = 0;
	part(ALL & ~1u);
	part(ALL);
}

static void find_lockd(struct rw_mount *m)
{
	struct csv_msg msg = { .type = CSV_MSG_REATTACH, .slot = { .incarnation = 1, .pr_key = 101, .node = "n1" } };

	m->lost = false;
	rw.rig.again = true;
	rig_hello(&rw.rig, 1);
	rig_record(&rw.rig, 1, &msg);
	csv_ranges_declare(m->ranges);
	while (deliver_up(m, rig_record))
		;
	rig_record(&rw.rig, 1, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
	csv_ranges_thaw(m->ranges);
}

void rw_begin(void)
{
	struct rw_mount *m = &rw.mount[0];

	if (rw.trace)
		fprintf(rw.trace, "trouble %u begins\n", (unsigned)rw.trouble);
	if (rw.trouble == RW_FROZEN) {
		rig_gone(&rw.rig, 3);
	} else if (rw.trouble == RW_LOST) {
		lose_lockd(m);
	} else if (rw.trouble == RW_ALONE) {
		deliver_up(m, rig_record_unconfirmed); /* granted before, told after */
		part(1);
	}
	for (unsigned h = 0; rw.trouble == RW_APART && h < RW_HANDLES; h++)
		csv_range_set_apart(m->ranges, m->handle[h]);
	collect();
}

static bool recover(void)
{
	unsigned orders = (rw.mount[0].restarting ? 0 : rig_obey(&rw.rig, 1, CSV_OK)) + rig_obey(&rw.rig, 2, CSV_OK);

	collect();
	return orders;
}

void rw_end(void)
{
	struct rw_mount *m = &rw.mount[0];

	if (rw.trace)
		fprintf(rw.trace, "trouble ends\n");
	if (rw.trouble == RW_LOST)
		find_lockd(m);
	else if (rw.trouble == RW_ALONE)
		part(ALL);
	for (unsigned h = 0; rw.trouble == RW_APART && h < RW_HANDLES; h++)
		csv_range_rejoin(m->ranges, m->handle[h]);
	while (recover())
		;
}

void rw_settle(void)
{
	for (bool more = true; more;) {
		more = recover();
		clock_ns += STEP_NS;
		for (unsigned n = 0; n < RW_MOUNTS; n++) {
			more |= csv_ranges_end_turns(rw.mount[n].ranges);
			more |= deliver_up(&rw.mount[n], rig_record);
			more |= deliver_down(&rw.mount[n]);
		}
	}
}

/* ---- a crash ---- */

static void open_ranges(struct rw_mount *m, bool logs)
{
	struct csv_ranges_cfg cfg = { .nodeid = node_of(m), .send = send_up, .quorate = is_quorate, .arg = m };

	cfg.env = &clock_env;
	cfg.log = logs ? "byte ranges" : NULL;
	CSV_ASSERT(csv_ranges_new(&cfg, &m->ranges) == CSV_OK);
}

static void never_done(struct csv_range_req *q, enum csv_err err)
{
}

/* Its last records may not have been sent, and the last one that was may be decided and not answered. */
struct csv_ranges *rw_crash(void)
{
	struct rw_mount *m = &rw.mount[0];
	struct csv_ranges *dead = m->ranges;

	if (rw.trace)
		fprintf(rw.trace, "n1 crashes\n");
	for (unsigned left = rw_pick(m->up.tail - m->up.head + 1); left; left--)
		deliver_up(m, rig_record);
	m->up.head = m->up.tail;
	if (!m->lost)
		rig_record(&rw.rig, 1, &(struct csv_msg){ .type = CSV_MSG_RESTART });
	m->restarting = !m->lost;
	collect();
	csv_range_log_close(dead);
	dead->log = NULL;
	for (unsigned i = 0; i < RW_ASKS; i++)
		m->ask[i].q.done = never_done;
	csv_ranges_freeze(dead);
	open_ranges(m, true);
	CSV_ASSERT(csv_ranges_inherit(m->ranges, dead->seq + 1) == CSV_OK);
	return dead;
}

/* A program that is killed meanwhile does not ask again. */
void rw_repeat(void)
{
	struct rw_mount *m = &rw.mount[0];

	for (struct rw_ask *a = m->ask; a < m->ask + RW_ASKS; a++) {
		a->open &= rw_pick(4) != 0;
		if (!a->open)
			continue;
		a->q.brl = a->q.want;
		a->q.done = done;
		note(m, "repeats", &a->q.brl);
		(a->q.test ? csv_range_test : csv_range_set)(m->ranges, &a->q);
	}
}

void rw_declare(void)
{
	struct csv_msg msg = { .type = CSV_MSG_REATTACH, .slot = { .incarnation = 1, .pr_key = 101, .node = "n1" } };
	struct rw_mount *m = &rw.mount[0];

	if (!m->restarting)
		return;
	if (rw.trace)
		fprintf(rw.trace, "n1 declares\n");
	m->restarting = false;
	rig_record(&rw.rig, 1, &msg);
	csv_ranges_declare(m->ranges);
	while (deliver_up(m, rig_record))
		;
	m->down.head = m->down.tail;
	rig_record(&rw.rig, 1, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
	collect();
	csv_ranges_thaw(m->ranges);
}

/* ---- life ---- */

void rw_open(uint64_t seed, FILE *trace, bool crashes)
{
	CSV_ASSERT(!crashes || csv_shm_create() == CSV_OK);
	srand((unsigned)seed);
	memset(&rw, 0, sizeof(rw));
	rw.trace = trace;
	rw.crashes = crashes;
	rw.trouble = (enum rw_trouble)(seed % RW_TROUBLES);
	rw.plain = seed / RW_TROUBLES % 3 == 2;
	rw.last_handle = 100;
	rig_open(&rw.rig, RIG_NODES);
	rig_mount_all(&rw.rig);
	rig_forget(&rw.rig);
	for (unsigned n = 0; n < RW_MOUNTS; n++) {
		struct rw_mount *m = &rw.mount[n];

		open_ranges(m, crashes && !n);
		m->quorate = true;
		for (unsigned h = 0; h < RW_HANDLES; h++)
			m->handle[h] = ++rw.last_handle;
	}
}

void rw_close(void)
{
	for (unsigned n = 0; n < RW_MOUNTS; n++) {
		csv_ranges_out(rw.mount[n].ranges);
		csv_ranges_free(rw.mount[n].ranges);
	}
	rig_close(&rw.rig);
}
