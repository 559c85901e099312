/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Notices a LUN that has been rolled back (J9).
 *
 * A witness is noted only when it is durable, so a lost write cache cannot undo it (J4).  That includes every block
 * that is read under a lock, because its writer flushes before it gives the lock up.  Other nodes only raise a version
 * (J1).
 *
 * Each block names the slot and the transaction that wrote it, and a slot commits its transactions in order.  If the
 * LUN still has a slot's newest block, it has the older ones too, at least in that slot's journal.  So a healthy LUN
 * needs only a few reads for each slot.  More witnesses are kept because the newest may lie in a chunk that did not
 * exist yet in the older state.  Such a block is invalid there, and an invalid block proves nothing.
 */
#include "fs/disk/witness.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "fs/disk/super.h"
#include "lib/base/try.h"
#include "lib/shm/shm.h"

#define ENOUGH 4u /* valid blocks of one slot, after which its older witnesses are not read */

struct table {
	struct csv_witness own[CSV_WITNESS_READ];
	struct csv_witness read[CSV_SLOTS_MAX][CSV_WITNESSES_PER_SLOT];
};

struct csv_witnesses {
	uint8_t uuid[16];
	pthread_mutex_t lock; /* covers the table; never held during I/O */
	struct table *table;
};

enum csv_err csv_witnesses_new(const struct csv_super *sb, struct csv_witnesses **out)
{
	struct csv_witnesses *w = calloc(1, sizeof(*w));

	if (w)
		w->table = csv_shm_map("witnesses", sizeof(*w->table), NULL);
	if (!w || !w->table) {
		free(w);
		return CSV_NOMEM;
	}
	memcpy(w->uuid, sb->uuid, sizeof(w->uuid));
	pthread_mutex_init(&w->lock, NULL);
	*out = w;
	return CSV_OK;
}

void csv_witnesses_free(struct csv_witnesses *w)
{
	if (!w)
		return;
	csv_shm_unmap(w->table, sizeof(*w->table));
	pthread_mutex_destroy(&w->lock);
	free(w);
}

/* ---- notes ---- */

/* A crash in between leaves an unused entry, and never one block's number with another's version. */
static void store(struct csv_witness *to, const struct csv_witness *seen)
{
	__atomic_store_n(&to->block, 0, __ATOMIC_RELAXED);
	atomic_signal_fence(memory_order_release);
	to->version = seen->version;
	to->seq = seen->seq;
	to->slot = seen->slot;
	to->kind = seen->kind;
	__atomic_store_n(&to->block, seen->block, __ATOMIC_RELEASE);
}

static uint64_t seq_of(const struct csv_witness *seen)
{
	return seen->block ? seen->seq : 0;
}

/* The block's own entry, or else the oldest.  NULL: that one is newer than the block. */
static struct csv_witness *place_for(struct csv_witness *row, const struct csv_witness *seen)
{
	struct csv_witness *place = row;

	for (struct csv_witness *at = row; at < row + CSV_WITNESSES_PER_SLOT && place->block != seen->block; at++)
		if (at->block == seen->block || seq_of(at) < seq_of(place))
			place = at;
	return seq_of(place) < seen->seq ? place : NULL;
}

void csv_witness_note(struct csv_witnesses *w, const struct csv_witness *seen)
{
	struct csv_witness *place;

	if (!w || seen->kind > CSV_WITNESS_READ || seen->slot >= CSV_SLOTS_MAX)
		return;
	pthread_mutex_lock(&w->lock);
	place =
	    seen->kind == CSV_WITNESS_READ ? place_for(w->table->read[seen->slot], seen) : &w->table->own[seen->kind];
	if (place)
		store(place, seen);
	pthread_mutex_unlock(&w->lock);
}

