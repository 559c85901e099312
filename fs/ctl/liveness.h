/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * When a mount writes its heartbeat, and when another mount's heartbeat counts as stopped (L3).  There is no I/O and no
 * clock in here, so the simulator runs the same code.  Times are in ms of one monotonic clock.
 */
#ifndef CSV_CTL_LIVENESS_H
#define CSV_CTL_LIVENESS_H

#include <stdint.h>

#include "csv/proto.h"
#include "fs/disk/heartbeat.h"

struct csv_liveness_limits {
	unsigned silence_ms; /* the group has not been heard for so long: the heartbeat begins */
	unsigned period_ms;  /* between two rounds of reading and writing */
	unsigned first_ms;   /* a heartbeat that was never seen to advance has stopped */
	unsigned later_ms;   /* one that was has stopped */
	unsigned proven_ms;  /* one has stopped that had outlived the group's silence, or had announced a restart */
};

/* All zeros at first. */
struct csv_liveness {
	struct csv_msg_ping ping; /* the group's last one; of_group 0: none has come */
	uint64_t heard_ms;	  /* when it came */
	uint64_t excused;	  /* bit n: slot n was not lost at a ping since the last round, and needed no heartbeat */
	bool beating;
	uint64_t cut_off_ms;	  /* when this mount was last without csvlockd or quorum; 0: never */
	uint64_t round_ms;	  /* when the last reading ended, or the beating began */
	uint64_t slowest_ms;	  /* the longest delay of a round since then */
	struct {
		bool seen, advanced, proven;
		uint32_t incarnation;
		uint64_t count, seen_ms, since_ms; /* when it was first read, and when it last changed */
	} slot[CSV_SLOTS_MAX];
};

/* The limits for a corosync that notices a death after detect_ms, and a LUN whose old writes end within fence_wait_ms. */
struct csv_liveness_limits csv_liveness_limits(unsigned detect_ms, unsigned fence_wait_ms);
void csv_liveness_ping(struct csv_liveness *w, const struct csv_msg_ping *ping, uint64_t now);
/* Whether a round is due.  `cut_off`: the mount has no csvlockd, or no quorum. */
bool csv_liveness_beats(struct csv_liveness *w, const struct csv_liveness_limits *limits, bool cut_off, uint64_t now);
/* A reading has ended, and each of its blocks is noted next.  An invalid block has incarnation 0. */
void csv_liveness_round(struct csv_liveness *w, const struct csv_liveness_limits *limits, uint64_t now);
void csv_liveness_note(struct csv_liveness *w, const struct csv_liveness_limits *limits, uint32_t slot,
		       const struct csv_beat *beat);
/* Whether this mount's heartbeat has stopped, by the last reading, which began at `began`. */
bool csv_liveness_still(const struct csv_liveness *w, const struct csv_liveness_limits *limits, uint32_t slot,
			uint32_t incarnation, uint64_t began);

#endif
