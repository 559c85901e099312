/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The relay runs in csvfs, so it serves only this volume's portals, ends with the mount, and outlives a restart of
 * csvlockd.  Its secret goes to the members through corosync, and is replaced whenever one of the volume's nodes
 * leaves.
 */
#include "fs/ctl/redirect.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/log.h"
#include "lib/net/relay.h"

#define REFUSAL_LOG_S 60u /* at most one line in so long */

struct path_list {
	struct csv_msg_path path[CSV_NODES_MAX];
	unsigned n;
};

struct csv_redirect {
	struct csv_link *l;
	_Atomic uint64_t next_refusal_s;

	/* of the thread that reads csvlockd's records */
	struct csv_relay_server *server; /* NULL: none */
	struct path_list coming;

	pthread_mutex_t lock; /* covers all below; taken before the link's */
	struct csv_msg_path own;
	bool announced;
	struct path_list all;
};

static_assert(sizeof(((struct csv_msg_path *)0)->secret) == CSV_RELAY_SECRET, "the record has room for the secret");

/* ---- this node's relay ---- */

static unsigned portals(void *arg, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE])
{
	const struct csv_redirect *r = arg;
	struct csv_bdev *dev = r->l->m->dev;

	return dev->ops->portals ? dev->ops->portals(dev, list) : 0;
}

static void report(void *arg, const char *client, const char *portal)
{
	struct csv_redirect *r = arg;
	uint64_t now_s = csv_mono_ns() / 1000000000;

	if (portal) {
		csv_info("relaying I/O from %s to the portal %s", client, portal);
	} else if (now_s >= r->next_refusal_s) {
		r->next_refusal_s = now_s + REFUSAL_LOG_S;
		csv_warn("the relay refused %s, which did not prove that it is a member of the cluster", client);
	}
}

/* With the lock. */
static void send_own(struct csv_redirect *r)
{
	if (r->announced)
		csv_link_send(r->l, &(struct csv_msg){ .type = CSV_MSG_PATH, .path = r->own });
}

static void renew_secret(struct csv_redirect *r)
{
	pthread_mutex_lock(&r->lock);
	csv_relay_new_secret(r->server, r->own.secret);
	send_own(r);
	pthread_mutex_unlock(&r->lock);
}

/* An empty address only stops the relay. */
static void listen_at(struct csv_redirect *r, const char *address)
{
	const struct csv_relay_owner owner = { .portals = portals, .report = report, .arg = r };
	unsigned port = 0;
	int err;

	csv_relay_stop(r->server);
	r->server = NULL;
	err = *address ? csv_relay_start(address, &port, &owner, &r->server) : 0;
	if (err)
		csv_warn("other nodes cannot redirect their I/O through this one, because it cannot listen at %s: %s; "
			 "check [migration] address in csvfs.conf",
			 address, strerror(err));
	pthread_mutex_lock(&r->lock);
	snprintf(r->own.address, sizeof(r->own.address), "%s", address);
	r->own.port = err ? 0 : port;
	pthread_mutex_unlock(&r->lock);
	if (!r->server)
		return;
	csv_info("the relay for redirected I/O listens at %s, port %u", address, port);
	renew_secret(r);
}

/* ---- the list of all mounts ---- */

static const struct csv_msg_path *find(const struct path_list *list, uint32_t nodeid)
{
	for (unsigned i = 0; i < list->n; i++)
		if (list->path[i].nodeid == nodeid)
			return &list->path[i];
	return NULL;
}

/* Only this thread changes `all` and the own address. */
static void take_list(struct csv_redirect *r)
{
	const struct csv_msg_path *own = find(&r->coming, r->l->m->nodeid);
	bool one_left = false;

	for (unsigned i = 0; i < r->all.n; i++)
		one_left |= !find(&r->coming, r->all.path[i].nodeid);
	pthread_mutex_lock(&r->lock);
	r->all = r->coming;
	pthread_mutex_unlock(&r->lock);
	if (own && strcmp(own->address, r->own.address) != 0)
		listen_at(r, own->address);
	else if (one_left && r->server)
		renew_secret(r);
	r->coming.n = 0;
}

void csv_redirect_record(struct csv_redirect *r, const struct csv_msg *msg)
{
	if (msg->last)
		take_list(r);
	else if (r->coming.n < CSV_NODES_MAX)
		r->coming.path[r->coming.n++] = msg->path;
}

