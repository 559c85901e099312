/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm status, node list, volume list: what csvlockd and the csvfs of this node tell. */
#include <string.h>
#include <uuid/uuid.h>

#include "lib/base/version.h"
#include "lib/text/json.h"
#include "tools/csvadm/cli/ask.h"
#include "tools/csvadm/setup/corosync.h"

static json_t *node_json(const struct csv_msg_node *n)
{
	json_t *o = json_object();

	csv_out_str(o, "name", n->name);
	csv_out_u64(o, "id", n->nodeid);
	csv_out_str(o, "state", n->state);
	csv_out_time(o, "since", n->since_sec);
	json_object_set_new(o, "slot", n->slot == UINT32_MAX ? json_null() : json_integer(n->slot));
	json_object_set_new(o, "pr_registered", json_null()); /* csv_nodes_registered() */
	csv_out_str(o, "version", csv_version_reported(n->version));
	json_object_set_new(o, "votes", n->flags & CSV_NODE_VOTES ? json_integer(n->votes) : json_null());
	json_object_set_new(o, "drained",
			    n->flags & (CSV_NODE_DRAINED | CSV_NODE_UNDRAINED)
				? json_boolean(n->flags & CSV_NODE_DRAINED)
				: json_null());
	return o;
}

/* The last recovery that this node did for another. */
static json_t *recovery_json(const struct csv_msg_volume *v)
{
	json_t *o;

	if (!v->recovery_sec)
		return json_null();
	o = json_object();
	csv_out_time(o, "since", v->recovery_sec);
	csv_out_u64(o, "slot", v->recovery_slot);
	csv_out_u64(o, "incarnation", v->recovery_incarnation);
	json_object_set_new(o, "fence_ms", json_real(v->recovery_fence_ms));
	json_object_set_new(o, "replay_ms", json_real(v->recovery_replay_ms));
	return o;
}

static json_t *volume_json(const struct csv_msg_volume *v)
{
	json_t *o = json_object(), *counters = json_object();

	csv_out_str(o, "name", v->name);
	csv_out_uuid(o, "uuid", v->uuid);
	csv_out_str(o, "state", v->state);
	csv_out_str(o, "reason", v->reason);
	csv_out_time(o, "since", v->since_sec);
	csv_out_str(o, "mount", v->mount);
	csv_out_str(o, "lun", v->lun);
	csv_out_str(o, "engine", v->engine);
	csv_out_u64(o, "slot", v->slot);
	csv_out_u64(o, "incarnation", v->incarnation);
	csv_out_u64(o, "size", v->size);
	csv_out_u64(o, "free", v->free);
	csv_out_u64(counters, "cluster_msgs_sent", v->cluster_msgs_sent);
	csv_out_u64(counters, "lock_requests", v->lock_requests);
	csv_out_u64(counters, "reads", v->reads);
	csv_out_u64(counters, "writes", v->writes);
	csv_out_u64(counters, "blocks_written", v->blocks_written);
	csv_out_u64(counters, "flushes", v->flushes);
	json_object_set_new(o, "counters", counters);
	json_object_set_new(o, "recovery", recovery_json(v));
	csv_out_str(o, "redirected_through", v->through);
	csv_out_u64(o, "restarts", v->restarts);
	json_object_set_new(o, "redirected_nodes", json_null()); /* add_redirected() */
	csv_out_str(o, "version", csv_version_reported(v->version));
	return o;
}

/* An older release records no details, and a node that cannot read the LUN has none yet. */
static json_t *fence_json(const struct csv_msg_out *out)
{
	json_t *o = json_object();

	csv_out_str(o, "volume", out->volume);
	csv_out_time(o, "fenced_at", out->fence.sec);
	csv_out_str(o, "fenced_by", out->fence.by);
	csv_out_str(o, "reason", *out->fence.reason ? out->fence.reason : "not known");
	csv_out_u64(o, "slot", out->fence.slot);
	csv_out_u64(o, "incarnation", out->fence.incarnation);
	return o;
}

static json_t *remount_json(const struct csv_msg_out *out)
{
	json_t *o = json_object(), *pids = json_array();

	for (unsigned i = 0; i < CSV_REMOUNT_PIDS_MAX && out->wait.pids[i]; i++)
		json_array_append_new(pids, json_integer(out->wait.pids[i]));
	csv_out_str(o, "volume", out->volume);
	csv_out_str(o, "mount", out->mount);
	csv_out_message(o, "remount", out->wait.text);
	json_object_set_new(o, "pids", pids);
	return o;
}

static json_t *self_json(const struct csv_msg_node *n, const struct csv_msg_welcome *w)
{
	json_t *o = json_object();

	csv_out_str(o, "name", *n->name ? n->name : w->node);
	csv_out_u64(o, "id", n->nodeid);
	json_object_set_new(o, "quorate", json_boolean(n->quorate));
	csv_out_str(o, "engine", w->engine);
	csv_out_str(o, "cluster", w->cluster);
	csv_out_str(o, "state", n->state);
	csv_out_str(o, "version", csv_version_reported(n->version));
	return o;
}

static void add_redirected(json_t *volumes, const struct csv_msg_path *path)
{
	char uuid[UUID_STR_LEN];

	uuid_unparse_lower(path->uuid, uuid);
	for (size_t i = 0; i < json_array_size(volumes); i++) {
		json_t *volume = json_array_get(volumes, i);

		if (strcmp(csv_json_string(volume, "uuid"), uuid) != 0)
			continue;
		if (json_is_null(json_object_get(volume, "redirected_nodes")))
			json_object_set_new(volume, "redirected_nodes", json_array());
		json_array_append_new(json_object_get(volume, "redirected_nodes"), json_string(path->node));
	}
}