bool csv_witness_note_block(struct csv_witnesses *w, enum csv_witness_kind kind, const void *block)
{
	const struct csv_block_hdr *h = block;
	struct csv_witness seen = { .block = csv_le64_get(h->block),
				    .version = csv_le64_get(h->version),
				    .seq = csv_le64_get(h->seq),
				    .slot = csv_le16_get(h->slot),
				    .kind = kind };

	/* These versions can start again: a new chunk may never be committed, and an invalid bitmap is laid out anew.
	 */
	if (seen.seq == 0 || csv_le32_get(h->magic) == CSV_MAGIC_BITMAP)
		return false;
	csv_witness_note(w, &seen);
	return true;
}

void csv_witnesses_each(struct csv_witnesses *w, void (*fn)(void *arg, const struct csv_witness *seen), void *arg)
{
	if (!w)
		return;
	pthread_mutex_lock(&w->lock);
	for (unsigned kind = 0; kind < CSV_WITNESS_READ; kind++)
		if (w->table->own[kind].block)
			fn(arg, &w->table->own[kind]);
	for (unsigned slot = 0; slot < CSV_SLOTS_MAX; slot++)
		for (unsigned i = 0; i < CSV_WITNESSES_PER_SLOT; i++)
			if (w->table->read[slot][i].block)
				fn(arg, &w->table->read[slot][i]);
	pthread_mutex_unlock(&w->lock);
}

/* ---- the check ---- */

struct check {
	alignas(CSV_BLOCK_SIZE) uint8_t page[CSV_BLOCK_SIZE];
	struct csv_witnesses *w;
	uint32_t slot;
	csv_block_reader read;
	struct csv_bdev *dev;
};

enum finding { NO_PROOF, CURRENT, OLDER, FOREIGN };

/* A kernel disk gives one error for a bad block and for a lost path.  The mount's slot block tells them apart. */
static enum csv_err read_page(struct check *c, uint64_t block, bool *readable)
{
	*readable = c->read(c->dev, block, c->page) == CSV_OK;
	if (*readable)
		return CSV_OK;
	TRY(c->read(c->dev, CSV_SLOT_BLOCK(c->slot), c->page));
	*readable = c->read(c->dev, block, c->page) == CSV_OK;
	return CSV_OK;
}

/* Before the commit, its place in the ring held zeros or a part of an older record.  An image bears its home's number.
 */
static enum finding judge_commit(const struct check *c, const struct csv_witness *seen)
{
	const struct csv_block_hdr *h = (const void *)c->page;

	if (c->page[0] == 0 && !memcmp(c->page, c->page + 1, CSV_BLOCK_SIZE - 1))
		return OLDER;
	if (csv_block_verify(h, c->w->uuid, csv_le64_get(h->block), 0, NULL) != CSV_OK)
		return NO_PROOF;
	return csv_le64_get(h->seq) < seen->seq ? OLDER : CURRENT;
}

/* A block keeps its version when it changes its type.  Only this mount writes its journal's head (F9). */
static enum finding judge_version(const struct check *c, const struct csv_witness *seen)
{
	const struct csv_block_hdr *h = (const void *)c->page;

	if (seen->kind == CSV_WITNESS_HEAD && csv_block_is_foreign(h, c->w->uuid))
		return FOREIGN;
	if (csv_block_verify(h, c->w->uuid, seen->block, 0, NULL) != CSV_OK)
		return NO_PROOF;
	return csv_le64_get(h->version) < seen->version ? OLDER : CURRENT;
}

static enum csv_err compare(struct check *c, const struct csv_witness *seen, enum finding *found)
{
	bool readable;

	*found = NO_PROOF;
	TRY(read_page(c, seen->block, &readable));
	if (readable)
		*found = seen->kind == CSV_WITNESS_COMMIT ? judge_commit(c, seen) : judge_version(c, seen);
	return CSV_OK;
}

static enum csv_err is_replay_pending(struct check *c, bool *pending)
{
	const struct csv_disk_slot *d = (const void *)c->page;
	bool readable;

