/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Keeps the journal's shadow.  A page belongs to a buffer of the running transaction, and then to its image.  It is
 * dropped when a newer copy counts in its place, or when the block is home and flushed.  That is before the block's
 * lock can leave the node, so the shadow never has a block that another node may have changed.
 */
#include "fs/journal/shadow.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/bug.h"

static uint64_t owner_of(const struct csv_fs *fs)
{
	return (uint64_t)(fs->slot + 1) << 32 | fs->incarnation;
}

enum csv_err csv_shadow_open(struct csv_journal *j, bool *inherited)
{
	struct csv_shadow *s;

	*inherited = false;
	if (csv_shm_fd() < 0)
		return CSV_OK;
	j->shadow = s = calloc(1, sizeof(*s));
	if (!s)
		return CSV_NOMEM;
	s->state = csv_shm_map("journal", sizeof(*s->state), NULL);
	/* Each page has a place in the ring, except for the old copies of the operation that is ending. */
	s->pool = csv_shm_pool_open("journal.blocks", 2 * j->ring);
	if (!s->state || !s->pool)
		return CSV_NOMEM;
	*inherited = s->state->owner != 0;
	return !*inherited || s->state->owner == owner_of(j->fs) ? CSV_OK : CSV_IDENTITY;
}

void csv_shadow_start(struct csv_journal *j)
{
	struct csv_shadow_state *state = j->shadow ? j->shadow->state : NULL;

	if (!state)
		return;
	CSV_ASSERT(!csv_shm_page_next(j->shadow->pool, NULL));
	csv_shadow_durable(j, 0, j->commit_seq, j->commit_pos);
	/* A receipt may bear the next number already, so no operation gets it. */
	state->voids[state->nvoids % SHADOW_VOIDS] = state->last_op + 1;
	state->nvoids++;
	state->last_op++;
	state->owner = owner_of(j->fs);
}

void csv_shadow_close(struct csv_journal *j)
{
	if (!j->shadow)
		return;
	csv_shm_unmap(j->shadow->state, sizeof(*j->shadow->state));
	csv_shm_pool_close(j->shadow->pool);
	free(j->shadow);
	j->shadow = NULL;
}

struct csv_shm_page *csv_shadow_copy(struct csv_journal *j, const struct csv_cbuf *b)
{
	struct csv_shm_page *page = csv_shm_page_take(j->shadow->pool);

	CSV_ASSERT(page);
	page->key[SHADOW_HOME] = b->pub.block;
	page->key[SHADOW_TID] = j->running->tid;
	memcpy(csv_shm_page_data(j->shadow->pool, page), b->pub.data, CSV_BLOCK_SIZE);
	csv_shm_page_publish(page, j->shadow->state->last_op + 1);
	CSV_CRASH_POINT();
	return page;
}

void csv_shadow_end_op(struct csv_journal *j, struct csv_receipt *receipt)
{
	struct csv_shadow_state *state = j->shadow->state;
	uint64_t op = state->last_op + 1;

	if (receipt && !CSV_BUG(C2_RECEIPT_LATE))
		atomic_store_explicit(&receipt->op, op, memory_order_release);
	CSV_CRASH_POINT();
	atomic_store_explicit(&state->last_op, op, memory_order_release);
	CSV_CRASH_POINT();
	if (receipt && CSV_BUG(C2_RECEIPT_LATE))
		receipt->op = op;
}

void csv_shadow_durable(struct csv_journal *j, uint64_t tid, uint64_t seq, uint32_t pos)
{
	struct csv_shadow_state *state = j->shadow ? j->shadow->state : NULL;

	if (!state)
		return;
	state->end[!state->current] = (struct csv_shadow_end){ .tid = tid, .seq = seq, .pos = pos };
	CSV_CRASH_POINT();
	state->current = !state->current;
}

void csv_shadow_drop(struct csv_journal *j, struct csv_shm_page **page)
{
	if (!*page)
		return;
	CSV_CRASH_POINT();
	csv_shm_page_drop(j->shadow->pool, *page);
	*page = NULL;
}

bool csv_receipt_is_signed(struct csv_fs *fs, const struct csv_receipt *receipt)
{
	const struct csv_shadow *s = fs->journal ? fs->journal->shadow : NULL;

	if (!s || !receipt || !receipt->op || receipt->op > s->state->last_op)
		return false;
	for (unsigned i = 0; i < SHADOW_VOIDS; i++)
		if (s->state->voids[i] == receipt->op)
			return false;
	return true;
}
