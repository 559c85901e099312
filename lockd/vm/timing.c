/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lockd/vm/timing.h"

#include <string.h>

#include "lib/base/clock.h"
#include "lib/client/stats.h"
#include "lockd/daemon/daemon.h"

#define COMMITS 32u /* several VMs may migrate at once, and an idle guest's first write comes late */

struct commit {
	uint8_t id[CSV_HO_ID];
	double from, committed, took; /* when it was asked for, when the source's answer was ordered, the total; ms */
	bool running;
	bool handoff_due, blackout_due; /* not in the totals yet */
};

static struct commit commits[COMMITS];
static unsigned next_commit;
static struct csv_stats_node totals;

static struct commit *find(const uint8_t id[CSV_HO_ID])
{
	for (struct commit *c = commits; c < commits + COMMITS; c++)
		if (c->from > 0 && !memcmp(c->id, id, CSV_HO_ID))
			return c;
	return NULL;
}

void csv_timing_begin(const uint8_t id[CSV_HO_ID])
{
	struct commit *c = find(id);

	if (!c) {
		c = &commits[next_commit++ % COMMITS];
		memcpy(c->id, id, CSV_HO_ID);
		c->handoff_due = c->blackout_due = true;
	}
	c->from = csv_mono_ms_exact();
	c->committed = c->took = 0;
	c->running = true;
}

void csv_timing_poll(struct csv_daemon *d)
{
	for (struct commit *c = commits; c < commits + COMMITS; c++) {
		const struct csv_handoff *h = c->running ? csv_ho_find(csv_machine_handoffs(d->machine), c->id) : NULL;

		if (h && h->state == CSV_HO_ACTIVATING && c->committed <= 0)
			c->committed = csv_mono_ms_exact();
		if (h && h->outcome)
			c->took = csv_mono_ms_exact() - c->from;
		c->running = h && !h->outcome;
	}
}

/*
 * The guest was silent at the source, then the move was on its way to the destination, then it was silent there.  The
 * middle part is seen from one node only as the way there and back: from COMMITTED to ACTIVATED as they are ordered,
 * less the work between them, which the destination has measured, is one message; so is the way of COMMITTED.
 */
static double blackout(const struct commit *c, const struct csv_handoff *h)
{
	const struct csv_ho_times *t = &h->times;
	double way = c->from + c->took - c->committed - t->activate;

	if (t->silence <= 0 || t->first <= 0 || c->took <= 0 || c->committed <= 0)
		return 0;
	return t->silence + (way > 0 ? way : 0) + t->first;
}

void csv_timing_fill(const struct csv_handoff *h, struct csv_msg_ho *item)
{
	const struct commit *c = find(h->plan.id);

	if (!c || c->took <= 0)
		return;
	item->messages_ms = c->took - h->times.drain - h->times.journal - h->times.home;
	item->blackout_ms = blackout(c, h);
}

static void add_to_totals(struct commit *c, const struct csv_handoff *h)
{
	if (!h || h->outcome != CSV_HO_MOVED) {
		c->handoff_due = c->blackout_due = false;
		return;
	}
	if (c->handoff_due)
		csv_histogram_add_ms(&totals.handoff, c->took);
	c->handoff_due = false;
	if (blackout(c, h) > 0) {
		csv_histogram_add_ms(&totals.blackout, blackout(c, h));
		c->blackout_due = false;
	}
}

void csv_timing_beat(struct csv_daemon *d)
{
	for (struct commit *c = commits; d->machine && c < commits + COMMITS; c++)
		if (c->took > 0 && c->blackout_due)
			add_to_totals(c, csv_ho_find(csv_machine_handoffs(d->machine), c->id));
}

void csv_timing_answer(struct csv_peer *admin, uint64_t seq)
{
	struct csv_msg msg = { .type = CSV_MSG_COUNTERS, .seq = seq, .last = 1 };

	csv_timing_beat(admin->daemon);
	memcpy(msg.raw, &totals, sizeof(totals));
	csv_peer_send(admin, &msg);
}
