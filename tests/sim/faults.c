/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What happens to nodes and to the network: boots, crashes, freezes and partitions, and their random choice. */
#include <string.h>

#include "tests/sim/sim.h"

static void boot(struct sim *s, unsigned n)
{
	struct sim_node *nd = &s->node[n];

	sim_trace(s, "n%u boots", n + 1);
	nd->up = true;
	nd->inflight = 0;
	sim_quorum_boot(s, n);
	sim_cpg_alone(s, n);
	sim_daemon_start(s, n);
	sim_fs_start(s, n);
	sim_fs_ticks(s, n);
}

void sim_boot_event(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	if (!sim_quorum_lists(s, (unsigned)n))
		sim_at(s, 200 * SIM_MS, -1, NULL, sim_boot_event, n, 0, NULL);
	else if (!s->node[n].up)
		boot(s, (unsigned)n);
}

static void crash(struct sim *s, unsigned n)
{
	struct sim_node *nd = &s->node[n];

	if (!nd->up)
		return;
	sim_trace(s, "n%u crashes", n + 1);
	s->faults++;
	nd->frozen = false;
	sim_drop_deferred(nd);
	sim_daemon_stop(s, n);
	sim_check_ends(s, n);
	nd->nmemory = 0;
	nd->fs = (struct sim_fs){ .life = nd->fs.life + 1, .state_since = s->now };
	sim_cpg_down(s, n);
	sim_dlm_crashed(s, n);
	sim_at(s, (500 + sim_rand(s, 3000)) * SIM_MS, -1, NULL, sim_boot_event, n, 0, NULL);
}

static void crash_event(struct sim *s, uint64_t n, uint64_t life, void *data)
{
	if (s->node[n].life == life)
		crash(s, (unsigned)n);
}

void sim_crash_later(struct sim *s, unsigned n, uint64_t us)
{
	sim_at(s, us, -1, NULL, crash_event, n, s->node[n].life, NULL);
}

static void thaw_event(struct sim *s, uint64_t n, uint64_t life, void *data)
{
	struct sim_node *nd = &s->node[n];
	struct csv_list *pos;
	bool dropped = nd->ring == NULL;

	if (!nd->frozen || nd->life != life)
		return;
	sim_trace(s, "n%u thaws", (unsigned)n + 1);
	nd->frozen = false;
	nd->hung_until = s->now;
	sim_resume_deferred(s, nd);
	csv_list_for_each(pos, &s->rings) {
		const struct sim_ring *r = csv_list_entry(pos, const struct sim_ring, link);

		if (r != nd->ring && nd->ring && (r->members & nd->ring->members) && r->users)
			dropped = true; /* others went on */
	}
	if (dropped)
		sim_cpg_alone(s, (unsigned)n);
	else
		sim_cpg_stall(s);
}

static void freeze(struct sim *s, unsigned n, uint64_t ms)
{
	struct sim_node *nd = &s->node[n];

	if (!nd->up || nd->frozen || nd->no_corosync)
		return;
	s->faults++;
	sim_trace(s, "n%u freezes for %llu ms", n + 1, (unsigned long long)ms);
	nd->frozen = true;
	sim_cpg_stall(s);
	sim_at(s, ms * SIM_MS, -1, NULL, thaw_event, n, nd->life, NULL);
}

static void restart_daemon_event(struct sim *s, uint64_t n, uint64_t life, void *data)
{
	struct sim_node *nd = &s->node[n];

	if (nd->up && !nd->daemon && !nd->no_corosync && nd->daemon_life == life)
		sim_daemon_start(s, (unsigned)n);
}

void sim_daemon_kill(struct sim *s, unsigned n)
{
	struct sim_node *nd = &s->node[n];

	if (!nd->up || !nd->daemon || nd->frozen)
		return;
	s->faults++;
	sim_daemon_stop(s, n);
	sim_fs_cut(s, n);
	sim_at(s, (50 + sim_rand(s, sim_chance(s, 30) ? 4000 : 800)) * SIM_MS, (int)n, &nd->life, restart_daemon_event,
	       n, nd->daemon_life, NULL);
}

static void start_corosync_event(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	sim_trace(s, "n%u corosync starts", (unsigned)n + 1);
	s->node[n].no_corosync = false;
	sim_quorum_boot(s, (unsigned)n);
	sim_cpg_alone(s, (unsigned)n);
	sim_daemon_start(s, (unsigned)n);
}

