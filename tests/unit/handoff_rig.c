/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "handoff_rig.h"

#include <stdlib.h>
#include <string.h>

struct handoff_rig hr;

static struct csv_ho_life life(unsigned n)
{
	struct csv_ho_life l = { .nodeid = n + 1, .slot = n, .incarnation = lr.nodes[n].fs->incarnation };

	snprintf(l.node, sizeof(l.node), "n%u", n + 1);
	return l;
}

struct ho_bundle *handoff_bundle(const char *id, unsigned from)
{
	struct ho_bundle *b = calloc(1, sizeof(*b));

	assert_non_null(b);
	snprintf((char *)b->id, sizeof(b->id), "%s", id);
	b->nfiles = 1;
	b->until_ns = UINT64_MAX;
	b->file[0].ref = lr.image.ref;
	b->src = life(from);
	b->dst = life(!from);
	return b;
}

void handoff_order(unsigned n, const char *id, enum csv_ho_verb verb, enum csv_ho_state state,
		   enum csv_ho_outcome outcome)
{
	struct csv_msg file = { .type = CSV_MSG_HO_FILE }, msg = { .type = CSV_MSG_HO_ORDER };

	file.ho_file.ino = lr.image.ref.ino;
	file.ho_file.gen = lr.image.ref.gen;
	assert_true(csv_handoffs_record(hr.hs[n], &file));
	snprintf((char *)msg.ho.id, sizeof(msg.ho.id), "%s", id);
	strcpy(msg.ho.vm, "vm1");
	msg.ho.verb = verb;
	msg.ho.state = state;
	msg.ho.outcome = outcome;
	msg.ho.nfiles = 1;
	msg.ho.src_nodeid = 1;
	msg.ho.src_incarnation = life(0).incarnation;
	msg.ho.dst_nodeid = 2;
	msg.ho.dst_slot = 1;
	msg.ho.dst_incarnation = life(1).incarnation;
	assert_true(csv_handoffs_record(hr.hs[n], &msg));
}

int handoff_rig_up(void **state)
{
	lease_rig_up(state);
	for (unsigned n = 0; n < 2; n++) {
		hr.hs[n] = handoffs_new(n);
		hr.bundle[n] = handoff_bundle("handoff", 0);
	}
	assert_int_equal(open_lease(0, "vm1", &hr.at_source, NULL), CSV_OK);
	return 0;
}

int handoff_rig_down(void **state)
{
	assert_int_equal(close_lease(0, hr.at_source), CSV_OK);
	for (unsigned n = 0; n < 2; n++) {
		csv_ho_stop_fetching(hr.bundle[n]);
		csv_ho_drop_shares(hr.hs[n], hr.bundle[n]);
		csv_handoffs_free(hr.hs[n]);
		free(hr.bundle[n]);
	}
	return lease_rig_down(state);
}

enum csv_ho_job_end handoff_job(unsigned n, enum csv_ho_verb verb)
{
	hr.bundle[n]->err = CSV_OK;
	return csv_ho_job(hr.hs[n], hr.bundle[n], verb);
}

void handoff_commit(void)
{
	assert_int_equal(handoff_job(0, CSV_HO_COMMIT), CSV_HO_JOB_OK);
	csv_ho_committed(hr.hs[0], hr.bundle[0]);
}