	*pending = false;
	for (uint32_t slot = 0; slot < CSV_SLOTS_MAX && !*pending; slot++) {
		TRY(read_page(c, CSV_SLOT_BLOCK(slot), &readable));
		*pending = readable && !csv_block_verify(d, c->w->uuid, CSV_SLOT_BLOCK(slot), CSV_MAGIC_SLOT, NULL) &&
			   csv_le32_get(d->state) == CSV_SLOT_FENCED;
	}
	return CSV_OK;
}

/*
 * If two nodes have died, the replay of the first may put an old image over a block that the second has torn (J6).  So
 * an older home block counts only if no journal awaits its replay, and if the block is still older after that is known.
 */
static enum csv_err confirm_home(struct check *c, const struct csv_witness *seen, enum finding *found)
{
	bool pending;

	*found = NO_PROOF;
	TRY(is_replay_pending(c, &pending));
	return pending ? CSV_OK : compare(c, seen, found);
}

/* Adds one to *current if the LUN has the witness. */
static enum csv_err check_one(struct check *c, const struct csv_witness *seen, unsigned *current)
{
	enum finding found;

	if (!seen->block)
		return CSV_OK;
	TRY(compare(c, seen, &found));
	if (found == OLDER && (seen->kind == CSV_WITNESS_HOME || seen->kind == CSV_WITNESS_READ))
		TRY(confirm_home(c, seen, &found));
	*current += found == CURRENT;
	if (found == FOREIGN)
		return CSV_IDENTITY;
	if (found != OLDER)
		return CSV_OK;
	csv_error("block %llu of the LUN is older than what this node has already %s", (unsigned long long)seen->block,
		  seen->kind == CSV_WITNESS_READ ? "read there" : "written and flushed there");
	return CSV_STALE;
}

static enum csv_err check_own(struct check *c, enum csv_witness_kind kind)
{
	struct csv_witness seen;
	unsigned current = 0;

	pthread_mutex_lock(&c->w->lock);
	seen = c->w->table->own[kind];
	pthread_mutex_unlock(&c->w->lock);
	return check_one(c, &seen, &current);
}

static int newest_first(const void *a, const void *b)
{
	return (seq_of(a) < seq_of(b)) - (seq_of(a) > seq_of(b));
}

static enum csv_err check_writer(struct check *c, uint32_t slot)
{
	struct csv_witness row[CSV_WITNESSES_PER_SLOT];
	unsigned current = 0;

	pthread_mutex_lock(&c->w->lock);
	memcpy(row, c->w->table->read[slot], sizeof(row));
	pthread_mutex_unlock(&c->w->lock);
	qsort(row, CSV_WITNESSES_PER_SLOT, sizeof(row[0]), newest_first);
	for (unsigned i = 0; i < CSV_WITNESSES_PER_SLOT && current < ENOUGH; i++)
		TRY(check_one(c, &row[i], &current));
	return CSV_OK;
}

enum csv_err csv_witnesses_check(struct csv_witnesses *w, uint32_t slot, csv_block_reader read, struct csv_bdev *dev)
{
	struct check c = { .w = w, .slot = slot, .read = read, .dev = dev };

	if (!w)
		return CSV_OK;
	for (enum csv_witness_kind kind = CSV_WITNESS_HEAD; kind < CSV_WITNESS_READ; kind++)
		TRY(check_own(&c, kind));
	for (uint32_t writer = 0; writer < CSV_SLOTS_MAX; writer++)
		TRY(check_writer(&c, writer));
	return CSV_OK;
}

enum csv_err csv_witnesses_check_head(struct csv_witnesses *w, uint32_t slot, struct csv_bdev *dev)
{
	struct check c = { .w = w, .slot = slot, .read = csv_witness_read, .dev = dev };

	return w ? check_own(&c, CSV_WITNESS_HEAD) : CSV_OK;
}

enum csv_err csv_witness_read(struct csv_bdev *dev, uint64_t block, void *buf)
{
	return csv_bdev_read(dev, block << CSV_BLOCK_SHIFT, buf, CSV_BLOCK_SIZE);
}
