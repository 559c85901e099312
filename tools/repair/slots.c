/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Slots and journals, in place: this is what a recovery does, and it may be cut and run again as one.  Afterwards every
 * slot is clean and no journal holds anything.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/disk/keys.h"
#include "fs/journal/journal_priv.h"
#include "lib/base/bug.h"
#include "lib/base/try.h"
#include "tools/repair/gate.h"
#include "tools/repair/repair_int.h"

/* What can be said of a slot whose block is no good: a life of it is over, and what its journal holds is to go home. */
static enum csv_err slot_anew(struct rep *r, uint32_t n, const struct csv_disk_slot *d, struct csv_slot *s)
{
	uint64_t version = csv_le64_get(d->hdr.version);
	uint64_t start = rep_journal_start(r, n, 0);
	uint32_t life = 0;
	enum csv_err err;

	if (!start)
		return CSV_NOENT;
	err = rep_journal_life(r, n, start, &life);

	r->decided = true;
	*s = (struct csv_slot){ .slot = n,
				.state = CSV_SLOT_FENCED,
				.incarnation = life,
				.journal_start = start,
				.journal_blocks = r->sb.journal_blocks,
				.fenced_by = CSV_SLOT_NONE,
				.version = csv_le32_get(d->hdr.magic) == CSV_MAGIC_SLOT && version < UINT64_MAX / 2
					       ? version
					       : 0 };
	return err == CSV_OK ? csv_slot_write(r->dev, &r->sb, s) : err;
}

/* The journal is looked for where the slot says: it has to be right before anything else. */
static enum csv_err right_journal(struct rep *r, struct csv_slot *s)
{
	uint64_t start = rep_journal_start(r, s->slot, s->journal_start);

	if (start == s->journal_start)
		return CSV_OK;
	s->journal_start = start;
	return csv_slot_write(r->dev, &r->sb, s);
}

/* Fields that the slot's reader does not need. True: something was wrong. */
static bool slot_fields(struct rep *r, const struct csv_disk_slot *d, struct csv_slot *s)
{
	bool wrong = csv_le16_get(d->hdr.slot) != s->slot || csv_le32_get(d->hdr.incarnation) != s->incarnation;

	if (csv_le32_get(d->hdr.incarnation) > s->incarnation)
		s->incarnation = csv_le32_get(d->hdr.incarnation);
	if (s->fenced_by != CSV_SLOT_NONE && s->fenced_by >= r->sb.slots) {
		s->fenced_by = CSV_SLOT_NONE;
		wrong = true;
	}
	if (s->pr_key && !csv_key_known(s->pr_key)) {
		s->pr_key = 0;
		wrong = true;
	}
	return wrong;
}

/* The journal's content goes home, as far as it is any good; *life of the journal. */
static enum csv_err empty_journal(struct rep *r, const struct csv_slot *s, uint32_t *life)
{
	bool untouched = false;
	struct csv_jhead head;
	struct csv_why why;
	enum csv_err err = CSV_OK;

	csv_why_init(&why);
	*life = s->incarnation;
	if (s->incarnation == 0 && s->state == CSV_SLOT_CLEAN)
		err = csv_journal_untouched(r->dev, &r->sb, s->slot, &untouched, &why);
	if (untouched)
		return CSV_OK;
	if (err == CSV_OK)
		err = csv_replay(r->dev, &r->sb, s->slot, true, NULL, NULL, &why);
	if (err == CSV_OK)
		err = csv_jhead_read(r->dev, &r->sb, s->slot, &head, &why);
	if (err == CSV_OK) {
		*life = head.incarnation;
		return CSV_OK;
	}
	if (err == CSV_NOMEM || csv_gate_shut(r->dev, NULL))
		return csv_fail(r->why, err, "run it again", "journal of slot %u: %s", s->slot, csv_err_text(err));
	r->decided = true;
	rep_lost(r, 0, "journal of slot %u is damaged: %.120s; what is whole of it was applied", s->slot, why.text);
	return rep_salvage(r, s->slot, life);
}

