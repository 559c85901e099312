/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Between the pure machine and the world: events in, actions out, timers. */
#include <stdlib.h>
#include <string.h>

#include "lib/host/host.h"
#include "lockd/daemon/corosync.h"
#include "lockd/daemon/daemon.h"
#include "lockd/daemon/dlm.h"
#include "lockd/daemon/reserve.h"
#include "lockd/vm/facts.h"
#include "lockd/vm/handoff.h"

/* How often a missing corosync is tried again. */
#define RECONNECT_NS (500 * CSV_NS_PER_MS)

struct timer {
	struct csv_list link;
	struct csv_daemon *daemon;
	uint64_t id;
	qb_loop_timer_handle handle;
};

static void on_timer(void *arg)
{
	struct timer *t = arg;
	struct csv_daemon *d = t->daemon;
	struct csv_event ev = { .type = CSV_EV_TIMER, .timer = t->id };

	csv_list_del(&t->link);
	free(t);
	csv_driver_step(d, &ev);
}

void csv_driver_soon(struct csv_daemon *d, void (*fn)(void *d))
{
	qb_loop_timer_handle unused;

	CSV_ASSERT(!qb_loop_timer_add(d->loop, QB_LOOP_HIGH, 1, d, fn, &unused));
}

static void cancel(struct csv_daemon *d, struct timer *t)
{
	qb_loop_timer_del(d->loop, t->handle);
	csv_list_del(&t->link);
	free(t);
}

/* ms 0 only cancels. One timer per id. */
static void set_timer(struct csv_daemon *d, uint64_t id, unsigned ms)
{
	struct timer *t;

	csv_list_each_safe(struct timer, old, &d->timers, link) {
		if (old->id == id)
			cancel(d, old);
	}
	if (!ms)
		return;
	t = calloc(1, sizeof(*t));
	CSV_ASSERT(t);
	t->daemon = d;
	t->id = id;
	csv_list_push_back(&d->timers, &t->link);
	qb_loop_timer_add(d->loop, QB_LOOP_MED, ms * CSV_NS_PER_MS, t, on_timer, &t->handle);
}

/* A mounter needs the rank to choose a reservation key that no other group chooses (fs/ctl/slot.c). */
static void send_to_client(struct csv_daemon *d, struct csv_peer *p, const struct csv_msg *msg)
{
	struct csv_msg grant;

	if (msg->type == CSV_MSG_GRANT && msg->lock.res_type == CSV_RES_MOUNT) {
		grant = *msg;
		grant.lock.minority_rank = csv_machine_minority_rank(d->machine);
		msg = &grant;
	}
	csv_peer_send(p, msg);
}

static void carry_out(struct csv_daemon *d, const struct csv_action *a)
{
	struct csv_peer *p;

	switch (a->type) {
	case CSV_ACT_SEND:
		csv_group_send(d, a->data, a->len);
		break;
	case CSV_ACT_CLIENT:
		p = csv_peer_find(d, a->client);
		if (p)
			send_to_client(d, p, &a->msg);
		break;
	case CSV_ACT_CLOSE:
		p = csv_peer_find(d, a->client);
		if (p)
			csv_peer_end(p); /* by the loop: an event is being handled */
		break;
	case CSV_ACT_REJOIN:
		d->evicted = true; /* by group.c: corosync's call-back is running */
		break;
	case CSV_ACT_KILL:
		csv_kill_node(a->nodeid);
		break;
	case CSV_ACT_DLM:
		csv_dlm_order(d, &a->dlm);
		break;
	case CSV_ACT_TIMER:
		set_timer(d, a->timer, a->ms);
		break;
	case CSV_ACT_LOG:
		csv_log((enum csv_log_level)a->level, "%s", a->text);
		break;
	}
}

static void carry_out_all(struct csv_daemon *d, struct csv_actions *actions)
{
	for (size_t i = 0; i < actions->n; i++)
		carry_out(d, &actions->list[i]);
	csv_actions_free(actions);
}

static bool has_volume(void *arg, const uint8_t *uuid)
{
	return csv_host_has(CSV_HOST_DIR, uuid);
}

static void look_for_ended(struct csv_daemon *d)
{
	struct csv_actions actions = { 0 };

	if (csv_machine_news(d->machine) == d->nodes_news)
		return; /* csv_nodes_look() notes it */
	csv_machine_ended(d->machine, has_volume, NULL, &actions);
	carry_out_all(d, &actions);
}

