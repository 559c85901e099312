/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The byte ranges of one mount (fs/lock/brl.h), with the test as its csvlockd. */
#ifndef CSV_TESTS_RANGES_RIG_H
#define CSV_TESTS_RANGES_RIG_H

#include "fs/lock/brl.h"

extern struct ranges_rig {
	struct csv_ranges *ranges;
	struct csv_msg sent[64]; /* to csvlockd; later ones are lost */
	unsigned nsent;
	uint64_t now_ns;
	bool no_quorum; /* that csvlockd has */
} rr;

int ranges_up(void **state);	   /* csvlockd decides */
int ranges_up_local(void **state); /* lock=local: nobody else does */
int ranges_down(void **state);

struct range_ask {
	struct csv_range_req q;
	_Atomic int err; /* -1: not answered */
};
/* Of inode 5; the owner is the handle's. */
void range_prepare(struct range_ask *x, uint64_t handle, uint32_t type, uint64_t start, uint64_t end, bool wait);
void range_ask(struct range_ask *x, uint64_t handle, uint32_t type, uint64_t start, uint64_t end, bool wait);
/* csvlockd's to what was sent as number i; a lock in the way is node 2's. */
void range_answer(unsigned i, enum csv_err err);

#endif