/* Blocks of its journal that the disk has lost are healed by a write: it holds nothing any more. */
static enum csv_err heal_ring(struct rep *r, const struct csv_slot *s)
{
	uint64_t start = s->journal_start, lost[CSV_GATE_LOST_MAX];
	size_t n = csv_gate_lost(r->dev, start, start + r->sb.journal_blocks, lost, CSV_GATE_LOST_MAX);
	void *zeros = n ? rep_page(r) : NULL;
	enum csv_err err = !n || zeros ? CSV_OK : CSV_NOMEM;

	if (zeros)
		memset(zeros, 0, CSV_BLOCK_SIZE);
	for (size_t i = 0; i < n && err == CSV_OK; i++)
		err = csv_bdev_write(r->dev, lost[i] << CSV_BLOCK_SHIFT, zeros, CSV_BLOCK_SIZE, 0);
	if (n && s->state != CSV_SLOT_CLEAN)
		rep_lost(r, 0,
			 "%zu blocks of the journal of slot %u cannot be read: the last changes of node %s may be lost",
			 n, s->slot, *s->node ? s->node : "?");
	free(zeros);
	return err;
}

static enum csv_err mend_slot(struct rep *r, uint32_t n, struct csv_disk_slot *d)
{
	uint64_t block = CSV_SLOT_BLOCK(n);
	struct csv_slot s;
	bool write = true, anew = false;
	uint32_t life;
	enum csv_err err = csv_bdev_read(r->dev, block << CSV_BLOCK_SHIFT, d, CSV_BLOCK_SIZE);

	if (err != CSV_OK)
		return err;
	err = csv_slot_read(r->dev, &r->sb, n, &s, NULL);
	if (err == CSV_OK) {
		write = slot_fields(r, d, &s) || s.state != CSV_SLOT_CLEAN;
		err = right_journal(r, &s);
	} else if (err != CSV_NOMEM && !csv_gate_shut(r->dev, NULL)) {
		anew = true;
		err = slot_anew(r, n, d, &s);
	}
	if (err == CSV_OK)
		err = empty_journal(r, &s, &life);
	if (err == CSV_OK)
		err = heal_ring(r, &s);
	if (err != CSV_OK)
		return err;
	if (life > s.incarnation) {
		s.incarnation = life;
		write = true;
	}
	/* A life whose number is not certain is passed over: (slot, incarnation) names one life for ever. */
	if (anew)
		s.incarnation++;
	s.state = CSV_SLOT_CLEAN;
	return write ? csv_slot_write(r->dev, &r->sb, &s) : CSV_OK;
}

/* Slots have no gaps, so the later ones go too.  Their journals are empty by now, and the rounds free them. */
static enum csv_err drop_slots(struct rep *r, uint32_t from)
{
	rep_lost(r, 0,
		 "the journal of slot %u cannot be found, so the volume has %u slots now; add more with csvadm volume "
		 "slots",
		 from, from);
	r->decided = true;
	r->sb.slots = from;
	TRY(csv_super_write(r->dev, &r->sb));
	CSV_STOP("REPAIR", "dropped");
	return CSV_OK;
}

enum csv_err rep_slots(struct rep *r)
{
	struct csv_disk_slot *d = rep_page(r);
	struct csv_slot s;
	enum csv_err err = d ? rep_journals(r) : CSV_NOMEM;
	uint32_t whole = r->sb.slots;

	for (uint32_t n = 0; n < r->sb.slots && err == CSV_OK; n++) {
		err = mend_slot(r, n, d);
		if (err == CSV_NOENT && !rep_journal_start(r, n, 0) && !csv_gate_shut(r->dev, NULL)) {
			whole = n < whole ? n : whole;
			err = CSV_OK;
		}
	}
	free(d);
	if (err == CSV_OK && whole < r->sb.slots)
		err = drop_slots(r, whole);
	if (err == CSV_OK)
		err = csv_slot_read(r->dev, &r->sb, 0, &s, r->why);
	if (err == CSV_OK)
		r->incarnation = s.incarnation;
	return err == CSV_OK ? err : csv_fail(r->why, err, "run it again", "slots: %s", csv_err_text(err));
}
