/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm cluster witness: corosync's quorum device. Both actions can be run again after an interruption.
 *
 * All nodes are online, so they keep quorum at each step without the device's vote. corosync-qdevice runs only while
 * the loaded configuration has the device and no two_node.
 */
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "lib/net/tcp.h"
#include "tools/csvadm/setup/address.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/peers.h"
#include "tools/csvadm/setup/services.h"

#define QNETD_PORT 5403
#define CONNECT_MS 5000
#define POLL_MS 100
#define HOST_BYTES "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.:-_"

static enum csv_err lock_all(struct csv_call *c, struct csv_peers *p)
{
	enum csv_err err;

	if (p->local.kind != CSV_SETUP_MANAGED)
		return csv_fail(&c->why, p->local.kind == CSV_SETUP_NONE ? CSV_NOCLUSTER : CSV_FOREIGN,
				"use the tools that made the cluster, such as pvecm qdevice or pcs quorum device",
				"csvadm does not manage this node's corosync configuration");
	if (!p->local.live.running)
		return csv_fail(&c->why, CSV_NOCLUSTER, "start it, and run the command again",
				"corosync does not run on this node");
	err = csv_peers_consider(p, p->local.text, p->local.keys.corosync);
	return err ? err : csv_peers_lock(p, NULL);
}

static enum csv_err publish(struct csv_call *c, struct csv_peers *p)
{
	enum csv_err err = csv_peers_change(p, NULL);

	if (!err)
		err = csv_peers_write(p);
	if (!err)
		err = csv_etc_write(CSV_COROSYNC_CONF, p->text, strlen(p->text), CSV_ETC_KEEP_MODE, &c->why);
	return err ? err : csv_peers_reload(p);
}

static enum csv_err check_addition(struct csv_call *c, struct csv_peers *p, const char *host)
{
	const struct csv_coroconf *conf = &p->conf;
	char address[CSV_TCP_ADDRESS_SIZE];
	bool is_node = csv_address_is_local(host, NULL);
	enum csv_err err;

	if (conf->has_witness && strcmp(conf->witness, host) != 0)
		return csv_fail(&c->why, CSV_EXIST, "run csvadm cluster witness remove first",
				"the cluster already has the witness %s", conf->witness);
	if (conf->tie_breaker)
		return csv_fail(&c->why, CSV_INVAL, "remove it from corosync.conf on all nodes",
				"auto_tie_breaker is set, which excludes a witness");
	if (conf->count % 2)
		return csv_fail(&c->why, CSV_INVAL, "add it when the number of nodes is even",
				"a witness does not help a cluster of %u, which can never split into equal halves",
				conf->count);
	for (unsigned i = 0; i < conf->count; i++)
		is_node |= !strcmp(host, conf->node[i].name) || !strcmp(host, conf->node[i].address[0]);
	if (is_node)
		return csv_fail(&c->why, CSV_INVAL, "choose a host outside the cluster",
				"%s is a node of the cluster, and would fail together with it", host);
	err = csv_service_check_qdevice(&c->why);
	if (!err)
		err = csv_peers_ask(p, "check-witness");
	csv_tcp_address(host, QNETD_PORT, address);
	if (!err && !csv_tcp_answers(address, CONNECT_MS))
		return csv_fail(&c->why, CSV_UNREACH, "install and start corosync-qnetd there, and allow that port",
				"%s does not answer on TCP port %d", host, QNETD_PORT);
	return err;
}

/* Each node's corosync-qdevice connects by itself, so each node is asked. */
static bool votes_everywhere(struct csv_peers *p, const char **lacking)
{
	struct csv_votes votes;

	*lacking = "this node";
	if (!csv_corosync_votes(&votes) || votes.witness != CSV_WITNESS_VOTING || csv_peers_ask(p, "state"))
		return false;
	for (unsigned i = 0; i < p->count; i++) {
		*lacking = p->peer[i].host;
		if (p->peer[i].id && !json_is_true(json_object_get(p->peer[i].state, "witness_votes")))
			return false;
	}
	return true;
}

static enum csv_err add(struct csv_call *c, struct csv_peers *p, const char *host)
{
	enum csv_err err = check_addition(c, p, host);
	const char *lacking;

	if (err)
		return err;
	p->conf.has_witness = true;
	snprintf(p->conf.witness, sizeof(p->conf.witness), "%s", host);
	err = publish(c, p);
	if (!err)
		err = csv_peers_ask(p, "start-witness");
	if (!err)
		err = csv_service_start(c, CSV_QDEVICE, false);
	for (int waited_ms = 0; !err && !votes_everywhere(p, &lacking); waited_ms += POLL_MS) {
		if (c->why.err)
			return c->why.err;
		if (waited_ms >= c->timeout_ms)
			return csv_fail(
			    &c->why, CSV_TIMEOUT,
			    "see journalctl -u corosync-qdevice there, and run the command again or remove the witness",
			    "the witness gives %s no vote after %d s", lacking, c->timeout_ms / 1000);
		poll(NULL, 0, POLL_MS);
	}
	return err;
}

static enum csv_err remove_witness(struct csv_call *c, struct csv_peers *p)
{
	enum csv_err err = csv_peers_ask(p, "stop-witness");

	if (!err && !csv_service_check_qdevice(NULL))
		err = csv_service_stop(c, CSV_QDEVICE);
	p->conf.has_witness = false;
	return err ? err : publish(c, p);
}

enum csv_err csv_cmd_cluster_witness(struct csv_call *c)
{
	bool adds = !strcmp(c->argv[1], "add");
	char host[CSV_CORO_ADDRESS_SIZE] = "";
	struct csv_peers *p;
	enum csv_err err;

	if (!adds && strcmp(c->argv[1], "remove") != 0)
		return csv_usage(c, "'%.40s' is not add or remove", c->argv[1]);
	if (adds != (c->argc > 2))
		return adds ? csv_usage(c, "the argument HOST is missing")
			    : csv_usage(c, "unexpected argument '%.80s'", c->argv[2]);
	if (adds)
		csv_address_unbracket(c->argv[2], host);
	if (adds && (!*host || host[strspn(host, HOST_BYTES)] || strlen(c->argv[2]) >= sizeof(host)))
		return csv_usage(c, "'%.80s' is not a host name or an address", c->argv[2]);
	err = csv_peers_open(c, &p);
	if (!err)
		err = lock_all(c, p);
	if (!err)
		err = adds ? add(c, p, host) : remove_witness(c, p);
	csv_peers_close(p);
	return err ? err : csv_setup_report(c);
}
