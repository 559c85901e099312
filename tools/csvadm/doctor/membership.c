/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm doctor: corosync and csvlockd. */
#include <string.h>
#include <unistd.h>

#include "lib/host/program.h"
#include "lib/text/json.h"
#include "tools/csvadm/doctor/doctor.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/services.h"

/* csvadm's cluster commands refuse to change a cluster that another tool has made, so the advice depends on the tool.
 */
struct advice {
	const char *create, *differs, *crypto, *two_nodes, *unset_two_node, *repair_witness, *remove_witness, *offline;
};

#define COPY_CONF "make the file equal on all nodes and run corosync-cfgtool -R"
#define SET_CRYPTO "set crypto_cipher and crypto_hash in corosync.conf"
#define SET_TWO_NODE "set two_node: 1 in the quorum section"
#define UNSET_TWO_NODE "remove two_node from corosync.conf on all nodes"
#define START_NODE "start it and allow UDP port 5405, or "
#define IN_PROXMOX_CONF " " CSV_PROXMOX_CONF ", and raise config_version"

static const struct advice for_csvadm = {
	.create = "run csvadm cluster init NAME on the first node, and csvadm cluster join on the others",
	.differs = "repeat an interrupted csvadm cluster command, or " COPY_CONF,
	.crypto = SET_CRYPTO,
	.two_nodes = "run csvadm cluster witness add, or " SET_TWO_NODE,
	.unset_two_node = UNSET_TWO_NODE,
	.repair_witness = "run csvadm cluster witness add again, or " UNSET_TWO_NODE,
	.remove_witness = "run csvadm cluster witness remove",
	.offline = START_NODE "run csvadm cluster remove if it is gone for good",
};

/* With two_node, both halves of a split would keep quorum, and Proxmox would change its configuration on both. */
static const struct advice for_pvecm = {
	.create = "run pvecm create or pvecm add, and then csvadm cluster init or csvadm cluster join",
	.differs = "make each change in" IN_PROXMOX_CONF,
	.crypto = "set secauth: on in" IN_PROXMOX_CONF,
	.two_nodes = "add a quorum device with pvecm qdevice setup",
	.unset_two_node = "remove two_node from" IN_PROXMOX_CONF,
	.repair_witness = "remove two_node from" IN_PROXMOX_CONF,
	.remove_witness = "run pvecm qdevice remove",
	.offline = START_NODE "run pvecm delnode if it is gone for good",
};

static const struct advice for_others = {
	.differs = COPY_CONF,
	.crypto = SET_CRYPTO,
	.two_nodes = "add a quorum device with the tools that made the cluster, or " SET_TWO_NODE,
	.unset_two_node = UNSET_TWO_NODE,
	.repair_witness = UNSET_TWO_NODE,
	.remove_witness = "remove it with the tools that made the cluster",
	.offline = START_NODE "remove it with the tools that made the cluster if it is gone for good",
};

static const struct advice *advice(const struct csv_doctor *d)
{
	if (csv_doctor_is_proxmox(d))
		return &for_pvecm;
	return d->setup.kind == CSV_SETUP_FOREIGN ? &for_others : &for_csvadm;
}

static bool same_nodes(const struct csv_coroconf *a, const struct csv_coroconf *b)
{
	for (unsigned i = 0; i < a->count && i < b->count; i++)
		if (*a->node[i].address[0] && strcmp(a->node[i].address[0], b->node[i].address[0]) != 0)
			return false;
	return a->count == b->count;
}

static void check_configuration(struct csv_doctor *d)
{
	const struct csv_coroconf *file = &d->setup.file, *live = &d->setup.live.conf;

	if (strcmp(file->cluster, live->cluster) != 0 || file->version != live->version || !same_nodes(file, live))
		csv_finding(d, CSV_WARNING, "corosync-conf", advice(d)->differs,
			    CSV_COROSYNC_CONF " differs from the configuration that corosync runs with");
	if (d->setup.kind == CSV_SETUP_MANAGED && !*d->setup.keys.corosync)
		csv_finding(d, CSV_ERROR, "corosync-key",
			    "run csvadm cluster join with another node's address to fetch it",
			    CSV_COROSYNC_KEY " is missing, so corosync cannot start again");
	if (!live->encrypted)
		csv_finding(d, CSV_WARNING, "corosync-crypto", advice(d)->crypto,
			    "corosync's traffic is not authenticated");
	if (live->count == 2 && !live->two_node && !live->tie_breaker && !live->has_witness)
		csv_finding(d, CSV_WARNING, "two-node", advice(d)->two_nodes,
			    "if one of the two nodes fails, the other loses quorum");
	if (live->count > 2 && live->two_node)
		csv_finding(d, CSV_WARNING, "two-node", advice(d)->unset_two_node,
			    "two_node is set, but the cluster has %u nodes", live->count);
}

