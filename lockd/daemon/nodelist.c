/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The node list and the timeouts from corosync's cmap.  They change with corosync-cfgtool -R.
 *
 * The keys are read once; after that a copy is kept up to date from cmap's notifications alone.  corosync answers no
 * request while it synchronises a ring, which can take 30 s with a quorum device, and the loop must not wait for that.
 */
#include <corosync/cmap.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/env.h"
#include "lockd/daemon/corosync.h"

#define NODE_PREFIX "nodelist.node."
/* Nodes that are remembered as having been configured; the oldest entry is overwritten. */
#define KNOWN_MAX (4 * CSV_NODES_MAX)

static const char *const prefixes[] = {
	NODE_PREFIX,
	"totem.cluster_name",
	"totem.csvfs_id",
	"quorum.two_node",
	"runtime.config.totem.token",
	"runtime.config.totem.consensus",
	"config.reload_in_progress",
};

struct entry {
	uint32_t nodeid; /* 0: no node at this position */
	uint32_t votes;
	bool has_votes;
	char name[CSV_NODENAME_MAX + 1];
};

static struct {
	bool open, polled;
	cmap_handle_t handle;
	int fd;
	struct entry entry[CSV_NODES_MAX]; /* by position in the list */
	char cluster[CSV_CLUSTER_MAX + 1];
	char cluster_id[sizeof(((struct csv_msg_welcome *)0)->cluster_id) + 1];
	uint32_t two_node, token, consensus, reloading;
} self;

static uint32_t known[KNOWN_MAX];
static unsigned nknown;

bool csv_nodelist_knew(uint32_t nodeid)
{
	for (unsigned i = 0; i < nknown && i < KNOWN_MAX; i++) {
		if (known[i] == nodeid)
			return true;
	}
	return false;
}

void csv_nodelist_cluster_id(struct csv_msg_welcome *welcome)
{
	memcpy(welcome->cluster_id, self.cluster_id, sizeof(welcome->cluster_id));
}

/* False, and *to is 0, if the key was deleted or is no number. */
static bool get_number(const struct cmap_notify_value *v, uint32_t *to)
{
	*to = 0;
	if (v->type == CMAP_VALUETYPE_UINT8 && v->len == 1)
		*to = *(const uint8_t *)v->data;
	else if (v->type == CMAP_VALUETYPE_UINT32 && v->len == sizeof(*to))
		memcpy(to, v->data, sizeof(*to));
	else
		return false;
	return true;
}

/* Empty if the key was deleted, is no string or is too long. */
static void get_string(const struct cmap_notify_value *v, char *to, size_t size)
{
	size_t len = v->type == CMAP_VALUETYPE_STRING && v->len ? strnlen(v->data, v->len) : 0;

	memset(to, 0, size);
	if (len && len < size)
		memcpy(to, v->data, len);
}

/* key: what follows NODE_PREFIX, such as "2.name". */
static void note_node_key(const char *key, const struct cmap_notify_value *v)
{
	char *field;
	unsigned long at = strtoul(key, &field, 10);

	if (field == key || at >= CSV_NODES_MAX)
		return;
	if (!strcmp(field, ".nodeid"))
		get_number(v, &self.entry[at].nodeid);
	else if (!strcmp(field, ".quorum_votes"))
		self.entry[at].has_votes = get_number(v, &self.entry[at].votes);
	else if (!strcmp(field, ".name"))
		get_string(v, self.entry[at].name, sizeof(self.entry[at].name));
}

static void note_key(const char *key, const struct cmap_notify_value *v)
{
	if (!strncmp(key, NODE_PREFIX, strlen(NODE_PREFIX)))
		note_node_key(key + strlen(NODE_PREFIX), v);
	else if (!strcmp(key, "totem.cluster_name"))
		get_string(v, self.cluster, sizeof(self.cluster));
	else if (!strcmp(key, "totem.csvfs_id"))
		get_string(v, self.cluster_id, sizeof(self.cluster_id));
	else if (!strcmp(key, "quorum.two_node"))
		get_number(v, &self.two_node);
	else if (!strcmp(key, "runtime.config.totem.token"))
		get_number(v, &self.token);
	else if (!strcmp(key, "runtime.config.totem.consensus"))
		get_number(v, &self.consensus);
	else if (!strcmp(key, "config.reload_in_progress"))
		get_number(v, &self.reloading);
}

static void on_change(cmap_handle_t h, cmap_track_handle_t track, int32_t event, const char *key,
		      struct cmap_notify_value now, struct cmap_notify_value before, void *arg)
{
	note_key(key, event == CMAP_TRACK_DELETE ? &(struct cmap_notify_value){ 0 } : &now);
}

/* Tracking starts before the keys are read, so no change is missed. */
static bool follow(const char *prefix)
{
	int32_t events = CMAP_TRACK_ADD | CMAP_TRACK_DELETE | CMAP_TRACK_MODIFY | CMAP_TRACK_PREFIX;
	char key[CMAP_KEYNAME_MAXLEN + 1], data[256];
	struct cmap_notify_value v = { .data = data };
	cmap_track_handle_t track;
	cmap_iter_handle_t iter;
	cs_error_t rc;

	if (cmap_track_add(self.handle, prefix, events, on_change, NULL, &track) != CS_OK ||
	    cmap_iter_init(self.handle, prefix, &iter) != CS_OK)
		return false;
	while ((rc = cmap_iter_next(self.handle, iter, key, &v.len, &v.type)) == CS_OK) {
		if (v.len > sizeof(data))
			continue;
		rc = cmap_get(self.handle, key, data, &v.len, &v.type);
		if (rc == CS_OK)
			note_key(key, &v);
		else if (rc != CS_ERR_NOT_EXIST)
			break;
	}
	cmap_iter_finalize(self.handle, iter);
	return rc == CS_ERR_NO_SECTIONS;
}