/*
 * Nested calls do not happen: nothing that an action does feeds the machine at once (a closed peer is told by the
 * loop). Therefore one list of actions serves all steps.
 */
void csv_driver_step(struct csv_daemon *d, const struct csv_event *ev)
{
	static struct csv_actions actions;
	static bool inside;

	if (!d->machine)
		return;
	CSV_ASSERT(!inside);
	inside = true;
	csv_machine_step(d->machine, ev, &actions);
	for (size_t i = 0; i < actions.n; i++)
		carry_out(d, &actions.list[i]);
	csv_actions_clear(&actions);
	inside = false;
	look_for_ended(d);
	csv_nodes_look(d);
	csv_handoff_poll(d);
	csv_dlm_look(d);
	csv_dlm_release_look(d);
	csv_expel_look(d);
}

/* These send only: what follows from it comes back in order. */
void csv_driver_handoff(struct csv_daemon *d, const struct csv_ho_msg *msg)
{
	struct csv_actions actions = { 0 };

	csv_machine_handoff(d->machine, msg, &actions);
	carry_out_all(d, &actions);
}

void csv_driver_sync(struct csv_daemon *d)
{
	struct csv_actions actions = { 0 };

	csv_machine_sync(d->machine, &actions);
	carry_out_all(d, &actions);
}

void csv_driver_expel(struct csv_daemon *d, uint32_t nodeid)
{
	struct csv_actions actions = { 0 };

	csv_machine_expel(d->machine, nodeid, &actions);
	carry_out_all(d, &actions);
}

void csv_driver_successor(struct csv_daemon *d, const struct csv_msg_volume *of)
{
	struct csv_actions actions = { 0 };

	if (d->machine)
		csv_machine_successor(d->machine, of->uuid, of->slot, of->incarnation, &actions);
	carry_out_all(d, &actions);
}

static void drop_cluster(struct csv_daemon *d)
{
	while (!csv_list_empty(&d->timers))
		cancel(d, csv_list_entry(d->timers.next, struct timer, link));
	csv_facts_close(d);
	csv_wanted_close();
	csv_verdict_close(d);
	csv_nodelist_close(d);
	csv_group_leave(d);
	csv_nodes_forget(d);
	csv_expel_lost(d);
	csv_machine_free(d->machine);
	d->machine = NULL;
}

static void on_reconnect(void *arg)
{
	csv_driver_connect(arg);
}

static void reconnect_later(struct csv_daemon *d)
{
	qb_loop_timer_handle h;

	qb_loop_timer_add(d->loop, QB_LOOP_MED, RECONNECT_NS, d, on_reconnect, &h);
}

void csv_driver_connect(struct csv_daemon *d)
{
	static enum csv_err (*const steps[])(struct csv_daemon *, struct csv_why *) = {
		csv_nodelist_open,
		csv_verdict_open,
		csv_group_join,
	};
	static bool told;
	struct csv_why why;
	enum csv_err err = CSV_OK;

	csv_why_init(&why);
	for (size_t i = 0; !err && i < sizeof(steps) / sizeof(steps[0]); i++) {
		csv_reserve_spend();
		err = steps[i](d, &why);
	}
	if (err) {
		csv_verdict_close(d);
		csv_nodelist_close(d);
		if (!told)
			csv_warn("no cluster yet: %s; %s", why.text, why.hint);
		told = true;
		reconnect_later(d);
		return;
	}
	told = false;
	csv_reserve_spend();
	csv_facts_open(d);
	csv_reserve_fill();
	csv_info("in cluster %s as node %u", d->conf.machine.cluster, d->conf.machine.nodeid);
}

/*
 * A csvlockd without corosync, or one that was evicted, knows nothing of the others, who are about to fence this node's
 * slots.  Its clients see
 * their connection end, start no new I/O, and re-attach when there is a cluster again (or learn that they are out).
 */
void csv_driver_cluster_lost(struct csv_daemon *d)
{
	drop_cluster(d);
	csv_handoff_lost(d);
	csv_list_each_safe(struct csv_peer, p, &d->peers, link) {
		if (p->role == CSV_ROLE_FS)
			csv_peer_close(p);
	}
	reconnect_later(d);
}

void csv_driver_stop(struct csv_daemon *d)
{
	drop_cluster(d);
}
