/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm node fence: everything that a node has mounted is fenced and recovered by the others, whatever state it is in.
 * Its guests lose their disks; so it has to be confirmed.
 */
#include <string.h>

#include "csv/disk.h"
#include "lib/base/try.h"
#include "tools/csvadm/cli/ask.h"
#include "tools/csvadm/cli/suggest.h"
#include "tools/csvadm/csvadm.h"

static enum csv_err fence(struct csv_call *c, const char *name, struct csv_msg_node *node)
{
	enum csv_err err;
	CSV_ANSWER(a);

	TRY(csv_ask(c, &a, CSV_REQUEST(CSV_MSG_NODE_LIST), &c->why));
	csv_answer_each(&a, CSV_MSG_STATUS_NODE, m)
		if (!strcmp(m->node.name, name))
			*node = m->node;
	if (!*node->name) {
		csv_fail(&c->why, CSV_NOENT, "see csvadm node list", "no node of the cluster has this name");
		csv_suggest(c, CSV_NAMES_NODE, name);
		return CSV_NOENT;
	}
	err = csv_ask(c, &a, CSV_REQUEST(CSV_MSG_NODE_FENCE, .node.nodeid = node->nodeid), &c->why);
	if (err != CSV_TIMEOUT)
		return err;
	csv_why_init(&c->why);
	return csv_fail(&c->why, CSV_TIMEOUT, "the recovery continues; see csvadm status and csvlockd's log",
			"the node is being fenced, but its volumes are not recovered after %d s", c->timeout_ms / 1000);
}

enum csv_err csv_cmd_node_fence(struct csv_call *c)
{
	struct csv_msg_node node = { 0 };
	const char *name = c->argv[1];

	TRY(csv_check_name(c, "node", name, CSV_NODENAME_MAX));
	c->what = name;
	if (!csv_flag(c, "--yes") &&
	    !csv_confirm("The VMs on node %s will lose access to their disks. Fence it?", name))
		return csv_fail(&c->why, CSV_USAGE, "add --yes to confirm",
				"the VMs on this node will lose access to their disks");
	TRY(fence(c, name, &node));
	c->result = json_object();
	csv_out_str(c->result, "name", name);
	csv_out_u64(c->result, "id", node.nodeid);
	json_object_set_new(c->result, "slot", node.slot == CSV_SLOT_NONE ? json_null() : json_integer(node.slot));
	return CSV_OK;
}