static json_t *wait_json(const struct csv_msg_wait *w)
{
	json_t *o = json_object();

	csv_out_str(o, "volume", w->volume);
	csv_out_str(o, "node", w->node);
	csv_out_str(o, "reason", w->reason);
	csv_out_str(o, "advice", w->advice);
	return o;
}

static json_t *volumes_json(const struct csv_answer *a)
{
	json_t *volumes = json_array();

	csv_answer_each(a, CSV_MSG_STATUS_VOLUME, m)
		json_array_append_new(volumes, volume_json(&m->volume));
	csv_answer_each(a, CSV_MSG_REDIRECT_ITEM, m)
		add_redirected(volumes, &m->path);
	return volumes;
}

static json_t *nodes_json(const struct csv_answer *a)
{
	json_t *nodes = json_array();

	csv_answer_each(a, CSV_MSG_STATUS_NODE, m)
		json_array_append_new(nodes, node_json(&m->node));
	return nodes;
}

/* Whether a node has no path of its own to some LUN. */
static bool is_redirected(const struct csv_answer *status, const char *self, const char *node)
{
	csv_answer_each(status, CSV_MSG_REDIRECT_ITEM, m)
		if (!strcmp(m->path.node, node))
			return true;
	csv_answer_each(status, CSV_MSG_STATUS_VOLUME, m)
		if (!strcmp(m->volume.state, "redirected") && !strcmp(self, node))
			return true;
	return false;
}

/* All nodes, without the columns that need a question to the LUN. */
static json_t *cluster_json(struct csv_call *c, const struct csv_answer *status, const char *self)
{
	json_t *nodes, *node;
	CSV_ANSWER(a);
	size_t i;

	csv_ask(c, &a, CSV_REQUEST(CSV_MSG_NODE_LIST), NULL);
	nodes = nodes_json(&a);
	json_array_foreach(nodes, i, node)
	{
		json_object_del(node, "slot");
		json_object_del(node, "pr_registered");
		json_object_set_new(node, "redirected",
				    json_boolean(is_redirected(status, self, csv_json_text(node, "name"))));
	}
	return nodes;
}

static json_t *quorum_json(void)
{
	struct csv_votes v;

	if (!csv_corosync_votes(&v))
		return json_null();
	return json_pack("{sI sI sI ss? ss?}", "votes", (json_int_t)v.total, "expected_votes", (json_int_t)v.expected,
			 "needed_votes", (json_int_t)v.needed, "witness", *v.host ? v.host : NULL, "witness_state",
			 csv_witness_states[v.witness]);
}

static json_t *add_list(json_t *result, const char *key)
{
	json_object_set_new(result, key, json_array());
	return json_object_get(result, key);
}

/* A csvfs that does not answer is an error, but what the others said is shown all the same. */
enum csv_err csv_cmd_status(struct csv_call *c)
{
	CSV_ANSWER(a);
	enum csv_err err = csv_ask(c, &a, CSV_REQUEST(CSV_MSG_STATUS, .status.fences = 1), &c->why);
	json_t *waits, *fences, *remounts;

	if (!a.client)
		return err;
	if (!err) /* A csvlockd of the first release refuses this. */
		csv_ask(c, &a, CSV_REQUEST(CSV_MSG_WAIT_LIST), NULL);
	c->result = json_pack("{snso}", "node", "volumes", volumes_json(&a));
	csv_answer_each(&a, CSV_MSG_STATUS_NODE, m)
		if (m->node.self)
			json_object_set_new(c->result, "node", self_json(&m->node, &a.welcome));
	waits = add_list(c->result, "waiting_for");
	csv_answer_each(&a, CSV_MSG_WAIT_ITEM, m)
		json_array_append_new(waits, wait_json(&m->wait));
	json_object_set_new(c->result, "quorum", quorum_json());
	json_object_set_new(c->result, "nodes",
			    cluster_json(c, &a, csv_json_text(json_object_get(c->result, "node"), "name")));
	fences = add_list(c->result, "last_fences");
	remounts = add_list(c->result, "remounts");
	csv_answer_each(&a, CSV_MSG_STATUS_FENCE, m) {
		if (m->out.fence.incarnation)
			json_array_append_new(fences, fence_json(&m->out));
		if (*m->out.wait.text)
			json_array_append_new(remounts, remount_json(&m->out));
	}
	if (err == CSV_TIMEOUT)
		csv_fail(&c->why, err, "see csvfs's log", "the csvfs process of a volume does not answer");
	return err;
}

enum csv_err csv_cmd_volume_list(struct csv_call *c)
{
	CSV_ANSWER(a);
	enum csv_err err = csv_ask(c, &a, CSV_REQUEST(CSV_MSG_STATUS), &c->why);

	if (!err && csv_answer_next(&a, CSV_MSG_STATUS_VOLUME, NULL))
		csv_ask(c, &a, CSV_REQUEST(CSV_MSG_WAIT_LIST), NULL);
	if (a.client)
		c->result = json_pack("{so}", "volumes", volumes_json(&a));
	return err;
}

enum csv_err csv_cmd_node_list(struct csv_call *c)
{
	CSV_ANSWER(a);
	enum csv_err err = csv_ask(c, &a, CSV_REQUEST(CSV_MSG_NODE_LIST), &c->why);
	json_t *volumes;

	if (a.client)
		c->result = json_pack("{so}", "nodes", nodes_json(&a));
	if (err)
		return err;
	/* Whose key stands is the LUN's to say. Without an answer it is not known, and the list as good as before. */
	csv_ask(c, &a, CSV_REQUEST(CSV_MSG_STATUS), NULL);
	volumes = volumes_json(&a);
	csv_nodes_registered(json_object_get(c->result, "nodes"), volumes);
	json_decref(volumes);
	return CSV_OK;
}
