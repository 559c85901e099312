/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * corosync's verdict on quorum, as events of the machine.  It comes from libquorum, whose notification carries the
 * verdict and its ring together.  corosync sends one at the end of each ring's synchronisation, after CPG has reported
 * that ring and after the quorum device has answered, and one whenever the verdict changes within a ring.
 */
#include <corosync/quorum.h>
#include <inttypes.h>
#include <poll.h>
#include <string.h>

#include "lockd/daemon/corosync.h"

static struct {
	struct csv_daemon *daemon; /* NULL: closed */
	quorum_handle_t handle;
	int fd;
	bool has_provider;
	bool logged, quorate; /* the last verdict in the log */
	uint64_t ring;	      /* without a provider: the current ring and its members */
	unsigned nmembers;
	uint32_t member[CSV_NODES_MAX];
} self;

static void give_verdict(uint64_t ring, bool quorate)
{
	struct csv_event ev = { .type = CSV_EV_VERDICT, .ring = ring, .quorate = quorate };

	if (!self.logged || quorate != self.quorate)
		csv_info("corosync's ring %" PRIx64 " %s", ring, quorate ? "has quorum" : "has no quorum");
	self.logged = true;
	self.quorate = quorate;
	csv_driver_step(self.daemon, &ev);
}

static void on_verdict(quorum_handle_t h, uint32_t quorate, uint64_t ring, uint32_t n, uint32_t *member)
{
	if (self.has_provider)
		give_verdict(ring, quorate);
}

/* Without a provider corosync calls every ring quorate. A majority of the configured votes decides instead. */
void csv_verdict_recount(struct csv_daemon *d)
{
	const struct csv_machine_cfg *cfg = &d->conf.machine;
	uint64_t have = 0, all = 0;

	if (self.has_provider || !self.ring)
		return;
	for (unsigned i = 0; i < cfg->nnodes; i++) {
		all += cfg->node[i].votes;
		for (unsigned k = 0; k < self.nmembers; k++)
			have += self.member[k] == cfg->node[i].nodeid ? cfg->node[i].votes : 0;
	}
	give_verdict(self.ring, cfg->two_node ? have >= 1 : have * 2 > all);
}

void csv_verdict_ring(struct csv_daemon *d, uint64_t ring, const uint32_t *member, unsigned n)
{
	self.ring = ring;
	self.nmembers = n;
	memcpy(self.member, member, n * sizeof(*member));
	csv_verdict_recount(d);
}

static int32_t on_readable(int32_t fd, int32_t revents, void *arg)
{
	cs_error_t rc = CS_ERR_LIBRARY;

	if (!(revents & (POLLHUP | POLLERR | POLLNVAL)))
		rc = quorum_dispatch(self.handle, CS_DISPATCH_ALL);
	if (rc == CS_OK || rc == CS_ERR_TRY_AGAIN)
		return 0;
	csv_error("corosync has gone (quorum error %d): cluster state is dropped", (int)rc);
	csv_driver_cluster_lost(arg);
	return -1;
}

enum csv_err csv_verdict_open(struct csv_daemon *d, struct csv_why *why)
{
	quorum_callbacks_t callbacks = { .quorum_notify_fn = on_verdict };
	uint32_t type;

	memset(&self, 0, sizeof(self));
	if (quorum_initialize(&self.handle, &callbacks, &type) != CS_OK)
		return csv_fail(why, CSV_NOCLUSTER, "start corosync", "corosync's quorum service does not answer");
	if (quorum_fd_get(self.handle, &self.fd) != CS_OK ||
	    quorum_trackstart(self.handle, CS_TRACK_CHANGES) != CS_OK) {
		quorum_finalize(self.handle);
		return csv_fail(why, CSV_NOCLUSTER, "look into corosync's log", "corosync does not report quorum");
	}
	self.daemon = d;
	self.has_provider = type == QUORUM_SET;
	if (!self.has_provider)
		csv_warn("corosync has no quorum provider, so a majority of the node list decides; set "
			 "quorum.provider to corosync_votequorum in corosync.conf");
	qb_loop_poll_add(d->loop, QB_LOOP_HIGH, self.fd, POLLIN, d, on_readable);
	return CSV_OK;
}

void csv_verdict_close(struct csv_daemon *d)
{
	if (!self.daemon)
		return;
	self.daemon = NULL;
	qb_loop_poll_del(d->loop, self.fd);
	quorum_finalize(self.handle);
}
