/* SPDX-License-Identifier: GPL-2.0-or-later */
/* How long this node's latest commits took, and the totals for csvadm metrics. */
#ifndef CSV_LOCKD_VM_TIMING_H
#define CSV_LOCKD_VM_TIMING_H

#include "lockd/vm/handoff.h"

/* This node begins to commit the handoff. */
void csv_timing_begin(const uint8_t id[CSV_HO_ID]);
/* After each step of the machine: notes how far the commits have come. */
void csv_timing_poll(struct csv_daemon *d);
/* On each beat: adds the durations that have become known to the totals. */
void csv_timing_beat(struct csv_daemon *d);
/* Sets messages_ms and blackout_ms, as far as this node knows them. */
void csv_timing_fill(const struct csv_handoff *h, struct csv_msg_ho *item);
/* Answers CSV_MSG_COUNTERS. */
void csv_timing_answer(struct csv_peer *admin, uint64_t seq);

#endif
