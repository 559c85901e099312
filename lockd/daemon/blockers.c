/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Whom this node waits for, and what to do about it: for `csvadm status` and the log.
 *
 * A node that has lost its path, and is not redirected, cannot give up its locks.  It says so itself, unless it runs
 * the first release or has not noticed yet.  Then the only sign is a lock that it keeps.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/crc32c.h"
#include "lockd/daemon/paths.h"

typedef void blocker_fn(struct csv_peer *to, uint64_t seq, const struct csv_msg_wait *w);

static const char *why_no_redirect(const struct csv_known_path *lost)
{
	const struct csv_known_path *k = NULL;

	if (!*lost->path.address)
		return "it has no migration address, or redirect is off there";
	while ((k = csv_paths_next(lost->path.uuid, k)))
		if (k->path.state == CSV_ROUTE_DIRECT && k->path.port)
			return "it cannot log in through another node's migration address";
	return "no node with a path offers a relay";
}

static void describe(struct csv_msg_wait *w, const struct csv_peer *fs, const char *node)
{
	*w = (struct csv_msg_wait){ 0 };
	memcpy(w->volume, fs->hello.volume, sizeof(w->volume));
	snprintf(w->node, sizeof(w->node), "%s", node);
}

static void describe_restart(struct csv_msg_wait *w, const struct csv_peer *fs, const char *node)
{
	describe(w, fs, node);
	snprintf(w->reason, sizeof(w->reason),
		 "its csvfs has crashed, and it keeps its locks while a new one takes over");
	snprintf(w->advice, sizeof(w->advice),
		 "wait. After %u s at most, it continues or is recovered, unless it waits for its path to the LUN",
		 CSV_RESTART_MS / 1000);
}

/* Calls fn for each node that has kept this mount waiting for a while, or could.  Returns their count. */
static unsigned each_blocker(const struct csv_peer *fs, blocker_fn *fn, struct csv_peer *to, uint64_t seq)
{
	const struct csv_daemon *d = fs->daemon;
	const struct csv_known_path *k = NULL;
	struct csv_msg_wait w;
	unsigned n = 0;
	uint32_t holder;

	/* Without a path of its own, this node has nothing to gain from the others' locks. */
	if (fs->role != CSV_ROLE_FS || !d->machine || csv_paths_route(fs) == CSV_ROUTE_LOST ||
	    csv_paths_route(fs) == CSV_ROUTE_RESTARTING)
		return 0;
	holder = csv_machine_blocker(d->machine, fs->hello.uuid);
	while ((k = csv_paths_next(fs->hello.uuid, k))) {
		if (k->path.state == CSV_ROUTE_RESTARTING && k->nodeid != d->conf.machine.nodeid) {
			holder = k->nodeid == holder ? 0 : holder;
			describe_restart(&w, fs, k->path.node);
			fn(to, seq, &w);
			n++;
		}
		if (k->path.state != CSV_ROUTE_LOST ||
		    (k->nodeid != holder && csv_mono_ms() - k->since_ms < CSV_WAIT_TELL_MS))
			continue;
		holder = k->nodeid == holder ? 0 : holder;
		describe(&w, fs, k->path.node);
		snprintf(w.reason, sizeof(w.reason),
			 "it has lost its path to the LUN and keeps its locks; it is not redirected because %s",
			 why_no_redirect(k));
		snprintf(
		    w.advice, sizeof(w.advice),
		    "restore its path, or wait for its path_timeout. csvadm node fence %s --yes ends the wait now, "
		    "but its VMs lose their disks",
		    w.node);
		fn(to, seq, &w);
		n++;
	}
	if (!holder)
		return n;
	describe(&w, fs, csv_machine_node_name(d->machine, holder));
	snprintf(w.reason, sizeof(w.reason), "it keeps a lock that this node needs");
	snprintf(
	    w.advice, sizeof(w.advice),
	    "run csvadm status on %s, and restore its path to the LUN if that is lost. csvadm node fence %s --yes ends "
	    "the wait now, but its VMs lose their disks",
	    w.node, w.node);
	fn(to, seq, &w);
	return n + 1;
}

static void send_blocker(struct csv_peer *admin, uint64_t seq, const struct csv_msg_wait *w)
{
	csv_peer_send(admin, &(struct csv_msg){ .type = CSV_MSG_WAIT_ITEM, .seq = seq, .wait = *w });
}

void csv_blockers_request(struct csv_peer *admin, uint64_t seq)
{
	csv_list_each(struct csv_peer, peer, &admin->daemon->peers, link)
		each_blocker(peer, send_blocker, admin, seq);
	csv_peer_send(admin, &(struct csv_msg){ .type = CSV_MSG_DONE, .seq = seq, .last = 1 });
}

static void sum_up(struct csv_peer *fs, uint64_t seq, const struct csv_msg_wait *w)
{
	fs->blockers = csv_crc32c(fs->blockers, w, sizeof(*w));
}

static void log_blocker(struct csv_peer *fs, uint64_t seq, const struct csv_msg_wait *w)
{
	csv_warn("volume %s is waiting for node %s: %s; %s", w->volume, w->node, w->reason, w->advice);
}

/* They are logged whenever they change, and else every CSV_WAIT_TELL_MAX_MS. */
void csv_blockers_beat(struct csv_daemon *d)
{
	csv_list_each(struct csv_peer, fs, &d->peers, link) {
		uint32_t before = fs->blockers;

		fs->blockers = 0;
		if (!each_blocker(fs, sum_up, fs, 0) ||
		    (fs->blockers == before && csv_mono_ms() - fs->blockers_ms < CSV_WAIT_TELL_MAX_MS))
			continue;
		fs->blockers_ms = csv_mono_ms();
		each_blocker(fs, log_blocker, fs, 0);
	}
}
