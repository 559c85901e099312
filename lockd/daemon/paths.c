/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lockd/daemon/paths.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/types.h"
#include "lib/base/clock.h"
#include "lockd/vm/facts.h"

/* The body of a message.  A later version may append to it. */
struct wire {
	uint8_t uuid[16];
	uint8_t secret[32];
	csv_le32 state, port;
	char address[64];
	csv_le32 wants_notice, lun_crc; /* not before release 0.4.0 */
};
static_assert(sizeof(struct wire) == 128, "128 bytes on the wire");

/* One of this node's mounts.  It outlives its csvfs until the group has been told. */
struct own {
	struct csv_list link;
	uint64_t peer; /* 0: it has gone */
	bool unsent;
	struct wire wire;
};

static struct csv_list known = CSV_LIST_INIT(known), owns = CSV_LIST_INIT(owns);

const struct csv_known_path *csv_paths_next(const uint8_t *uuid, const struct csv_known_path *before)
{
	for (struct csv_list *pos = before ? before->link.next : known.next; pos != &known; pos = pos->next) {
		const struct csv_known_path *k = csv_list_entry(pos, struct csv_known_path, link);

		if (!memcmp(k->path.uuid, uuid, sizeof(k->path.uuid)))
			return k;
	}
	return NULL;
}

enum csv_route csv_paths_route(const struct csv_peer *fs)
{
	const struct csv_known_path *k = NULL;

	while ((k = csv_paths_next(fs->hello.uuid, k)))
		if (k->nodeid == fs->daemon->conf.machine.nodeid)
			return (enum csv_route)k->path.state;
	return CSV_ROUTE_NONE;
}

const char *csv_paths_dependent(const struct csv_peer *fs)
{
	const struct csv_known_path *k = NULL;
	const char *redirected = NULL;

	/* A relay goes on while the I/O of its own mount pauses. */
	if (csv_paths_route(fs) == CSV_ROUTE_NONE || csv_paths_route(fs) == CSV_ROUTE_REDIRECTED)
		return NULL;
	while ((k = csv_paths_next(fs->hello.uuid, k))) {
		if (k->nodeid != fs->daemon->conf.machine.nodeid && k->path.state == CSV_ROUTE_DIRECT && k->path.port)
			return NULL;
		if (k->path.state == CSV_ROUTE_REDIRECTED)
			redirected = k->path.node;
	}
	return redirected;
}

bool csv_paths_other_lun(const struct csv_daemon *d, const struct csv_msg_hello *h)
{
	const struct csv_known_path *k = NULL;

	while ((k = csv_paths_next(h->uuid, k)))
		if (h->lun_crc && k->lun_crc && k->lun_crc != h->lun_crc && k->nodeid != d->conf.machine.nodeid)
			return true;
	return false;
}

bool csv_paths_outage(struct csv_daemon *d, const uint8_t *uuid, uint32_t slot)
{
	const struct csv_known_path *k = NULL;
	struct csv_msg_view view = { 0 };
	int others;

	if (d->machine)
		csv_machine_view(d->machine, uuid, &view);
	if (slot >= CSV_SLOTS_MAX || !(view.live >> slot & 1))
		return false;
	others = __builtin_popcountll(view.live) - 1;
	while ((k = csv_paths_next(uuid, k)))
		others -= k->nodeid != d->conf.machine.nodeid &&
			  (k->path.state == CSV_ROUTE_LOST || k->path.state == CSV_ROUTE_RESTARTING);
	return others <= 0;
}

/* Users without root may ask, so the answer must not contain the relay's secret. */
void csv_paths_list_redirected(struct csv_peer *admin, uint64_t seq)
{
	csv_list_each(const struct csv_known_path, k, &known, link) {
		struct csv_msg msg = { .type = CSV_MSG_REDIRECT_ITEM, .seq = seq };

		if (k->path.state != CSV_ROUTE_REDIRECTED || k->nodeid == admin->daemon->conf.machine.nodeid)
			continue;
		memcpy(msg.path.uuid, k->path.uuid, sizeof(msg.path.uuid));
		memcpy(msg.path.node, k->path.node, sizeof(msg.path.node));
		csv_peer_send(admin, &msg);
	}
}

/* ---- to this node's csvfs ---- */

static void send_list(struct csv_peer *fs)
{
	const struct csv_known_path *k = NULL;

	while ((k = csv_paths_next(fs->hello.uuid, k)))
		csv_peer_send(fs, &(struct csv_msg){ .type = CSV_MSG_PATH, .path = k->path });
	csv_peer_send(fs, &(struct csv_msg){ .type = CSV_MSG_PATH, .last = 1 });
}

/* Only a csvfs that has reported its own path knows the record. */
static void send_lists(struct csv_daemon *d, const uint8_t *uuid)
{
	csv_list_each(const struct own, o, &owns, link) {
		struct csv_peer *fs =
		    memcmp(o->wire.uuid, uuid, sizeof(o->wire.uuid)) ? NULL : csv_peer_find(d, o->peer);

		if (fs)
			send_list(fs);
	}
}

/* ---- from the group ---- */

static void remove_known(struct csv_daemon *d, struct csv_known_path *k)
{
	csv_list_del(&k->link);
	send_lists(d, k->path.uuid);
	free(k);
}

static struct csv_known_path *find_or_add(const uint8_t *uuid, uint32_t nodeid)
{
	struct csv_known_path *k;

	csv_list_each(struct csv_known_path, old, &known, link) {
		if (old->nodeid == nodeid && !memcmp(old->path.uuid, uuid, sizeof(old->path.uuid)))
			return old;
	}
	k = calloc(1, sizeof(*k));
	CSV_ASSERT(k);
	k->nodeid = k->path.nodeid = nodeid;
	memcpy(k->path.uuid, uuid, sizeof(k->path.uuid));
	csv_list_push_back(&known, &k->link);
	return k;
}