static void check_witness(struct csv_doctor *d)
{
	const struct csv_coroconf *file = &d->setup.file, *live = &d->setup.live.conf;
	struct csv_votes votes;

	if ((file->has_witness && file->two_node) || (live->has_witness && live->two_node))
		csv_finding(d, CSV_ERROR, "witness", advice(d)->repair_witness,
			    "two_node is set beside a quorum device, so the device has no vote and corosync cannot "
			    "start again");
	else if (!live->has_witness || !csv_corosync_votes(&votes))
		return;
	else if (votes.witness == CSV_WITNESS_STOPPED)
		csv_finding(d, CSV_ERROR, "witness", "run systemctl enable --now corosync-qdevice",
			    "a quorum device is configured, but corosync-qdevice does not run on this node");
	else if (votes.witness == CSV_WITNESS_NO_VOTE)
		csv_finding(
		    d, CSV_ERROR, "witness", "start corosync-qnetd there, and allow TCP port 5403",
		    "the quorum device %s gives this node no vote, so the cluster may not survive a node's failure",
		    votes.host);
	else if (live->count % 2)
		csv_finding(d, CSV_WARNING, "witness", advice(d)->remove_witness,
			    "a quorum device does not help an odd number of nodes");
	else
		csv_finding(d, CSV_FINE, "witness", NULL, "the quorum device %s votes", votes.host);
}

static bool is_lockd_member(const json_t *nodes, uint32_t id)
{
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		const json_t *node = json_array_get(nodes, i);

		if (csv_json_int(node, "id") == id)
			return csv_json_is(node, "state", "member");
	}
	return false;
}

static void check_members(struct csv_doctor *d)
{
	const struct csv_corosync *live = &d->setup.live;
	struct csv_call list = { 0 };
	unsigned online = 0;

	if (d->status)
		csv_run(d->call, &list, CSV_WORDS("node", "list"));
	for (unsigned i = 0; i < live->conf.count; i++) {
		const struct csv_coro_node *node = &live->conf.node[i];
		const char *name = *node->name ? node->name : node->address[0];

		online += live->member[i];
		if (!live->member[i])
			csv_finding(d, CSV_WARNING, "members", advice(d)->offline, "node %s is offline", name);
		else if (list.result && i != live->self &&
			 !is_lockd_member(json_object_get(list.result, "nodes"), node->id))
			csv_finding(d, CSV_WARNING, "members", "run csvadm doctor on that node",
				    "node %s runs corosync, but its csvlockd is not a member", name);
	}
	json_decref(list.result);
	csv_finding(d, live->quorate ? CSV_FINE : CSV_ERROR, "quorum",
		    live->quorate ? NULL : "start the missing nodes, and check the cluster network",
		    "cluster %s has %s, with %u of %u nodes online", live->conf.cluster,
		    live->quorate ? "quorum" : "no quorum", online, live->conf.count);
}

static void check_lockd(struct csv_doctor *d)
{
	const json_t *node = json_object_get(d->status, "node");
	const char *start =
	    csv_has_systemd() ? "run systemctl start csvlockd" : "run csvlockd --log /var/log/csvlockd.log";

	if (!d->status)
		csv_finding(d, CSV_ERROR, "csvlockd", start, "csvlockd is not running, or does not answer");
	else if (!csv_json_is(node, "state", "member"))
		csv_finding(d, CSV_ERROR, "csvlockd", "make sure that corosync runs, and read csvlockd's log",
			    "csvlockd runs, but is not a member of the cluster");
	else
		csv_finding(d, CSV_FINE, "csvlockd", NULL, "csvlockd runs as node %s", csv_json_text(node, "name"));
}

static void check_dlm(struct csv_doctor *d)
{
	char program[PATH_MAX];
	struct csv_why why;

	if (access("/etc/dlm/dlm.conf", F_OK))
		return;
	csv_why_init(&why);
	csv_find_program("csv-dlm-space", program);
	if (csv_child_check((const char *[]){ program, "--check", NULL }, "", &why))
		csv_finding(d, CSV_WARNING, "dlm", "to use lock=dlm, run csvadm cluster init --lock dlm",
			    "the kernel's DLM is configured, but csvfs cannot use it: %s", why.text);
	else
		csv_finding(d, CSV_FINE, "dlm", NULL, "the kernel's DLM is usable");
}

/* The DLM does not take a node back, so isolation_ms cannot help. */
static void check_dlm_volumes(struct csv_doctor *d)
{
	const json_t *volume;
	size_t i;

	json_array_foreach(json_object_get(d->status, "volumes"), i, volume)
	{
		if (csv_json_is(volume, "engine", "dlm"))
			csv_finding(
			    d, CSV_WARNING, "dlm-isolation",
			    "drain the node before you restart or upgrade corosync and give corosync a second "
			    "link, or mount with lock=cpg on all nodes",
			    "volume %s uses lock=dlm, so a restart of corosync or a short outage of the cluster "
			    "network fences this node",
			    csv_json_text(volume, "name"));
	}
}

void csv_doctor_cluster(struct csv_doctor *d)
{
	const struct csv_corosync *live = &d->setup.live;

	if (live->silent) {
		csv_finding(d, CSV_ERROR, "corosync", "read corosync's log, and restart corosync if it hangs",
			    "corosync does not answer");
		return;
	}
	if (d->setup.kind == CSV_SETUP_NONE) {
		csv_finding(d, CSV_ERROR, "corosync", advice(d)->create, "this node is not in a cluster");
		return;
	}
	if (!live->running) {
		csv_finding(d, CSV_ERROR, "corosync",
			    csv_has_systemd() ? "run systemctl start corosync" : "run corosync",
			    "corosync is not running");
	} else if (csv_coroconf_is_sample(&live->conf)) {
		csv_finding(d, CSV_ERROR, "corosync",
			    "restart corosync, or repeat an interrupted csvadm cluster command",
			    "corosync still runs with Debian's sample configuration");
	} else {
		check_configuration(d);
		check_members(d);
		check_witness(d);
		csv_doctor_facts(d);
		check_dlm(d);
		check_dlm_volumes(d);
	}
	check_lockd(d);
}
