/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm status, node list, volume list: what csvlockd and the csvfs of this node tell. */
#include <string.h>
#include <uuid/uuid.h>

#include "lib/base/version.h"
#include "lib/text/json.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/setup/corosync.h"

struct answer {
	json_t *node;
	json_t *nodes;
	json_t *volumes;
	json_t *waits;
	json_t *fences, *remounts; /* NULL: they are not asked for */
	json_t *redirected;	   /* the set of other nodes that have no path of their own to some LUN */
	const struct csv_msg_welcome *w;
};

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

static void on_answer(void *arg, const struct csv_msg *msg)
{
	struct answer *a = arg;
	json_t *node;

	if (msg->type == CSV_MSG_STATUS_VOLUME) {
		json_array_append_new(a->volumes, volume_json(&msg->volume));
	} else if (msg->type == CSV_MSG_STATUS_FENCE && a->fences) {
		if (msg->out.fence.incarnation)
			json_array_append_new(a->fences, fence_json(&msg->out));
		if (*msg->out.wait.text)
			json_array_append_new(a->remounts, remount_json(&msg->out));
	} else if (msg->type == CSV_MSG_STATUS_NODE) {
		json_array_append_new(a->nodes, node_json(&msg->node));
		if (!msg->node.self)
			return;
		node = json_object();
		csv_out_str(node, "name", *msg->node.name ? msg->node.name : a->w->node);
		csv_out_u64(node, "id", msg->node.nodeid);
		json_object_set_new(node, "quorate", json_boolean(msg->node.quorate));
		csv_out_str(node, "engine", a->w->engine);
		csv_out_str(node, "cluster", a->w->cluster);
		csv_out_str(node, "state", msg->node.state);
		csv_out_str(node, "version", csv_version_reported(msg->node.version));
		json_decref(a->node);
		a->node = node;
	}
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

static void on_other_node(void *arg, const struct csv_msg *msg)
{
	struct answer *a = arg;

	if (msg->type == CSV_MSG_REDIRECT_ITEM) {
		add_redirected(a->volumes, &msg->path);
		json_object_set_new(a->redirected, msg->path.node, json_true());
	} else if (msg->type == CSV_MSG_WAIT_ITEM && a->waits) {
		json_array_append_new(a->waits, wait_json(&msg->wait));
	}
}

/* Asks csvlockd `type` and gathers all it says; also whom it waits for, if a->waits is a list. */
static enum csv_err gather(struct csv_call *c, enum csv_msg_type type, struct answer *a)
{
	struct csv_msg req = { .type = type, .status.fences = a->fences != NULL };
	struct csv_msg_welcome w;
	struct csv_client *cl;
	enum csv_err err;

	err = csv_lockd(c, &cl, &w);
	if (err)
		return err;
	a->w = &w;
	a->node = json_null();
	a->nodes = json_array();
	a->volumes = json_array();
	err = csv_client_call(cl, &req, c->timeout_ms, on_answer, a, &c->why);
	/* A csvlockd of the first release refuses this. */
	if (!err && (a->waits || json_array_size(a->volumes)))
		csv_client_call(cl, &(struct csv_msg){ .type = CSV_MSG_WAIT_LIST }, c->timeout_ms, on_other_node, a,
				NULL);
	csv_client_close(cl);
	a->w = NULL;
	return err;
}

/* All nodes, without the columns that need a question to the LUN. */
static json_t *cluster_json(struct csv_call *c, struct answer *status)
{
	struct csv_call quiet = *c;
	struct answer a = { 0 };
	json_t *node;
	size_t i;

	if (csv_json_find(status->volumes, "state", "redirected"))
		json_object_set_new(status->redirected, csv_json_text(status->node, "name"), json_true());
	gather(&quiet, CSV_MSG_NODE_LIST, &a);
	json_array_foreach(a.nodes, i, node)
	{
		json_object_del(node, "slot");
		json_object_del(node, "pr_registered");
		json_object_set_new(node, "redirected",
				    json_boolean(json_object_get(status->redirected, csv_json_text(node, "name"))));
	}
	json_decref(a.volumes);
	json_decref(a.node);
	return a.nodes ? a.nodes : json_array();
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

/* A csvfs that does not answer is an error, but what the others said is shown all the same. */
enum csv_err csv_cmd_status(struct csv_call *c)
{
	struct answer a = {
		.waits = json_array(), .redirected = json_object(), .fences = json_array(), .remounts = json_array()
	};
	enum csv_err err = gather(c, CSV_MSG_STATUS, &a);

	if (!a.volumes) {
		json_decref(a.waits);
		json_decref(a.fences);
		json_decref(a.remounts);
		json_decref(a.redirected);
		return err;
	}
	json_decref(a.nodes);
	c->result = json_object();
	json_object_set_new(c->result, "node", a.node);
	json_object_set_new(c->result, "volumes", a.volumes);
	json_object_set_new(c->result, "waiting_for", a.waits);
	json_object_set_new(c->result, "quorum", quorum_json());
	json_object_set_new(c->result, "nodes", cluster_json(c, &a));
	json_object_set_new(c->result, "last_fences", a.fences);
	json_object_set_new(c->result, "remounts", a.remounts);
	json_decref(a.redirected);
	if (err == CSV_TIMEOUT)
		csv_fail(&c->why, err, "see csvfs's log", "the csvfs process of a volume does not answer");
	return err;
}

enum csv_err csv_cmd_volume_list(struct csv_call *c)
{
	struct answer a = { 0 };
	enum csv_err err = gather(c, CSV_MSG_STATUS, &a);

	if (!a.volumes)
		return err;
	json_decref(a.nodes);
	json_decref(a.node);
	c->result = json_object();
	json_object_set_new(c->result, "volumes", a.volumes);
	return err;
}

enum csv_err csv_cmd_node_list(struct csv_call *c)
{
	struct answer a = { 0 };
	enum csv_err err = gather(c, CSV_MSG_NODE_LIST, &a);

	if (!a.nodes)
		return err;
	json_decref(a.volumes);
	json_decref(a.node);
	c->result = json_object();
	json_object_set_new(c->result, "nodes", a.nodes);
	if (err)
		return err;
	/* Whose key stands is the LUN's to say. Without an answer it is not known, and the list as good as before. */
	a = (struct answer){ 0 };
	gather(c, CSV_MSG_STATUS, &a);
	csv_why_init(&c->why);
	if (!a.volumes)
		return CSV_OK;
	csv_nodes_registered(json_object_get(c->result, "nodes"), a.volumes);
	json_decref(a.nodes);
	json_decref(a.node);
	json_decref(a.volumes);
	return CSV_OK;
}
