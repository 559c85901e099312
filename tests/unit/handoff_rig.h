/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A handoff of the image of lease_rig.h from node 0, where vm1 has it, to node 1, job by job; its thread is the test's. */
#ifndef CSV_TESTS_HANDOFF_RIG_H
#define CSV_TESTS_HANDOFF_RIG_H

#include "fs/handoff/handoff_int.h"
#include "lease_rig.h"

/* The handoff as each of the two nodes has it. */
extern struct handoff_rig {
	struct csv_handoffs *hs[2];
	struct ho_bundle *bundle[2];
	struct csv_lease_ref *at_source;
} hr;

/* A handoff of the same image with this id, from one node to the other, for one of the two; to be freed. */
struct ho_bundle *handoff_bundle(const char *id, unsigned from);
/* What csvlockd orders of it, to the thread of node n: the handoff goes from node 0 to 1. */
void handoff_order(unsigned n, const char *id, enum csv_ho_verb verb, enum csv_ho_state state, enum csv_ho_outcome outcome);
int handoff_rig_up(void **state);
int handoff_rig_down(void **state);
/* Its end. What follows its answer is not done. */
enum csv_ho_job_end handoff_job(unsigned n, enum csv_ho_verb verb);
/* The source: COMMIT, its answer, and what follows that. */
void handoff_commit(void);

#endif
