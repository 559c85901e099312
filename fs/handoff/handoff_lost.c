/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A handoff whose record is lost: every csvlockd has died, and the csvfs live.  The leases of the deciding volume still
 * say what has become of it (H8).  Its csvfs reads them; that of another volume asks it, through the csvlockd of their
 * node (HO_LOOK), and brings its own leases to the same.  What follows from what is csv_ho_agent_follow()'s.
 *
 * The question waits behind all orders of the lost csvlockd, and no new one comes.  So a source that is told "kept"
 * will not commit, and a destination that is told "moved" will not give back: never do both go on.
 */
#include <stdlib.h>
#include <string.h>

#include "csv/timeouts.h"
#include "fs/handoff/handoff_int.h"
#include "fs/lock/volume.h"

/* From the LUN. One stands for all of its volume: they change in one transaction. */
static enum csv_err peek(struct csv_handoffs *hs, struct ho_bundle *b, struct csv_lease *l)
{
	enum csv_err err = csv_volume_pin(hs->cfg.locks, UINT64_MAX);

	if (err != CSV_OK)
		return err;
	err = csv_ho_find_leases(hs, b);
	if (err == CSV_OK)
		err = csv_lease_peek(hs->cfg.fs, b->file[0].ref, b->file[0].block, l);
	csv_volume_unpin(hs->cfg.locks);
	return err;
}

/* Given back, and not brought by a later handoff: no record has kept those away. */
static bool has_come_back(const struct ho_bundle *b, const struct csv_lease *l)
{
	return csv_ho_is_sources(b, &b->file[0], l) && l->epoch <= b->file[0].epoch + 1;
}

/* What the leases of this volume say; NONE: they cannot be read. */
static enum csv_ho_outcome look_here(struct csv_handoffs *hs, struct ho_bundle *b)
{
	struct csv_lease l;

	if (b->agent.src && !b->went)
		return CSV_HO_KEPT;
	if (peek(hs, b, &l) != CSV_OK)
		return CSV_HO_NONE;
	if (b->agent.src)
		return has_come_back(b, &l) ? CSV_HO_KEPT : CSV_HO_MOVED;
	return csv_ho_is_ours(b, &l) ? CSV_HO_MOVED : CSV_HO_KEPT;
}

static void ask(struct csv_handoffs *hs, const struct ho_bundle *b)
{
	struct csv_msg msg = { .type = CSV_MSG_HO_LOOK, .look.deciding = b->deciding };

	memcpy(msg.look.id, b->id, sizeof(b->id));
	hs->cfg.send(hs->cfg.arg, &msg);
}

void csv_ho_lost_answer(struct csv_handoffs *hs, const struct csv_msg_look *question)
{
	struct csv_msg msg = { .type = CSV_MSG_HO_LOOK, .look = *question };
	struct ho_bundle *b = calloc(1, sizeof(*b)); /* our own may be forgotten by now */
	struct csv_lease l;

	if (!b)
		return;
	b->nfiles = 1;
	b->file[0].ref = (struct csv_iref){ question->deciding.ino, question->deciding.gen };
	if (peek(hs, b, &l) == CSV_OK) {
		msg.look.outcome = memcmp(l.handoff, question->id, CSV_HO_ID) ? CSV_HO_KEPT : CSV_HO_MOVED;
		msg.look.untouched = l.epoch == question->deciding.epoch;
		hs->cfg.send(hs->cfg.arg, &msg);
	}
	free(b);
}

/* The deciding volume is not mounted here any more, the other side has died as well, or an image that left is deleted.
 */
static bool waits_in_vain(const struct csv_handoffs *hs, const struct ho_bundle *b)
{
	struct csv_env *env = hs->cfg.fs->env;

	return (b->vol || b->went) && env->mono_ns(env) > b->lost_ns + CSV_HANDOFF_MS * 1000000ull;
}

static void tell(const struct ho_bundle *b, const char *end)
{
	if (b->agent.src || b->agent.dst)
		csv_warn("handoff %02x%02x%02x%02x of %s: no csvlockd knows of it any more: %s", b->id[0], b->id[1],
			 b->id[2], b->id[3], b->vm, end);
}

bool csv_ho_lost_step(struct csv_handoffs *hs, struct ho_bundle *b, struct csv_ho_agent_acts *acts)
{
	enum csv_ho_outcome known = csv_ho_agent_knows(&b->agent, b->vol, b->runs);
	enum csv_ho_outcome here = known ? known : look_here(hs, b);
	enum csv_ho_outcome outcome = known || !b->vol ? here : csv_ho_deciding_says(b->verdict, b->untouched, here);

	b->until_ns = UINT64_MAX; /* what is still to be committed was promised */
	if (outcome && here && csv_ho_agent_follow(&b->agent, outcome, here, acts)) {
		tell(b, outcome == CSV_HO_MOVED ? "the disks have moved" : "the disks are kept");
		return true;
	}
	if (waits_in_vain(hs, b) && !b->agent.running) {
		tell(b, "it cannot be settled, the VM has lost its disks here; if it runs nowhere else, start it anew");
		csv_ho_agent_give_up(&b->agent, acts);
		return true;
	}
	if (b->vol && !outcome)
		ask(hs, b);
	return false;
}
