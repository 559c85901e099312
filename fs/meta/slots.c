/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A slot is added, in steps that can each be cut off anywhere:
 *
 *	1. the superblock says that journals may lie in groups: who does not know that must not touch a group's header
 *	   any more
 *	2. one transaction takes the journal's blocks and names them in the header of their group, as that slot's; it is
 *	   durable and home before the next step
 *	3. zeros, journal head, orphan list and slot block are written, at places that nobody looks at yet; flush
 *	4. the superblock has one slot more
 *
 * Cut behind 2, the next one who adds a slot finds the journal and goes on at 3.  What lay in the blocks before may be
 * a guest's: zeros, so that no replay ever takes it for a transaction.
 */
#include "fs/meta/slots.h"

#include <stdlib.h>
#include <string.h>

#include "fs/data/map_int.h"
#include "fs/disk/super.h"
#include "fs/journal/journal_priv.h"

/* Steps 1 and 4; known here, too. */
static enum csv_err write_super(struct csv_fs *fs, const struct csv_super *to)
{
	struct csv_super next = *to;
	enum csv_err err = csv_super_write(fs->dev, &next);

	return err == CSV_OK ? csv_fs_take_super(fs, &next) : err;
}

/* ---- 2. ---- */

/* The group with most room that was not tried yet; false: none. */
static bool best(const uint64_t *room, uint32_t n, uint32_t *ag)
{
	uint64_t most = 0;

	for (uint32_t i = 0; i < n; i++) {
		if (room[i] <= most)
			continue;
		most = room[i];
		*ag = i;
	}
	return most > 0;
}

static enum csv_err take_journal(struct csv_fs *fs, csv_journal_take_fn take, void *arg, uint64_t *start,
				 struct csv_why *why)
{
	uint64_t *room = calloc(fs->sb.ag_count, sizeof(*room));
	enum csv_err err = room ? csv_journal_rooms(fs, fs->sb.slots, room) : CSV_NOMEM;
	bool found = false;
	uint32_t ag = 0;

	while (err == CSV_OK && !found && best(room, fs->sb.ag_count, &ag)) {
		room[ag] = 0;
		err = take(arg, fs, ag, fs->sb.slots, start);
		found = err == CSV_OK;
		if (err == CSV_NOSPC)
			err = CSV_OK;
	}
	free(room);
	if (err == CSV_OK && !found)
		return csv_fail(why, CSV_NOSPC, "delete or move something large",
				"the slot's journal needs %llu contiguous free bytes within one group of %llu",
				(unsigned long long)fs->sb.journal_blocks << CSV_BLOCK_SHIFT,
				(unsigned long long)fs->sb.ag_blocks << CSV_BLOCK_SHIFT);
	if (err == CSV_OK)
		err = csv_journal_checkpoint(fs);
	return err;
}

/* ---- 3. ---- */

static enum csv_err write_orphans(struct csv_bdev *dev, const struct csv_super *sb, uint32_t slot)
{
	void *page = aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE);
	uint64_t block = CSV_ORPHAN_BLOCK(slot);
	enum csv_err err;

	if (!page)
		return CSV_NOMEM;
	csv_block_init(page, sb->uuid, CSV_MAGIC_ORPHAN, block, slot, 1);
	csv_block_seal(page, block);
	err = csv_bdev_write(dev, block << CSV_BLOCK_SHIFT, page, CSV_BLOCK_SIZE, 0);
	free(page);
	return err;
}

static enum csv_err lay_out(struct csv_fs *fs, const struct csv_super *next, uint64_t start)
{
	uint32_t slot = next->slots - 1;
	struct csv_jhead head = { .slot = slot, .tail_pos = 1, .tail_seq = 1, .start = start };
	struct csv_slot s = { .slot = slot,
			      .state = CSV_SLOT_CLEAN,
			      .journal_start = start,
			      .journal_blocks = next->journal_blocks,
			      .fenced_by = CSV_SLOT_NONE };
	enum csv_err err = map_zero_blocks(fs, start, next->journal_blocks);

	if (err == CSV_OK)
		err = csv_jhead_write(fs->dev, next, &head);
	if (err == CSV_OK)
		err = write_orphans(fs->dev, next, slot);
	if (err == CSV_OK)
		err = csv_slot_write(fs->dev, next, &s);
	return err == CSV_OK ? csv_bdev_flush(fs->dev) : err;
}

/* Steps 3 and 4. */
static enum csv_err name_slot(struct csv_fs *fs, uint64_t start)
{
	struct csv_super next = fs->sb;
	enum csv_err err;

	next.slots++;
	err = lay_out(fs, &next, start);
	return err == CSV_OK ? write_super(fs, &next) : err;
}

enum csv_err csv_volume_add_slot(struct csv_fs *fs, csv_journal_take_fn take, void *arg, struct csv_why *why)
{
	struct csv_super next = fs->sb;
	enum csv_err err = CSV_OK;
	uint64_t start;

	if (next.slots == CSV_SLOTS_MAX)
		return csv_fail(why, CSV_FBIG, "", "the volume has %u slots, and can have no more", CSV_SLOTS_MAX);
	if (!(next.features_incompat & CSV_INCOMPAT_SLOTS_ADDED)) {
		next.features_incompat |= CSV_INCOMPAT_SLOTS_ADDED;
		err = write_super(fs, &next);
	}
	if (err == CSV_OK)
		err = take_journal(fs, take, arg, &start, why);
	if (err == CSV_OK)
		err = name_slot(fs, start);
	return err == CSV_OK ? err
			     : csv_fail(why, err, "run it again", "the slot cannot be added: %s", csv_err_text(err));
}
