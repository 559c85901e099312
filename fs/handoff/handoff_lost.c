/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A handoff whose record is lost: every csvlockd has died, and the csvfs live.  The leases of the deciding volume still
 * say what has become of it (H8).  Its csvfs reads them; that of another volume asks it, through the csvlockd of their
 * node (HO_LOOK), and brings its own leases to the same.  What follows from what is csv_ho_agent_follow()'s.
 *
 * The question waits behind all orders of the lost csvlockd, and no new one comes.  So a source that is told "kept"
 * will not commit, and a destination that is told "moved" will not give back: never do both go on.
 *
 * The other node's last order may still be in flight, though: a COMMIT when the destination reads "kept", or a RETURN
 * when the source reads "moved".  So the side without the disks stops its handles, but watches the lease for
 * CSV_HANDOFF_MS or until it shows that nothing can follow, and continues if the disks come after all.
 */
#include <stdlib.h>
#include <string.h>

#include "csv/timeouts.h"
#include "fs/handoff/handoff_int.h"
#include "fs/journal/journal.h"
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
	static const uint8_t none[CSV_HO_ID];

	return csv_ho_is_sources(b, &b->file[0], l) && l->epoch <= b->file[0].epoch + 1 &&
	       !memcmp(l->handoff, none, sizeof(none));
}

/* What the leases of this volume say; NONE: they cannot be read.  *tentative: the other side may still change them. */
static enum csv_ho_outcome look_here(struct csv_handoffs *hs, struct ho_bundle *b, bool *tentative)
{
	struct csv_lease l;

	if (b->agent.src && !b->went)
		return CSV_HO_KEPT;
	if (peek(hs, b, &l) != CSV_OK)
		return CSV_HO_NONE;
	*tentative = b->agent.src ? csv_ho_is_ours(b, &l) && !l.run
				  : csv_ho_is_life(&l, &b->src) && l.epoch == b->file[0].armed.epoch;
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
		msg.look.unmarked = msg.look.outcome == CSV_HO_MOVED && l.mode != CSV_LEASE_NONE && !l.run;
		hs->cfg.send(hs->cfg.arg, &msg);
	}
	free(b);
}

/* Whether the verdict that another volume has got may still be reversed, against this side. */
static bool is_tentative(const struct ho_bundle *b)
{
	if (b->agent.src)
		return b->verdict == CSV_HO_MOVED && b->unmarked;
	return b->verdict == CSV_HO_KEPT && b->untouched;
}

static bool is_overdue(const struct csv_handoffs *hs, const struct ho_bundle *b)
{
	struct csv_env *env = hs->cfg.fs->env;

	return env->mono_ns(env) > b->lost_ns + CSV_HANDOFF_MS * 1000000ull;
}

/* The deciding volume is not mounted here any more, the other side has died as well, or an image that left is deleted.
 */
static bool waits_in_vain(const struct csv_handoffs *hs, const struct ho_bundle *b)
{
	return (b->vol || b->went || b->agent.watching) && is_overdue(hs, b);
}

static void tell(const struct ho_bundle *b, const char *end)
{
	if (b->agent.src || b->agent.dst)
		csv_warn("handoff %02x%02x%02x%02x of %s: no csvlockd knows of it any more: %s", b->id[0], b->id[1],
			 b->id[2], b->id[3], b->vm, end);
}

/* One step of the agent.  An outcome is logged when it is found, and again only if it is reversed. */
static bool follow(struct ho_bundle *b, enum csv_ho_outcome outcome, enum csv_ho_outcome here, bool tentative,
		   struct csv_ho_agent_acts *acts)
{
	bool watched = b->agent.watching;
	bool over = csv_ho_agent_follow(&b->agent, outcome, here, tentative, acts);
	bool has_disks = (outcome == CSV_HO_MOVED) != b->agent.src;

	if (watched ? over && has_disks : over || b->agent.watching)
		tell(b, outcome == CSV_HO_MOVED ? "the disks have moved" : "the disks are kept");
	return over;
}

bool csv_ho_lost_step(struct csv_handoffs *hs, struct ho_bundle *b, struct csv_ho_agent_acts *acts)
{
	bool tentative = false;
	enum csv_ho_outcome known = csv_ho_agent_knows(&b->agent, b->vol, b->runs);
	enum csv_ho_outcome here = known ? known : look_here(hs, b, &tentative);
	enum csv_ho_outcome outcome = known || !b->vol ? here : csv_ho_deciding_says(b->verdict, b->untouched, here);

	if (b->vol && !known) {
		tentative = is_tentative(b);
		if (tentative)
			b->verdict = CSV_HO_NONE; /* the next step asks again */
	}
	if (b->agent.dst && !csv_ho_in_use(hs, b))
		tentative = false; /* no VM here could continue */
	b->until_ns = UINT64_MAX;  /* what is still to be committed was promised */
	if (outcome && here && follow(b, outcome, here, tentative, acts))
		return true;
	if (waits_in_vain(hs, b) && !b->agent.running) {
		if (!b->agent.watching)
			tell(b, "it cannot be settled, the VM has lost its disks here; if it runs nowhere else, start "
				"it anew");
		csv_ho_agent_give_up(&b->agent, acts);
		return true;
	}
	if (b->vol && !outcome)
		ask(hs, b);
	return false;
}

/* The source reads the run marks at home.  If they cannot be written, it watches until its time is over. */
void csv_ho_lost_end(struct csv_handoffs *hs, const struct ho_bundle *b)
{
	struct csv_res res[CSV_HO_FILES_MAX];

	if (b->vol || !b->here || csv_volume_pin(hs->cfg.locks, UINT64_MAX) != CSV_OK)
		return;
	for (unsigned i = 0; i < b->nfiles; i++) {
		(void)csv_ho_write_mark(hs, &b->file[i]);
		res[i] = csv_res(CSV_RES_LEASE, b->file[i].ref.ino);
	}
	csv_journal_sync_many(hs->cfg.fs, res, b->nfiles);
	csv_volume_unpin(hs->cfg.locks);
}
