/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implicit handoffs: plain QEMU migrates a VM, and nobody tells csvfs (HANDOFF.md, Without a hook).  What a hook
 * would say is seen here instead:
 *
 *	prepare   the destination's QEMU opens an image, to wait for the guest
 *	commit    it locks one: it does so when the source's has given up its locks
 *	abort     nobody has the images open any more, and they were not locked
 *	finish    the disks are here
 *
 * If the source's QEMU takes no locks, the first write asks for the commit.  The handoff is finished only when the VM
 * has written here.  Until then the disks go back if that VM ends, or if the source's QEMU uses them again.
 *
 * All is asked for again until it is so, since whoever should hear it may be away.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/handoff/handoff_int.h"
#include "fs/lease/lease_move.h"

#define LOOK_NS 1000000000ull
#define WANTS_NS 8000000000ull /* an open waits for so long: longer than a handoff that was given up is in the way */
/* Or for so long, for disks that may come back: a driver needs up to a minute to see it. */
#define RETURN_NS 120000000000ull
#define VAIN_NS 5000000000ull	/* who has waited for nothing opens its next disk sooner than that */
#define UNUSED_NS 3000000000ull /* no open image for so long: QEMU has ended, not just opened it once more */
#define HELD_NS 5000000000ull	/* then the source is asked, and aborts if it still has a write lock */

struct pull {
	struct csv_list link;
	struct csv_iref image;
	struct csv_op *op;
	bool wants;
};

static void ask(struct csv_handoffs *hs, enum csv_ho_request req, const uint8_t *id, struct csv_iref image)
{
	struct csv_msg msg = { .type = CSV_MSG_HO_PULL };

	msg.pull.verb = req;
	msg.pull.ino = image.ino;
	msg.pull.gen = image.gen;
	if (id)
		memcpy(msg.pull.id, id, sizeof(msg.pull.id));
	hs->cfg.send(hs->cfg.arg, &msg);
}

/* ---- opens that wait ------------------------------------------------------------------- */

/* With all its disks a VM waits no longer than with one. */
static bool waits_in_vain(struct csv_handoffs *hs, uint32_t thread, uint64_t from_ns, uint64_t for_ns)
{
	uint64_t now = csv_ho_now_ns(hs);
	bool over = from_ns && now > from_ns + for_ns;

	pthread_mutex_lock(&hs->mutex);
	if (over) {
		hs->vain_thread = thread;
		hs->vain_ns = now;
	} else if (!from_ns) {
		over = hs->vain_ns && hs->vain_thread == thread && now < hs->vain_ns + VAIN_NS;
	}
	pthread_mutex_unlock(&hs->mutex);
	return over;
}

enum csv_err csv_handoffs_pull(struct csv_handoffs *hs, struct csv_op *op, struct csv_iref image, bool wants,
			       uint32_t thread, uint64_t *from_ns)
{
	struct pull *p;

	if (waits_in_vain(hs, thread, *from_ns, wants ? WANTS_NS : RETURN_NS))
		return CSV_LEASED;
	if (!*from_ns)
		*from_ns = csv_ho_now_ns(hs);
	p = calloc(1, sizeof(*p));
	if (!p)
		return CSV_NOMEM;
	p->image = image;
	p->op = op;
	p->wants = wants;
	csv_op_await(op);
	pthread_mutex_lock(&hs->mutex);
	csv_list_push_back(&hs->pulls, &p->link);
	pthread_mutex_unlock(&hs->mutex);
	if (wants)
		ask(hs, CSV_HO_REQ_PREPARE, NULL, image);
	return CSV_WAIT;
}

/* They look for themselves whether they may; all of them once a second: what they want may just have become free. */
static void look_at_opens(struct csv_handoffs *hs, bool all_of_them)
{
	struct csv_list all, *pos, *tmp;

	csv_list_init(&all);
	pthread_mutex_lock(&hs->mutex);
	while (!csv_list_empty(&hs->pulls)) {
		pos = hs->pulls.next;
		csv_list_del(pos);
		csv_list_push_back(&all, pos);
	}
	pthread_mutex_unlock(&hs->mutex);
	csv_list_for_each_safe(pos, tmp, &all) {
		struct pull *p = csv_list_entry(pos, struct pull, link);

		csv_list_del(pos);
		if (all_of_them || !p->wants || csv_handoffs_may_arm(hs, p->image.ino)) {
			csv_op_wake(p->op); /* may run at once */
			free(p);
			continue;
		}
		pthread_mutex_lock(&hs->mutex);
		csv_list_push_back(&hs->pulls, &p->link);
		pthread_mutex_unlock(&hs->mutex);
	}
}

/* ---- bundles --------------------------------------------------------------------------- */