/* csvlockd drops its state and its clients, as if it had ended too.  The DLM would not survive this. */
static void restart_corosync(struct sim *s, unsigned n)
{
	struct sim_node *nd = &s->node[n];

	if (!nd->up || nd->frozen || nd->no_corosync || s->dlm.used)
		return;
	sim_trace(s, "n%u corosync stops", n + 1);
	s->faults++;
	sim_cpg_stop(s, n);
	sim_daemon_stop(s, n);
	sim_fs_cut(s, n);
	sim_at(s, (100 + sim_rand(s, 3000)) * SIM_MS, (int)n, &nd->life, start_corosync_event, n, 0, NULL);
}

static void partition(struct sim *s)
{
	char sides[SIM_NODES + 1] = { 0 };
	unsigned kinds = sim_chance(s, 20) ? 3 : 2;

	for (unsigned i = 0; i < s->nnodes; i++) {
		s->node[i].side = sim_chance(s, 40) ? 0 : (unsigned)sim_rand(s, kinds);
		sides[i] = (char)('0' + s->node[i].side);
	}
	sim_trace(s, "partition %s", sides);
	s->faults += strspn(sides, "0") != strlen(sides);
	sim_cpg_stall(s);
}

void sim_heal(struct sim *s)
{
	sim_trace(s, "network heals");
	for (unsigned i = 0; i < s->nnodes; i++)
		s->node[i].side = 0;
	sim_cpg_stall(s);
}

static void cut_event(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	if (s->calm)
		return;
	sim_trace(s, "n%u is cut off", (unsigned)n + 1);
	s->faults++;
	s->node[n].side = 3;
	sim_cpg_stall(s);
}

static void kill_event(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	if (!s->calm)
		sim_daemon_kill(s, (unsigned)n);
}

static void hang_event(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	if (!s->calm)
		sim_hang(s, (unsigned)n);
}

static void freeze_event(struct sim *s, uint64_t n, uint64_t b, void *data)
{
	if (!s->calm)
		freeze(s, (unsigned)n, 2000 + sim_rand(s, 2000));
}

/* The others lag behind, and are gone before they catch up. They may never get this node's last messages. */
static void cut_ahead(struct sim *s, unsigned n, unsigned lag_ms)
{
	s->quick = n;
	s->slow_until = s->now + lag_ms * SIM_MS;
	sim_at(s, (20 + sim_rand(s, 300)) * SIM_MS, -1, NULL, cut_event, n, 0, NULL);
}

/* Chance alone hits the moments that matter too rarely. */
void sim_spite(struct sim *s, unsigned n, enum sim_moment at)
{
	static const sim_fn faults[] = { cut_event, kill_event, freeze_event, hang_event };

	if (s->calm || !sim_chance(s, 15))
		return;
	if (at == SIM_ATTACH)
		cut_ahead(s, n, 1500);
	else
		sim_at(s, sim_rand(s, 8 * SIM_MS), -1, NULL, faults[sim_rand(s, s->maintenance ? 2 : 4)], n, 0, NULL);
}

static void kill_fs(struct sim *s, unsigned n)
{
	s->faults += s->node[n].fs.state != FS_DEAD;
	sim_fs_die(s, n, "crash");
}

void sim_fault_event(struct sim *s, uint64_t a, uint64_t b, void *data)
{
	unsigned n = (unsigned)sim_rand(s, s->nnodes), kind = (unsigned)sim_rand(s, 100);

	if (s->calm)
		return;
	if (s->maintenance ? kind >= 60 && (kind < 72 || kind >= 78) && kind < 95 : sim_chance(s, 6))
		restart_corosync(s, n);
	else if (s->hangs && sim_chance(s, 80))
		sim_hang(s, n);
	else if (s->maintenance && kind < 15 && s->now > s->slow_until + 1000 * SIM_MS) /* a longer lag is a hang */
		cut_ahead(s, n, 1000);
	else if (kind < 30 || (s->splits && kind < 42))
		partition(s);
	else if (kind < 45)
		sim_heal(s);
	else if (kind < 57)
		sim_daemon_kill(s, n);
	else if (kind < 60) {
		for (n = 0; n < s->nnodes; n++) /* all at once: nobody has state */
			sim_daemon_kill(s, n);
	} else if (kind < 72 && s->node[n].up && !s->node[n].frozen)
		kill_fs(s, n);
	else if (kind < 82)
		crash(s, n);
	else if (kind < 88)
		sim_hang(s, n);
	else if (kind < 95)
		freeze(s, n, 100 + sim_rand(s, 3000));
	else
		s->node[n].fs.umount_wanted = true;
	sim_at(s, sim_rand(s, sim_chance(s, 40) ? 150 : 2500) * SIM_MS, -1, NULL, sim_fault_event, 0, 0, NULL);
}
