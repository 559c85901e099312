/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm cluster init and cluster join. Both check everything first, and can be run again after an interruption. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "lib/text/json.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/setup/address.h"
#include "tools/csvadm/setup/dlm.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/open_iscsi.h"
#include "tools/csvadm/setup/services.h"
#include "tools/csvadm/setup/spread.h"

struct wish {
	const char *operand; /* the cluster's name or a member's address; may be NULL */
	struct csv_coro_node node;
	bool named; /* node.name comes from --name */
	char migration_address[CSV_CORO_ADDRESS_SIZE];
	enum { LOCK_AS_IT_IS, LOCK_CPG, LOCK_DLM } lock;
	json_t *volumes; /* that a joining node gets: see spread.h */
};

static enum csv_err parse(struct csv_call *c, struct wish *w)
{
	char host[256] = "";
	const char *name = csv_value(c, "--name") ?: host;

	csv_given_each(c, g) {
		if (g->option->key == 'a')
			TRY(csv_address_given("--address", g->value, w->node.address[0], &c->why));
		else if (g->option->key == 'm')
			TRY(csv_address_given("--migration-address", g->value, w->migration_address, &c->why));
		else if (g->option->key == 'l' && !csv_has_word("cpg,dlm", g->value))
			return csv_usage(c, "--lock takes cpg or dlm");
		else if (g->option->key == 'l')
			w->lock = strcmp(g->value, "dlm") ? LOCK_CPG : LOCK_DLM;
	}
	w->operand = c->argv[1];
	w->named = name != host;
	gethostname(host, sizeof(host) - 1);
	host[strcspn(host, ".")] = 0;
	snprintf(w->node.name, sizeof(w->node.name), "%.63s", name);
	return csv_check_name(c, "node", name, CSV_NODENAME_MAX);
}

/* A node that is already in the list keeps its name and address. */
static enum csv_err refuse_other_identity(struct csv_call *c, const struct wish *w, const struct csv_coro_node *self)
{
	char address[CSV_CORO_ADDRESS_SIZE] = "";

	csv_address_is_local(self->address[0], address);
	if ((w->named && strcmp(w->node.name, self->name) != 0) ||
	    (*w->node.address[0] && strcmp(w->node.address[0], address) != 0))
		return csv_fail(&c->why, CSV_EXIST, "omit --name and --address, or leave the cluster first",
				"this node is already in the node list, as %s with the address %s", self->name,
				self->address[0]);
	return CSV_OK;
}

/* An option comes first, then the node's present setting, then the route to `peer`, then the cluster address. */
static enum csv_err choose_migration(struct csv_call *c, const struct wish *w, const struct csv_setup *s,
				     const char *peer, const struct csv_coro_node *self, struct csv_migration_conf *m)
{
	*m = s->migration;
	if (!*m->tls)
		snprintf(m->tls, sizeof(m->tls), "yes");
	if (*w->migration_address)
		memcpy(m->address, w->migration_address, sizeof(m->address));
	if (*m->address || (*peer && csv_address_towards(peer, m->address)) ||
	    (self && csv_address_is_local(self->address[0], m->address)))
		return CSV_OK;
	return csv_fail(&c->why, CSV_USAGE, "give --migration-address",
			"cannot find this node's address for migrations");
}

/* A volume keeps its lock engine while any node has it mounted, so the DLM goes only from a node without mounts. */
static enum csv_err check_lock(struct csv_call *c, const struct wish *w)
{
	if (w->lock == LOCK_DLM)
		return csv_dlm_may_set_up(&c->why);
	if (w->lock == LOCK_AS_IT_IS || !csv_dlm_is_set_up())
		return CSV_OK;
	TRY(csv_setup_refuse_mounts(c, "umount", "turn the DLM off", &c->why));
	return csv_dlm_wait_unused(c);
}

static enum csv_err finish(struct csv_call *c, const struct wish *w, const struct csv_setup *old, const char *cluster,
			   uint64_t version, bool quorum)
{
	enum csv_err err = csv_setup_start(c, old, version);
	struct csv_votes votes;

	/* corosync-qdevice ends if corosync does not answer yet. */
	if (!err)
		err = csv_services_wait(c, cluster, false);
	if (!err && old->kind != CSV_SETUP_FOREIGN && csv_corosync_votes(&votes) && votes.witness != CSV_WITNESS_NONE)
		err = csv_service_start(c, CSV_QDEVICE, false);
	if (!err && quorum)
		err = csv_services_wait(c, cluster, true);
	if (!err && w->lock != LOCK_AS_IT_IS)
		err = w->lock == LOCK_DLM ? csv_dlm_set_up(c) : csv_dlm_take_down(c);
	return err ? err : csv_setup_report(c);
}

