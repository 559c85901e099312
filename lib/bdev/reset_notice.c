/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/bdev/reset_notice.h"

#include <poll.h>

#include "lib/base/clock.h"
#include "lib/scsi/lu.h"

#define TRIES 4	      /* if other hosts give notice at the same time */
#define JITTER_MS 300 /* so that one of those is first next time */

void csv_notice_hear(struct csv_guard *g)
{
	g->notice_ends_ms = csv_mono_ms() + CSV_NOTICE_HOLD_MS;
}

static unsigned left_until(uint64_t ms)
{
	uint64_t now = csv_mono_ms();

	return ms > now ? (unsigned)(ms - now) : 0;
}

unsigned csv_notice_left(const struct csv_guard *g)
{
	uint64_t ends = g->notice_ends_ms;

	return ends ? left_until(ends) : 0;
}

void csv_notice_await(const struct csv_guard *g)
{
	for (unsigned ms; (ms = csv_notice_left(g));)
		poll(NULL, 0, (int)ms);
}

static bool ask_owner(struct csv_guard *g, bool send)
{
	bool wanted;

	pthread_mutex_lock(&g->callbacks);
	wanted = g->has_owner && g->owner.notice && g->owner.notice(g->owner.arg, send);
	pthread_mutex_unlock(&g->callbacks);
	return wanted;
}

static void rest_with_jitter(struct csv_scsi_port *port, unsigned ms)
{
	if (ms)
		port->rest(port, ms + (unsigned)(csv_mono_ns() / 1000 % JITTER_MS));
}

void csv_notice_give(struct csv_guard *g, struct csv_scsi_port *port)
{
	if (g->notice_ms && left_until(g->notice_ms + CSV_NOTICE_USE_MS))
		return;
	if (!ask_owner(g, false) || csv_scsi_is_like_tgtd(port) || csv_port_mode_bit(port, CSV_MODE_TAS) > 0)
		return;
	for (unsigned i = 0; i < TRIES; i++) {
		if (g->notice_ms)
			rest_with_jitter(port, left_until(g->notice_ms + 2 * CSV_NOTICE_HOLD_MS));
		while (csv_notice_left(g))
			rest_with_jitter(port, csv_notice_left(g));
		if (!ask_owner(g, true))
			return;
		g->notice_ms = csv_mono_ms();
		port->rest(port, CSV_NOTICE_LEAD_MS);
		if (!csv_notice_left(g))
			return;
	}
}
