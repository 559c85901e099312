/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Two corosync clusters can have the same name, for example after `cluster init` on a node that should have joined.
 * Each would take the other's mounts for dead and fence them. That loses no data, but it stops the VMs.
 *
 * So `cluster init` gives a cluster a random id, and each mount writes the id into its slot. A live slot is foreign:
 *
 *	ids of slot and cluster		foreign
 *	equal, or both missing		never: after a power cut it must be recovered, even if its node has been removed
 *	different			always
 *	one is missing			if its node is not in corosync's list. The last release knows no id, and its
 *					nodes may be members of this cluster
 *
 * Safety does not depend on this check. If two clusters mount at the same moment, the fence still decides.
 */
#include <string.h>

#include "csv/timeouts.h"
#include "fs/ctl/link.h"
#include "lib/base/log.h"

struct search {
	const char *node;
	bool found;
};

static void on_node(void *arg, const struct csv_msg *msg)
{
	struct search *s = arg;

	if (msg->type == CSV_MSG_STATUS_NODE && !strncmp(msg->node.name, s->node, sizeof(msg->node.name)))
		s->found = true;
}

/* csvlockd gives the node list only to tools, so this needs a connection of its own. */
static enum csv_err find_node(struct csv_link *l, struct search *s, struct csv_why *why)
{
	struct csv_msg_hello hello = { .role = CSV_ROLE_ADMIN };
	struct csv_msg request = { .type = CSV_MSG_NODE_LIST };
	struct csv_msg_welcome welcome;
	struct csv_client *client;
	enum csv_err err = csv_client_open(l->m->opts.run_dir, &hello, CSV_FS_ANSWER_MS, &client, &welcome, why);

	if (err)
		return err;
	err = csv_client_call(client, &request, CSV_FS_ANSWER_MS, on_node, s, why);
	csv_client_close(client);
	return err;
}

static bool is_member(struct csv_link *l, const struct csv_slot *s)
{
	bool yes;

	pthread_mutex_lock(&l->lock);
	yes = l->view.live >> s->slot & 1 && l->view.incarnation[s->slot] == s->incarnation;
	pthread_mutex_unlock(&l->lock);
	return yes;
}

/* A mount with lock=local has no node id, and keys.c deals with it. */
static enum csv_err is_foreign(struct csv_link *l, const struct csv_slot *s, bool *yes, struct csv_why *why)
{
	struct search search = { .node = s->node };
	enum csv_err err;

	*yes = s->state == CSV_SLOT_LIVE && s->nodeid && !is_member(l, s) &&
	       strncmp(s->cluster_id, l->welcome.cluster_id, sizeof(s->cluster_id)) != 0;
	if (!*yes || (*s->cluster_id && *l->welcome.cluster_id))
		return CSV_OK;
	err = find_node(l, &search, why);
	*yes = !search.found;
	return err;
}

enum csv_err csv_link_refuse_foreign(struct csv_link *l, struct csv_why *why)
{
	struct csv_mount *m = l->m;

	for (uint32_t n = 0; n < m->sb.slots; n++) {
		struct csv_slot s;
		bool foreign = false;
		enum csv_err err = csv_slot_read(m->dev, &m->sb, n, &s, why);

		if (!err)
			err = is_foreign(l, &s, &foreign, why);
		if (err)
			return err;
		if (foreign && !m->opts.takeover)
			return csv_fail(
			    why, CSV_OTHERCLUSTER,
			    "run csvadm cluster leave, and then cluster join to that node. If its cluster is "
			    "gone for good, mount with -o takeover",
			    "volume %s is mounted by %s, a node of another cluster that is also named %s", m->sb.name,
			    s.node, m->sb.cluster);
		if (foreign)
			csv_warn("slot %u is taken over from node %s of another cluster", n, s.node);
	}
	return CSV_OK;
}