/* ---- a cluster that someone else has set up ---- */

/* `member` is the node that supplies the TLS key. Without one, this node keeps its key or makes one. */
static enum csv_err adopt(struct csv_call *c, const struct wish *w, struct csv_setup *s, const char *cluster,
			  const struct csv_peer *member)
{
	const struct csv_corosync *live = &s->live;
	const struct csv_coro_node *self = live->self < live->conf.count ? &live->conf.node[live->self] : NULL;
	struct csv_migration_conf m;
	enum csv_err err = CSV_OK;

	if (!live->running || csv_coroconf_is_sample(&live->conf))
		return csv_fail(&c->why, CSV_NOCLUSTER,
				"restart corosync to adopt that cluster, or move the file away to replace it",
				CSV_COROSYNC_CONF " describes a cluster that is not running on this node");
	if (cluster && strcmp(cluster, live->conf.cluster) != 0)
		return csv_fail(&c->why, CSV_OTHERCLUSTER, "run csvadm cluster init without a name to adopt it",
				"this node belongs to the corosync cluster %s, and not to %s", live->conf.cluster,
				cluster);
	if (self)
		err = refuse_other_identity(c, w, self);
	if (!err)
		err = choose_migration(c, w, s, member ? csv_peer_text(member, "migration_address") : "", self, &m);
	if (err)
		return err;
	if (member) {
		snprintf(m.tls, sizeof(m.tls), "%s", csv_peer_text(member, "tls"));
		snprintf(s->keys.tls, sizeof(s->keys.tls), "%s", csv_peer_text(member, "tls_key"));
	} else if (!*s->keys.tls && live->conf.count > 1) {
		csv_warning(c, "run csvadm cluster join %s on each other node, so that all have the same migration key",
			    self ? self->address[0] : m.address);
	}
	csv_setup_make_keys(&s->keys);
	err = csv_setup_write_migration(&m, s->keys.tls, &c->why);
	return err ? err : finish(c, w, s, live->conf.cluster, 0, false);
}

/* ---- cluster init ---- */

static enum csv_err create(struct csv_call *c, struct wish *w, struct csv_setup *s)
{
	struct csv_migration_conf m;
	char id[CSV_SETUP_ID_SIZE], *text;
	enum csv_err err;

	if (!w->operand)
		return csv_usage(c, "a new cluster needs a name");
	err = csv_setup_refuse_mounts(c, "volume remove", "create a cluster", &c->why);
	if (!err && !*w->node.address[0])
		err = csv_address_default(w->node.name, w->node.address[0], &c->why);
	if (!err)
		err = choose_migration(c, w, s, "", &w->node, &m);
	if (err)
		return err;
	w->node.id = 1;
	csv_setup_make_id(id);
	text = csv_coroconf_create(w->operand, id, &w->node);
	csv_setup_make_keys(&s->keys);
	err = text ? csv_setup_write_migration(&m, s->keys.tls, &c->why) : CSV_NOMEM;
	if (!err)
		err = csv_setup_write_cluster(s, text, &s->keys, &c->why);
	free(text);
	return err ? err : finish(c, w, s, w->operand, 0, true);
}

/* New keys are made only while the node is alone: otherwise they would differ from those of the other nodes. */
static enum csv_err resume(struct csv_call *c, const struct wish *w, struct csv_setup *s)
{
	const struct csv_coro_node *self = csv_setup_self(&s->file);
	struct csv_migration_conf m;
	enum csv_err err;

