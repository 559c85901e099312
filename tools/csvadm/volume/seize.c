/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A replica has the same blocks as its original, so live slots do not show whether the LUN is in use.  The steps:
 *
 *	1. refuse reservation keys.  A healthy mount always has one.  Some arrays replicate keys, and an idle mount
 *	   writes nothing, so only the administrator can tell those apart (takeover)
 *	2. watch the heartbeats and journals of the slots that are not clean, and refuse if one moves.  This finds
 *	   mounts whose keys the target has lost, and a replication that is still running
 *	3. register a key, which keeps new mounts out, and repeat 1
 *	4. fence as a mount with lock=local does (fs/ctl/local.c): mark the slots, remove the keys, mark again (F5)
 *
 * 1 and 2 protect a site that is alive.  The data depends only on 4: a mount that was missed finds its slot fenced.
 */
#include "tools/csvadm/volume/seize.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "csv/timeouts.h"
#include "fs/disk/heartbeat.h"
#include "fs/disk/keys.h"
#include "fs/journal/journal.h"
#include "lib/base/try.h"

#define LOOK_MS 1000

/* Each field changes when a slot's mount works. */
struct progress {
	struct csv_slot slot;
	uint64_t beats, journal_tail, transactions;
};

struct seizure {
	struct csv_bdev *dev;
	const struct csv_super *sb;
	bool takeover;
	struct csv_seized *held;
	struct csv_why *why;
	struct csv_pr_status keys;
	struct csv_beat beats[CSV_SLOTS_MAX];
	struct progress first[CSV_SLOTS_MAX], now[CSV_SLOTS_MAX];
};

/* ---- 1. ---- */

static enum csv_err read_keys(struct seizure *s)
{
	enum csv_err err = s->dev->ops->pr_status ? s->dev->ops->pr_status(s->dev, &s->keys) : CSV_OK;

	return err ? csv_fail(s->why, err, "", "the LUN's reservations cannot be read: %s", csv_err_text(err)) : CSV_OK;
}

/* An interrupted run leaves a key of this host.  So does a mount with lock=local, but that holds the host's lock. */
static enum csv_err refuse_keys(struct seizure *s)
{
	TRY(read_keys(s));
	for (unsigned i = 0; i < s->keys.nkeys; i++) {
		uint64_t key = s->keys.keys[i];

		if (key == s->held->key || !csv_key_known(key) || csv_key_over(s->dev, s->sb, key))
			continue;
		if (csv_key_of_host(key) && s->held->lock < 0)
			TRY(csv_keys_host_lock(s->sb, true, &s->held->lock, s->why));
		if (!csv_key_of_host(key) && !s->takeover)
			return csv_key_busy(s->dev, s->sb, key,
					    "check that this LUN is the replica; add --takeover only if the array has "
					    "copied the keys, or if that host is dead for certain",
					    s->why);
	}
	return CSV_OK;
}

/* ---- 2. ---- */

static enum csv_err read_progress(struct seizure *s, struct progress *all, bool *mounted)
{
	const struct csv_replay_ops ops = { .live = true };

	TRY(csv_beats_read(s->dev, s->sb, s->sb->slots, s->beats));
	for (uint32_t n = 0; n < s->sb->slots; n++) {
		struct csv_replay_result journal;

		all[n] = (struct progress){ .beats = s->beats[n].count };
		TRY(csv_slot_read(s->dev, s->sb, n, &all[n].slot, s->why));
		if (all[n].slot.state == CSV_SLOT_CLEAN)
			continue;
		*mounted = true;
		TRY(csv_replay(s->dev, s->sb, n, false, &ops, &journal, s->why));
		all[n].journal_tail = journal.tail_seq;
		all[n].transactions = journal.transactions;
	}
	return CSV_OK;
}

static bool has_moved(const struct progress *a, const struct progress *b)
{
	return a->slot.version != b->slot.version || a->beats != b->beats || a->journal_tail != b->journal_tail ||
	       a->transactions != b->transactions;
}

static enum csv_err refuse_writers(struct seizure *s)
{
	bool mounted = false;

	TRY(read_progress(s, s->first, &mounted));
	for (unsigned waited = 0; mounted && waited < CSV_HEARTBEAT_STILL_MS; waited += LOOK_MS) {
		poll(NULL, 0, LOOK_MS);
		TRY(read_progress(s, s->now, &mounted));
		for (uint32_t n = 0; n < s->sb->slots; n++)
			if (has_moved(&s->first[n], &s->now[n]))
				return csv_fail(s->why, CSV_BUSY,
						"check that this LUN is the replica, and stop the replication first",
						"node %s is writing to volume %s", s->now[n].slot.node, s->sb->name);
	}
	return CSV_OK;
}

/* ---- 3. and 4. ---- */

static enum csv_err register_key(struct seizure *s)
{
	enum csv_err err;

	s->held->key = csv_key_make_local(csv_env_system(), &s->keys);
	err = s->dev->ops->pr_register(s->dev, s->held->key);
	if (!err)
		err = s->dev->ops->pr_reserve(s->dev, s->held->key, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
	return err ? csv_fail(s->why, err, "test the LUN with csvadm lun check",
			      "the reservation on the LUN failed: %s", csv_err_text(err))
		   : CSV_OK;
}

/* A read-only mount has no slot.  It notices that it is out by a change of slot 0. */
static enum csv_err mark_slots(struct seizure *s)
{
	for (uint32_t n = 0; n < s->sb->slots; n++) {
		struct csv_slot slot;
		bool live;

		TRY(csv_slot_read(s->dev, s->sb, n, &slot, s->why));
		live = slot.state == CSV_SLOT_LIVE;
		if (live)
			slot.state = CSV_SLOT_FENCED;
		if (live || !n)
			TRY(csv_slot_write(s->dev, s->sb, &slot));
	}
	return CSV_OK;
}

/* A slot's key counts even if the target has lost it, because a write under it may still be on its way (F3). */
static enum csv_err remove_keys(struct seizure *s)
{
	struct csv_pr_status *st = &s->keys;

	TRY(read_keys(s));
	for (uint32_t n = 0; n < s->sb->slots && st->nkeys < sizeof(st->keys) / sizeof(st->keys[0]); n++) {
		const struct csv_slot *slot = &s->first[n].slot;

		if (slot->state != CSV_SLOT_CLEAN && slot->pr_key && !csv_key_among(st, slot->pr_key))
			st->keys[st->nkeys++] = slot->pr_key;
	}
	return csv_keys_preempt(s->dev, s->held->key, st, csv_key_known, CSV_FENCE_WAIT_MS);
}

static enum csv_err seize(struct seizure *s)
{
	TRY(refuse_keys(s));
	TRY(refuse_writers(s));
	if (!s->dev->ops->pr_register)
		return CSV_OK; /* The exclusive open protects a file, or a device without reservations. */
	TRY(register_key(s));
	TRY(refuse_keys(s));
	TRY(mark_slots(s));
	TRY(remove_keys(s));
	return mark_slots(s);
}

enum csv_err csv_seize(struct csv_call *c, struct csv_bdev *dev, const struct csv_super *sb, bool takeover,
		       struct csv_seized *held)
{
	struct seizure *s = calloc(1, sizeof(*s));
	enum csv_err err = CSV_NOMEM;

	*held = (struct csv_seized){ .lock = -1 };
	if (s) {
		s->dev = dev;
		s->sb = sb;
		s->takeover = takeover;
		s->held = held;
		s->why = &c->why;
		err = seize(s);
	}
	free(s);
	return err;
}