void csv_paths_take(struct csv_daemon *d, uint32_t nodeid, const void *body, size_t len)
{
	struct csv_known_path *k;
	uint32_t state;
	struct wire w = { 0 };

	if (len < offsetof(struct wire, wants_notice) || !d->machine)
		return;
	memcpy(&w, body, len < sizeof(w) ? len : sizeof(w));
	state = csv_le32_get(w.state);
	k = find_or_add(w.uuid, nodeid);
	if (state == CSV_ROUTE_NONE) {
		remove_known(d, k);
		return;
	}
	if (state != k->path.state)
		k->since_ms = csv_mono_ms();
	k->path.state = state;
	k->path.port = csv_le32_get(w.port);
	k->lun_crc = csv_le32_get(w.lun_crc);
	k->path.wants_notice = csv_le32_get(w.wants_notice);
	memcpy(k->path.secret, w.secret, sizeof(w.secret));
	snprintf(k->path.address, sizeof(k->path.address), "%.63s", w.address);
	snprintf(k->path.node, sizeof(k->path.node), "%s", csv_machine_node_name(d->machine, nodeid));
	send_lists(d, w.uuid);
}

void csv_paths_take_notice(struct csv_daemon *d, uint32_t nodeid, const void *uuid, size_t len)
{
	struct csv_msg msg = { .type = CSV_MSG_RESET_NOTICE };

	if (len < sizeof(msg.path.uuid) || !d->machine || nodeid == d->conf.machine.nodeid)
		return;
	snprintf(msg.path.node, sizeof(msg.path.node), "%s", csv_machine_node_name(d->machine, nodeid));
	csv_list_each(const struct own, o, &owns, link) {
		struct csv_peer *fs = csv_peer_find(d, o->peer);

		if (fs && csv_le32_get(o->wire.wants_notice) && !memcmp(o->wire.uuid, uuid, sizeof(o->wire.uuid)))
			csv_peer_send(fs, &msg);
	}
}

void csv_paths_left(struct csv_daemon *d, uint32_t nodeid)
{
	csv_list_each_safe(struct csv_known_path, k, &known, link) {
		if (k->nodeid == nodeid)
			remove_known(d, k);
	}
}

void csv_paths_forget(void)
{
	csv_list_each_safe(struct csv_known_path, path, &known, link)
		free(path);
	csv_list_init(&known);
}

/* ---- to the group ---- */

/* In order, because a mount that has gone may have a successor. */
void csv_paths_send(struct csv_daemon *d)
{
	csv_list_each_safe(struct own, o, &owns, link) {
		if (o->unsent && !csv_facts_announce(CSV_FACTS_PATH, &o->wire, sizeof(o->wire)) && d->machine)
			return;
		o->unsent = false;
		if (!o->peer) {
			csv_list_del(&o->link);
			free(o);
		}
	}
}

void csv_paths_repeat(struct csv_daemon *d)
{
	csv_list_each(struct own, own, &owns, link)
		own->unsent = true;
	csv_paths_send(d);
}

static struct own *own_of(const struct csv_peer *fs)
{
	csv_list_each(struct own, o, &owns, link) {
		if (o->peer == fs->id)
			return o;
	}
	return NULL;
}

bool csv_paths_record(struct csv_peer *fs, const struct csv_msg *msg)
{
	const struct csv_daemon_conf *conf = &fs->daemon->conf;
	struct own *o;

	if (msg->type == CSV_MSG_RESET_NOTICE) { /* It is not repeated, because it would come too late. */
		csv_facts_announce(CSV_FACTS_RESET_NOTICE, fs->hello.uuid, sizeof(fs->hello.uuid));
		return true;
	}
	if (msg->type != CSV_MSG_PATH)
		return false;
	o = own_of(fs);
	if (!o) {
		o = calloc(1, sizeof(*o));
		CSV_ASSERT(o);
		o->peer = fs->id;
		csv_list_push_back(&owns, &o->link);
	}
	memcpy(o->wire.uuid, fs->hello.uuid, sizeof(o->wire.uuid));
	memcpy(o->wire.secret, msg->path.secret, sizeof(o->wire.secret));
	o->wire.state = csv_le32_of(msg->path.state);
	o->wire.lun_crc = csv_le32_of(fs->hello.lun_crc);
	o->wire.wants_notice = csv_le32_of(msg->path.wants_notice);
	/* The address may have changed with a restart of csvlockd, and csvfs does not listen there yet. */
	if (conf->redirect)
		sscanf(conf->migration_address + (*conf->migration_address == '['), "%63[^]]", o->wire.address);
	o->wire.port =
	    csv_le32_of(strncmp(msg->path.address, o->wire.address, sizeof(o->wire.address)) ? 0 : msg->path.port);
	o->unsent = true;
	csv_paths_send(fs->daemon);
	return true;
}

void csv_paths_restarting(struct csv_peer *fs)
{
	struct own *o = own_of(fs);

	if (!o)
		return;
	o->wire.state = csv_le32_of(CSV_ROUTE_RESTARTING);
	o->wire.port = o->wire.wants_notice = csv_le32_of(0);
	o->unsent = true;
	csv_paths_send(fs->daemon);
}

void csv_paths_peer_gone(struct csv_peer *fs)
{
	struct own *o = own_of(fs);

	if (!o)
		return;
	o->peer = 0;
	o->wire.state = csv_le32_of(CSV_ROUTE_NONE);
	o->unsent = true;
	csv_paths_send(fs->daemon);
}