	if (w->operand && strcmp(w->operand, s->file.cluster) != 0)
		return csv_fail(&c->why, CSV_OTHERCLUSTER, "run csvadm cluster leave first",
				"this node already belongs to the cluster %s", s->file.cluster);
	if (!self)
		return csv_fail(&c->why, CSV_NOCLUSTER, "restore the address, or run csvadm cluster leave --local",
				"this node has none of the addresses in " CSV_COROSYNC_CONF);
	if (s->file.count > 1 && (!*s->keys.tls || !*s->keys.corosync))
		return csv_fail(&c->why, CSV_NOENT, "run csvadm cluster join with another node's address to fetch it",
				"%s is missing", *s->keys.tls ? CSV_COROSYNC_KEY : CSV_TLS_KEY_FILE);
	err = refuse_other_identity(c, w, self);
	if (!err)
		err = choose_migration(c, w, s, "", self, &m);
	csv_setup_make_keys(&s->keys);
	if (!err)
		err = csv_setup_write_migration(&m, s->keys.tls, &c->why);
	if (!err)
		err = csv_setup_write_cluster(s, s->text, &s->keys, &c->why);
	return err ? err : finish(c, w, s, s->file.cluster, 0, s->file.count == 1);
}

enum csv_err csv_cmd_cluster_init(struct csv_call *c)
{
	struct csv_setup s = { 0 };
	struct wish w = { 0 };
	enum csv_err err = parse(c, &w);
	bool had_dlm = csv_dlm_is_set_up();
	int lock = -1;

	if (!err && w.operand)
		err = csv_check_name(c, "cluster", w.operand, CSV_CLUSTER_MAX);
	if (!err)
		err = csv_etc_lock(&lock, &c->why);
	if (!err)
		err = csv_setup_load(&s, &c->why);
	if (!err)
		err = check_lock(c, &w);
	if (!err && s.kind == CSV_SETUP_FOREIGN)
		err = adopt(c, &w, &s, w.operand, NULL);
	else if (!err)
		err = s.kind == CSV_SETUP_MANAGED ? resume(c, &w, &s) : create(c, &w, &s);
	if (!err && s.kind == CSV_SETUP_MANAGED && s.file.count > 1 && had_dlm != csv_dlm_is_set_up())
		csv_warning(c, "run csvadm cluster init --lock %s on each other node too", had_dlm ? "cpg" : "dlm");
	if (lock >= 0)
		close(lock);
	free(s.text);
	return err;
}

/* ---- cluster join ---- */

/* The new node needs an address on each of corosync's links. */
static enum csv_err describe_new_node(struct csv_call *c, struct csv_coro_node *node, struct csv_coroconf *conf)
{
	const struct csv_coro_node *other = &conf->node[0], *namesake = csv_coroconf_find(conf, node->name);

	if (namesake)
		return csv_fail(&c->why, CSV_EXIST, "choose another --name, or run csvadm cluster remove on a member",
				"the cluster already has a node %s, at %s", namesake->name, namesake->address[0]);
	if (conf->count == CSV_CORO_NODES)
		return csv_fail(&c->why, CSV_BUSY, "", "the cluster already has %d nodes", CSV_CORO_NODES);
	for (int link = 0; link < CSV_CORO_LINKS; link++)
		if (*other->address[link] && !*node->address[link] &&
		    !csv_address_towards(other->address[link], node->address[link]))
			return csv_fail(&c->why, CSV_UNREACH, "connect this node to that network",
					"there is no route to %s, the address of %s on corosync's link %d",
					other->address[link], other->name, link);
	if (!strchr(node->address[0], ':') != !strchr(other->address[0], ':'))
		return csv_fail(&c->why, CSV_USAGE, "use IPv4 on all nodes, or IPv6 on all",
				"%.50s and %.50s are of different address families", node->address[0],
				other->address[0]);
	for (unsigned i = 0; i < conf->count; i++)
		if (conf->node[i].id >= node->id)
			node->id = conf->node[i].id + 1;
	return CSV_OK;
}

static enum csv_err join_managed(struct csv_call *c, struct wish *w, struct csv_peers *p, const struct csv_peer *member)
{
	const struct csv_coro_node *self;
	struct csv_migration_conf m;
	struct csv_cluster_keys keys;
	enum csv_err err = csv_peers_consider(p, csv_peer_text(member, "conf"), csv_peer_text(member, "corosync_key"));

