/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/ctl/liveness.h"

#include "csv/timeouts.h"

/* All mounts watch while corosync detects a death, so the verdict is ready when it reports one. */
struct csv_liveness_limits csv_liveness_limits(unsigned detect_ms, unsigned fence_wait_ms)
{
	unsigned begun = CSV_HEARTBEAT_SILENCE_MS + CSV_HEARTBEAT_MS;
	unsigned first = detect_ms > begun + CSV_HEARTBEAT_FIRST_MS ? detect_ms - begun : CSV_HEARTBEAT_FIRST_MS;

	return (struct csv_liveness_limits){
		.silence_ms = CSV_HEARTBEAT_SILENCE_MS,
		.period_ms = CSV_HEARTBEAT_MS,
		.first_ms = first < CSV_HEARTBEAT_STILL_MS ? first : CSV_HEARTBEAT_STILL_MS,
		.later_ms = CSV_HEARTBEAT_STILL_MS,
		.proven_ms = CSV_HEARTBEAT_PROVEN_MS + fence_wait_ms,
	};
}

void csv_liveness_ping(struct csv_liveness *w, const struct csv_msg_ping *ping, uint64_t now)
{
	w->ping = *ping;
	w->heard_ms = now;
	w->excused |= ~ping->lost;
	if (ping->minority && !ping->lost)
		w->slowest_ms = 0; /* such a mount may beat for weeks */
}

/*
 * Both sides of a split may have quorum.  So a mount also beats while another one is lost, and for as long as its own
 * side is no majority.  That tells a mounter on the other side not to fence it.
 */
bool csv_liveness_beats(struct csv_liveness *w, const struct csv_liveness_limits *limits, bool cut_off, uint64_t now)
{
	const struct csv_msg_ping *ping = &w->ping;
	bool missing = ping->of_group && (ping->lost || ping->minority || now - w->heard_ms >= limits->silence_ms);

	if (cut_off)
		w->cut_off_ms = now;
	if (!w->beating) {
		w->excused = UINT64_MAX;
		w->slowest_ms = 0;
		w->round_ms = now;
	}
	w->beating = (cut_off || missing) && (!ping->of_group || ping->isolation_ms);
	for (; w->beating && w->excused; w->excused &= w->excused - 1)
		w->slot[__builtin_ctzll(w->excused)].seen = false;
	return w->beating;
}

void csv_liveness_round(struct csv_liveness *w, const struct csv_liveness_limits *limits, uint64_t now)
{
	if (now - w->round_ms > limits->period_ms + w->slowest_ms)
		w->slowest_ms = now - w->round_ms - limits->period_ms;
	w->round_ms = now;
}

/* A block that is being written can be read torn, which is no news. */
void csv_liveness_note(struct csv_liveness *w, const struct csv_liveness_limits *limits, uint32_t slot,
		       const struct csv_beat *beat)
{
	typeof(&w->slot[0]) s = &w->slot[slot];

	if (s->seen && (!beat->incarnation || (beat->incarnation == s->incarnation && beat->count == s->count)))
		return;
	if (!s->seen)
		s->seen_ms = w->round_ms;
	s->advanced = s->seen;
	s->proven = beat->restarting || w->round_ms - s->seen_ms >= limits->silence_ms;
	s->seen = true;
	s->incarnation = beat->incarnation;
	s->count = beat->count;
	s->since_ms = w->round_ms;
}

/*
 * Whatever has delayed this mount's rounds, such as a slow LUN or a switch, may delay the other mount's for longer.
 * A mount writes nothing while it replaces its session and waits for its old writes (F3).  Only one that has shown that
 * it lives gets time for that, because every recovery would take longer otherwise.
 */
bool csv_liveness_still(const struct csv_liveness *w, const struct csv_liveness_limits *limits, uint32_t slot,
			uint32_t incarnation, uint64_t began)
{
	const typeof(w->slot[0]) *s = &w->slot[slot];
	unsigned limit = s->advanced ? limits->later_ms : limits->first_ms;

	if (s->proven && s->incarnation == incarnation)
		limit = limits->proven_ms;
	/* While this mount was cut off, the other may have been a healthy member elsewhere, and needs time to begin. */
	if (w->cut_off_ms && began < w->cut_off_ms + limits->silence_ms + 2 * limits->period_ms)
		return false;
	return s->seen && (s->incarnation > incarnation || began >= s->since_ms + limit + 2 * w->slowest_ms);
}