static void fill_nodes(struct csv_machine_cfg *cfg)
{
	cfg->nnodes = 0;
	memset(cfg->node, 0, sizeof(cfg->node));
	for (const struct entry *e = self.entry; e < self.entry + CSV_NODES_MAX; e++) {
		struct csv_machine_node *n = &cfg->node[cfg->nnodes];

		if (!e->nodeid)
			continue;
		cfg->nnodes++;
		n->nodeid = e->nodeid;
		n->votes = e->has_votes ? e->votes : 1;
		if (*e->name)
			memcpy(n->name, e->name, sizeof(n->name));
		else
			snprintf(n->name, sizeof(n->name), "node%u", n->nodeid);
		if (!csv_nodelist_knew(n->nodeid))
			known[nknown++ % KNOWN_MAX] = n->nodeid;
	}
	cfg->two_node = self.two_node && cfg->nnodes == 2;
}

static bool lists_self(const struct csv_machine_cfg *cfg)
{
	for (unsigned i = 0; i < cfg->nnodes; i++) {
		if (cfg->node[i].nodeid == cfg->nodeid)
			return true;
	}
	return false;
}

/* The token timeout grows with the number of nodes. */
static void update_detect(struct csv_daemon *d)
{
	struct csv_why why;

	csv_why_init(&why);
	if (csv_conf_detect(self.token, self.consensus, &d->conf.detect_ms, &why) == CSV_OK)
		return;
	d->conf.detect_ms = CSV_DETECT_MAX_MS;
	csv_warn("%s; %s", why.text, why.hint);
}

static void update_nodes(struct csv_daemon *d)
{
	struct csv_machine_cfg *cfg = &d->conf.machine, now = *cfg;

	fill_nodes(&now);
	if (now.two_node == cfg->two_node && !memcmp(now.node, cfg->node, sizeof(now.node)))
		return;
	if (!lists_self(&now)) {
		csv_warn("this node is no longer in corosync's node list; unmount its volumes and stop corosync here");
		return;
	}
	*cfg = now;
	csv_info("corosync's node list has changed: %u nodes", cfg->nnodes);
	csv_driver_step(d, &(struct csv_event){ .type = CSV_EV_NODES, .cfg = cfg });
	csv_verdict_recount(d);
}

static int32_t on_readable(int32_t fd, int32_t revents, void *arg)
{
	cs_error_t rc = CS_ERR_LIBRARY;

	if (!(revents & (POLLHUP | POLLERR | POLLNVAL)))
		rc = cmap_dispatch(self.handle, CS_DISPATCH_ALL);
	if (rc != CS_OK && rc != CS_ERR_TRY_AGAIN) {
		csv_error("corosync has gone (cmap error %d): cluster state is dropped", (int)rc);
		csv_driver_cluster_lost(arg);
		return -1;
	}
	if (!self.reloading) {
		update_detect(arg);
		update_nodes(arg);
	}
	return 0;
}

static enum csv_err fill_conf(struct csv_daemon_conf *conf, struct csv_why *why)
{
	struct csv_machine_cfg *cfg = &conf->machine;

	memset(cfg, 0, sizeof(*cfg));
	fill_nodes(cfg);
	memcpy(cfg->cluster, self.cluster, sizeof(cfg->cluster));
	cfg->reattach_ms = conf->reattach_ms;
	cfg->isolation_ms = conf->isolation_ms;
	cfg->beat_ms = CSV_GROUP_BEAT_MS;
	cfg->evict_ms = conf->evict_ms;
	csv_env_system()->random(csv_env_system(), &cfg->boot, sizeof(cfg->boot));
	if (!cfg->nnodes || !cfg->cluster[0])
		return csv_fail(why, CSV_NOCLUSTER,
				"give cluster_name and a nodelist with nodeid and name for each node",
				"corosync.conf has no node list or no cluster name");
	if (!self.token || !self.consensus)
		return csv_fail(why, CSV_NOCLUSTER, "update corosync", "corosync does not tell its token time-out");
	return csv_conf_detect(self.token, self.consensus, &conf->detect_ms, why);
}

enum csv_err csv_nodelist_open(struct csv_daemon *d, struct csv_why *why)
{
	enum csv_err err;
	bool good;

	memset(&self, 0, sizeof(self));
	self.open = cmap_initialize(&self.handle) == CS_OK;
	good = self.open && cmap_fd_get(self.handle, &self.fd) == CS_OK;
	for (size_t i = 0; good && i < sizeof(prefixes) / sizeof(prefixes[0]); i++)
		good = follow(prefixes[i]);
	if (!good)
		return csv_fail(why, CSV_NOCLUSTER, "start corosync", "corosync does not answer");
	err = fill_conf(&d->conf, why);
	if (!err)
		self.polled = !qb_loop_poll_add(d->loop, QB_LOOP_HIGH, self.fd, POLLIN, d, on_readable);
	return err;
}

void csv_nodelist_close(struct csv_daemon *d)
{
	if (self.polled)
		qb_loop_poll_del(d->loop, self.fd);
	if (self.open)
		cmap_finalize(self.handle);
	self.open = self.polled = false;
}