	if (!err)
		err = csv_peers_lock(p, NULL);
	self = csv_setup_self(&p->conf);
	if (!err && (!self || p->local.kind == CSV_SETUP_NONE))
		err = csv_setup_refuse_mounts(c, "volume remove", "join a cluster", &c->why);
	if (err)
		return err;
	err = self ? refuse_other_identity(c, w, self) : describe_new_node(c, &w->node, &p->conf);
	if (!err && p->conf.has_witness)
		err = csv_service_check_qdevice(&c->why);
	if (!err)
		err = choose_migration(c, w, &p->local, csv_peer_text(member, "migration_address"),
				       self ? self : &w->node, &m);
	if (!err && !self)
		err = csv_peers_change(p, &w->node);
	if (err)
		return err;
	snprintf(m.tls, sizeof(m.tls), "%s", csv_peer_text(member, "tls"));
	snprintf(keys.tls, sizeof(keys.tls), "%s", csv_peer_text(member, "tls_key"));
	memcpy(keys.corosync, p->key, sizeof(keys.corosync));
	/* corosync.conf comes last here: once it is written, this node counts on being in the list of the others. */
	err = csv_setup_write_migration(&m, keys.tls, &c->why);
	if (!err)
		err = csv_peers_write(p);
	if (!err)
		err = csv_setup_write_cluster(&p->local, p->text, &keys, &c->why);
	if (!err)
		err = csv_peers_reload(p);
	return err ? err : finish(c, w, &p->local, p->conf.cluster, p->conf.version, true);
}

/* The node follows the member's choice of the DLM and its volumes. */
static enum csv_err check_stack(struct csv_call *c, struct wish *w, const struct csv_peer *member)
{
	w->lock = csv_json_is(member->state, "lock", "dlm") ? LOCK_DLM : LOCK_AS_IT_IS;
	w->volumes = json_incref(json_object_get(member->state, "volumes"));
	TRY(check_lock(c, w));
	for (size_t i = 0; i < json_array_size(w->volumes); i++)
		TRY(csv_open_iscsi_check(csv_json_text(json_array_get(w->volumes, i), "url"), &c->why));
	return CSV_OK;
}

static enum csv_err add_volumes(struct csv_call *c, const struct wish *w)
{
	for (size_t i = 0; i < json_array_size(w->volumes); i++) {
		json_t *volume = json_array_get(w->volumes, i);
		enum csv_err err;

		json_object_set_new(volume, "yes", json_boolean(csv_flag(c, "--yes")));
		err = csv_volume_receive(c, volume);
		if (err) {
			csv_warning(c, "this node has joined, but lacks the volume on %s; run the command again for it",
				    csv_json_text(volume, "dir"));
			return err;
		}
	}
	return CSV_OK;
}

static enum csv_err join(struct csv_call *c, struct wish *w, struct csv_peers *p)
{
	struct csv_peer *member;
	enum csv_err err = csv_peers_connect(p, w->operand, &member);
	const char *cluster = err ? "" : csv_peer_text(member, "cluster");

	if (err)
		return err;
	if (!*cluster || !*csv_peer_text(member, "tls_key"))
		return csv_fail(&c->why, CSV_NOCLUSTER, "run csvadm cluster init there first",
				"%.100s is not a node of a csvfs cluster", w->operand);
	TRY(check_stack(c, w, member));
	if (p->local.kind == CSV_SETUP_FOREIGN) {
		err = csv_etc_lock(&p->local_lock, &c->why);
		return err ? err : adopt(c, w, &p->local, cluster, member);
	}
	if (!*csv_peer_text(member, "conf"))
		return csv_fail(
		    &c->why, CSV_FOREIGN,
		    "add this node to corosync with the tools that made the cluster, and run the command again",
		    "csvadm does not manage the corosync configuration of the cluster %s", cluster);
	if (!*csv_peer_text(member, "corosync_key"))
		return csv_fail(&c->why, CSV_NOENT, "join through another node", "%.100s has no " CSV_COROSYNC_KEY,
				w->operand);
	return join_managed(c, w, p, member);
}

enum csv_err csv_cmd_cluster_join(struct csv_call *c)
{
	struct csv_peers *p = NULL;
	struct wish w = { 0 };
	enum csv_err err = parse(c, &w);

	if (!err && !strncmp(w.operand, "root@", strlen("root@")))
		w.operand += strlen("root@");
	if (!err)
		err = csv_peers_open(c, &p);
	if (!err)
		err = join(c, &w, p);
	csv_peers_close(p);
	if (!err)
		err = add_volumes(c, &w);
	if (err)
		json_decrefp(&c->result);
	json_decref(w.volumes);
	return err;
}
