/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A csvfs that stands still on a node that is well has its locks for ever, and leaves a handoff undecided.  It is
 * killed; from there on it has crashed like any other.
 *
 * The keeper holds the connection of a crashed csvfs open.  If it hangs and starts no successor, the connection is
 * closed here.  From RESTART on, the machine bounds the wait (lockd/core/restart.c).
 *
 * PING is answered by the thread that reads our records, which never waits for the LUN: a csvfs may take as long as its
 * I/O takes.  Silence is counted in our own beats and not by a clock: if the node stood still, both have lost the time.
 */
#include <signal.h>
#include <string.h>

#include "lib/host/process.h"
#include "lockd/daemon/daemon.h"
#include "lockd/vm/handoff.h"

static bool has_part(const struct csv_peer *fs, const struct csv_ho_plan *plan)
{
	uint32_t self = fs->daemon->conf.machine.nodeid;

	if (plan->src.nodeid != self && plan->dst.nodeid != self)
		return false;
	for (unsigned vol = 0; vol <= plan->nparts; vol++) {
		if (!memcmp(csv_ho_uuid(plan, vol), fs->hello.uuid, sizeof(fs->hello.uuid)))
			return true;
	}
	return false;
}

/* Also one that has no order outstanding: the incoming VM's open, and its first write, wait for the source's locks. */
static bool holds_handoff_up(const struct csv_peer *fs)
{
	const struct csv_ho_table *t = csv_machine_handoffs(fs->daemon->machine);

	for (unsigned i = 0; i < t->n; i++) {
		const struct csv_handoff *h = t->rec[i];

		if (h->state != CSV_HO_DONE && has_part(fs, &h->plan))
			return true;
	}
	return false;
}

static void put_down(struct csv_peer *fs, const char *more)
{
	csv_error("volume %s: its csvfs (pid %u) has not answered for %u ms%s: it is killed", fs->hello.volume, fs->pid,
		  fs->silent_ms, more);
	kill((pid_t)fs->pid, SIGKILL);
	fs->silent_ms = 0;
}

static void look(struct csv_peer *fs)
{
	const struct csv_daemon_conf *conf = &fs->daemon->conf;

	fs->silent_ms += CSV_WATCHDOG_BEAT_MS;
	if (fs->silent_ms >= conf->csvfs_ms)
		put_down(fs, "");
	else if (conf->watchdog_ms && fs->silent_ms >= conf->watchdog_ms && holds_handoff_up(fs))
		put_down(fs, ", and a handoff needs it");
	else
		csv_peer_send(fs, &(struct csv_msg){ .type = CSV_MSG_PING, .ping.watching = 1 });
}

/* One that has answered the last PING need not be looked up. */
static bool has_ended(const struct csv_peer *fs)
{
	return (fs->silent_ms || !fs->daemon->conf.csvfs_ms) && csv_process_has_ended((pid_t)fs->pid);
}

static void wait_for_successor(struct csv_peer *fs)
{
	if (fs->ended_ms < CSV_RESTART_MS)
		return;
	csv_error("volume %s: its csvfs (pid %u) has ended, and no successor has come within %u ms", fs->hello.volume,
		  fs->pid, fs->ended_ms);
	csv_peer_close(fs);
}

void csv_watchdog_beat(struct csv_daemon *d)
{
	if (!d->machine)
		return;
	csv_list_each_safe(struct csv_peer, p, &d->peers, link) {
		/* pid 0: it is of a pid namespace that we do not see. */
		if (p->role != CSV_ROLE_FS || !p->hello.watched || !p->pid || p->restart_sec)
			continue;
		p->ended_ms = has_ended(p) ? p->ended_ms + CSV_WATCHDOG_BEAT_MS : 0;
		if (p->ended_ms)
			wait_for_successor(p);
		else if (d->conf.csvfs_ms)
			look(p);
	}
}
