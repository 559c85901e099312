/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/ctl/liveness.h"

#include "csv/timeouts.h"

/* All mounts watch while corosync detects a death, so the verdict is ready when it reports one. */
struct csv_liveness_limits csv_liveness_limits(unsigned detect_ms)
{
	unsigned begun = CSV_HEARTBEAT_SILENCE_MS + CSV_HEARTBEAT_MS;
	unsigned first = detect_ms > begun + CSV_HEARTBEAT_FIRST_MS ? detect_ms - begun : CSV_HEARTBEAT_FIRST_MS;

	return (struct csv_liveness_limits){
		.silence_ms = CSV_HEARTBEAT_SILENCE_MS,
		.period_ms = CSV_HEARTBEAT_MS,
		.first_ms = first < CSV_HEARTBEAT_STILL_MS ? first : CSV_HEARTBEAT_STILL_MS,
		.later_ms = CSV_HEARTBEAT_STILL_MS,
	};
}

void csv_liveness_ping(struct csv_liveness *w, const struct csv_msg_ping *ping, uint64_t now)
{
	w->ping = *ping;
	w->heard_ms = now;
	w->excused |= ~ping->lost;
}

/* A mount also beats while another one is lost, because both sides of a split may have quorum. */
bool csv_liveness_beats(struct csv_liveness *w, const struct csv_liveness_limits *limits, bool cut_off, uint64_t now)
{
	const struct csv_msg_ping *ping = &w->ping;
	bool missing = ping->of_group && (ping->lost || now - w->heard_ms >= limits->silence_ms);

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
void csv_liveness_note(struct csv_liveness *w, uint32_t slot, uint32_t incarnation, uint64_t count)
{
	__typeof__(&w->slot[0]) s = &w->slot[slot];

	if (s->seen && (!incarnation || (incarnation == s->incarnation && count == s->count)))
		return;
	s->advanced = s->seen;
	s->seen = true;
	s->incarnation = incarnation;
	s->count = count;
	s->since_ms = w->round_ms;
}

/* Whatever has delayed this mount's rounds, such as a slow LUN or a switch, may delay the other mount's for longer. */
bool csv_liveness_still(const struct csv_liveness *w, const struct csv_liveness_limits *limits, uint32_t slot,
			uint32_t incarnation, uint64_t began)
{
	const __typeof__(w->slot[0]) *s = &w->slot[slot];
	unsigned limit = s->advanced ? limits->later_ms : limits->first_ms;

	return s->seen && (s->incarnation > incarnation || began >= s->since_ms + limit + 2 * w->slowest_ms);
}