enum csv_err csv_handoffs_reclaim(struct csv_handoffs *hs, struct csv_op *op, struct csv_iref image, const uint8_t *id,
				  uint64_t *from_ns)
{
	bool may = false;
	enum csv_err err;

	pthread_mutex_lock(&hs->mutex);
	csv_list_each(const struct ho_bundle, b, &hs->bundles, link)
		may |= b->left && b->monitored && !memcmp(b->id, id, CSV_HO_ID);
	pthread_mutex_unlock(&hs->mutex);
	if (!may)
		return CSV_STALE;
	if (!*from_ns || csv_ho_now_ns(hs) > *from_ns + LOOK_NS)
		ask(hs, CSV_HO_REQ_TAKEBACK, id, (struct csv_iref){ 0 });
	err = csv_handoffs_pull(hs, op, image, false, 0, from_ns);
	return err == CSV_WAIT ? err : CSV_STALE;
}

void csv_handoffs_want(struct csv_handoffs *hs, uint64_t ino, const char *vm)
{
	uint8_t id[CSV_HO_ID];
	struct csv_list *pos;
	bool found = false;

	pthread_mutex_lock(&hs->mutex);
	csv_list_for_each(pos, &hs->bundles) {
		struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		/* A launched VM's locks are seen by csvlockd itself. */
		if (!(b->implicit || b->monitored || (b->launched && !vm)) || !b->armed || b->wanted ||
		    !csv_ho_has(b, ino) || (vm && strcmp(vm, b->taker)))
			continue;
		if (b->holding) {
			b->held_ns = b->held_ns ? b->held_ns : csv_ho_now_ns(hs);
			continue;
		}
		b->wanted = found = true;
		memcpy(id, b->id, sizeof(id));
	}
	pthread_mutex_unlock(&hs->mutex);
	if (found)
		ask(hs, CSV_HO_REQ_COMMIT, id, (struct csv_iref){ 0 });
}

void csv_pulls_hold_back(struct csv_handoffs *hs, struct ho_bundle *b, bool hold)
{
	bool due;

	pthread_mutex_lock(&hs->mutex);
	due = !hold && b->held_ns && b->armed;
	b->holding = hold;
	b->held_ns = hold ? b->held_ns : 0;
	b->wanted |= due;
	pthread_mutex_unlock(&hs->mutex);
	if (due)
		ask(hs, CSV_HO_REQ_COMMIT, b->id, (struct csv_iref){ 0 });
}

static bool has_held_too_long(struct csv_handoffs *hs, const struct ho_bundle *b)
{
	bool late;

	pthread_mutex_lock(&hs->mutex);
	late = b->held_ns && csv_ho_now_ns(hs) > b->held_ns + HELD_NS;
	pthread_mutex_unlock(&hs->mutex);
	return late;
}

/* From the moment at which it is given up nothing is opened by it any more. */
static bool give_up(struct csv_handoffs *hs, struct ho_bundle *b, bool used)
{
	uint64_t now = csv_ho_now_ns(hs);
	bool unused;

	pthread_mutex_lock(&hs->mutex);
	if (used || !b->needed_ns)
		b->needed_ns = now;
	unused = !b->wanted && now > b->needed_ns + UNUSED_NS;
	b->armed &= !unused;
	pthread_mutex_unlock(&hs->mutex);
	return unused;
}

/* A handoff that was asked for by name waits until its VM has been started. */
static bool has_begun(struct csv_handoffs *hs, struct ho_bundle *b)
{
	bool begun;

	pthread_mutex_lock(&hs->mutex);
	begun = b->pulled || (b->monitored && *b->taker);
	pthread_mutex_unlock(&hs->mutex);
	return begun;
}

static void look_at_bundle(struct csv_handoffs *hs, struct ho_bundle *b)
{
	static const struct csv_iref none;
	struct csv_ho_taker taker = { .wants = b->wanted,
				      .settled = b->implicit || (b->monitored && (b->written || b->runs)) };
	enum csv_ho_request request;

	if (!b->agent.dst || !b->named) /* not named: no csvlockd knows it any more */
		return;
	if (b->agent.handles == CSV_HO_H_ARMED)
		taker.gone = !b->wanted && has_begun(hs, b) && give_up(hs, b, csv_ho_in_use(hs, b));
	else
		taker.gone = b->monitored && !csv_ho_in_use(hs, b);
	if (csv_ho_agent_asks(&b->agent, taker, &request))
		ask(hs, request, b->id, none);
}

void csv_pulls_look(struct csv_handoffs *hs, bool changed)
{
	bool due = csv_ho_now_ns(hs) >= hs->pull_ns + LOOK_NS;

	if (!due && !changed)
		return;
	look_at_opens(hs, due);
	if (!due)
		return;
	hs->pull_ns = csv_ho_now_ns(hs);
	csv_list_each(struct ho_bundle, b, &hs->bundles, link) {
		if (has_held_too_long(hs, b))
			csv_pulls_hold_back(hs, b, false);
		look_at_bundle(hs, b);
	}
}