void csv_redirect_lost(struct csv_redirect *r)
{
	r->coming.n = 0;
	pthread_mutex_lock(&r->lock);
	for (unsigned i = 0; i < r->all.n; i++)
		r->all.path[i].wants_notice = 0; /* the next csvlockd may be of a release that knows none */
	pthread_mutex_unlock(&r->lock);
}

bool csv_redirect_notice(struct csv_redirect *r, bool send)
{
	bool wanted = false;

	if (!r)
		return false;
	pthread_mutex_lock(&r->lock);
	for (unsigned i = 0; i < r->all.n; i++)
		wanted |= r->all.path[i].wants_notice && r->all.path[i].nodeid != r->l->m->nodeid;
	if (wanted && send)
		wanted = csv_link_send(r->l, &(struct csv_msg){ .type = CSV_MSG_RESET_NOTICE }) == CSV_OK;
	pthread_mutex_unlock(&r->lock);
	return wanted;
}

/* Nodes start at different places in the list, so that they do not all choose the same relay. */
unsigned csv_redirect_relay(struct csv_redirect *r, unsigned index, struct csv_relay *relay)
{
	const struct csv_msg_path *usable[CSV_NODES_MAX];
	unsigned n = 0;

	if (!r)
		return 0;
	pthread_mutex_lock(&r->lock);
	for (unsigned i = 0; *r->own.address && i < r->all.n; i++) {
		const struct csv_msg_path *p = &r->all.path[i];

		if (p->nodeid != r->l->m->nodeid && p->state == CSV_ROUTE_DIRECT && p->port)
			usable[n++] = p;
	}
	if (n && relay) {
		const struct csv_msg_path *p = usable[(index + r->l->m->nodeid) % n];

		memcpy(relay->node, p->node, sizeof(relay->node));
		memcpy(relay->secret, p->secret, sizeof(relay->secret));
		csv_tcp_address(p->address, p->port, relay->address);
	}
	pthread_mutex_unlock(&r->lock);
	return n;
}

bool csv_redirect_in_use(struct csv_redirect *r, struct csv_msg_path *user)
{
	bool used = false;

	if (!r)
		return false;
	pthread_mutex_lock(&r->lock);
	for (unsigned i = 0; i < r->all.n && !used; i++) {
		*user = r->all.path[i];
		used = user->state != CSV_ROUTE_DIRECT && user->nodeid != r->l->m->nodeid;
	}
	pthread_mutex_unlock(&r->lock);
	return used;
}

/* A mount that has not told its state, as one of release 0.1.0, is taken to have a path. */
bool csv_redirect_others_have_path(struct csv_redirect *r)
{
	int others;

	pthread_mutex_lock(&r->lock);
	pthread_mutex_lock(&r->l->lock);
	others = r->l->viewed ? __builtin_popcountll(r->l->view.live & ~(1ull << r->l->m->slot)) : CSV_SLOTS_MAX;
	pthread_mutex_unlock(&r->l->lock);
	for (unsigned i = 0; i < r->all.n; i++) {
		const struct csv_msg_path *p = &r->all.path[i];

		others -=
		    p->nodeid != r->l->m->nodeid && (p->state == CSV_ROUTE_LOST || p->state == CSV_ROUTE_RESTARTING);
	}
	pthread_mutex_unlock(&r->lock);
	return others > 0;
}

/* ---- this mount's path ---- */

void csv_redirect_announce(struct csv_redirect *r)
{
	pthread_mutex_lock(&r->lock);
	r->announced = true;
	r->own.wants_notice = r->l->m->dev->ops->hear_notice != NULL;
	send_own(r);
	pthread_mutex_unlock(&r->lock);
}

void csv_redirect_set_state(struct csv_redirect *r, enum csv_route state)
{
	if (!r)
		return;
	pthread_mutex_lock(&r->lock);
	if (r->own.state != state) {
		r->own.state = state;
		send_own(r);
	}
	pthread_mutex_unlock(&r->lock);
}

struct csv_redirect *csv_redirect_new(struct csv_link *l)
{
	struct csv_redirect *r = calloc(1, sizeof(*r));

	if (!r)
		return NULL;
	r->l = l;
	r->own.state = CSV_ROUTE_DIRECT;
	pthread_mutex_init(&r->lock, NULL);
	return r;
}

void csv_redirect_free(struct csv_redirect *r)
{
	if (!r)
		return;
	csv_relay_stop(r->server);
	pthread_mutex_destroy(&r->lock);
	free(r);
}
