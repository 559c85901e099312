/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm node fence: everything that a node has mounted is fenced and recovered by the others, whatever state it is in.
 * Its guests lose their disks; so it has to be confirmed.
 */
#include <string.h>

#include "csv/disk.h"
#include "tools/csvadm/cli/suggest.h"
#include "tools/csvadm/csvadm.h"

struct target {
	const char *name;
	struct csv_msg_node node;
	bool found;
};

static void on_node(void *arg, const struct csv_msg *msg)
{
	struct target *t = arg;

	if (msg->type != CSV_MSG_STATUS_NODE || strncmp(msg->node.name, t->name, sizeof(msg->node.name)))
		return;
	t->node = msg->node;
	t->found = true;
}

static enum csv_err fence(struct csv_call *c, struct csv_client *cl, struct target *t)
{
	struct csv_msg req = { .type = CSV_MSG_NODE_LIST };
	enum csv_err err = csv_client_call(cl, &req, c->timeout_ms, on_node, t, &c->why);

	if (err)
		return err;
	if (!t->found) {
		csv_fail(&c->why, CSV_NOENT, "see csvadm node list", "no node of the cluster has this name");
		csv_suggest(c, CSV_NAMES_NODE, t->name);
		return CSV_NOENT;
	}
	req = (struct csv_msg){ .type = CSV_MSG_NODE_FENCE };
	req.node.nodeid = t->node.nodeid;
	err = csv_client_call(cl, &req, c->timeout_ms, NULL, NULL, &c->why);
	if (err != CSV_TIMEOUT)
		return err;
	csv_why_init(&c->why);
	return csv_fail(&c->why, CSV_TIMEOUT, "the recovery continues; see csvadm status and csvlockd's log",
			"the node is being fenced, but its volumes are not recovered after %d s", c->timeout_ms / 1000);
}

enum csv_err csv_cmd_node_fence(struct csv_call *c)
{
	struct target t = { 0 };
	struct csv_client *cl;
	enum csv_err err;

	if (csv_check_name(c, "node", c->argv[1], CSV_NODENAME_MAX))
		return CSV_USAGE;
	c->what = t.name = c->argv[1];
	if (!csv_flag(c, "--yes") &&
	    !csv_confirm("The VMs on node %s will lose access to their disks. Fence it?", t.name))
		return csv_fail(&c->why, CSV_USAGE, "add --yes to confirm",
				"the VMs on this node will lose access to their disks");
	err = csv_lockd(c, &cl, NULL);
	if (err)
		return err;
	err = fence(c, cl, &t);
	csv_client_close(cl);
	if (err)
		return err;
	c->result = json_object();
	csv_out_str(c->result, "name", t.name);
	csv_out_u64(c->result, "id", t.node.nodeid);
	json_object_set_new(c->result, "slot", t.node.slot == CSV_SLOT_NONE ? json_null() : json_integer(t.node.slot));
	return CSV_OK;
}
