/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The byte ranges of a mount across a crash of csvfs (L12): a log of their changes in shared memory.
 *
 * A lock is logged before its request is answered, and a release before csvlockd is told.  When the log has grown to
 * twice the size of what stands, that is written to the other half of the region, and one store switches halves.
 * A reload saves the entries of a log that has just been rewritten, and its successor repeats them as after a crash.
 */
#include <stdatomic.h>
#include <stdlib.h>

#include "fs/lock/brl_int.h"
#include "lib/base/log.h"
#include "lib/shm/shm.h"
#include "lib/shm/state.h"

#define ENTRIES_MAX (8 * RANGES_MAX) /* twice what stands, and what one move of a handle can add */
#define SLACK 1024u

struct entry {
	uint32_t change; /* enum range_change */
	struct csv_brl brl;
};

struct csv_range_log {
	_Atomic uint64_t end;			/* the number of entries << 1 | the half */
	char padding[65536 - sizeof(uint64_t)]; /* to a page of any size; the mapping is aligned only to its own */
	struct entry half[2][ENTRIES_MAX];
};

enum csv_err csv_range_log_open(struct csv_ranges *r, const char *name)
{
	if (!name || csv_shm_fd() < 0)
		return CSV_OK;
	r->log = csv_shm_map(name, sizeof(*r->log), NULL);
	r->log_limit = SLACK;
	return r->log ? CSV_OK : CSV_NOMEM;
}

void csv_range_log_close(struct csv_ranges *r)
{
	csv_shm_unmap(r->log, sizeof(*r->log));
}

/* Returns the end behind the new entry. */
static uint64_t append(struct csv_range_log *log, uint64_t end, enum range_change change, const struct csv_brl *b)
{
	CSV_ASSERT(end >> 1 < ENTRIES_MAX);
	log->half[end & 1][end >> 1] = (struct entry){ change, *b };
	return end + 2;
}

void csv_range_note(struct csv_ranges *r, enum range_change change, const struct csv_brl *b)
{
	if (r->log)
		atomic_store_explicit(&r->log->end, append(r->log, r->log->end, change, b), memory_order_release);
}

/* ---- starting afresh ---- */

struct copy {
	struct csv_range_log *log;
	uint64_t end;
};

static void put(struct copy *to, enum range_change change, const struct csv_brl *b)
{
	to->end = append(to->log, to->end, change, b);
}

static void put_lock(void *to, const struct csv_brl *b)
{
	put(to, RANGE_SET, b);
}

static void put_all(struct csv_ranges *r, struct copy *to)
{
	csv_list_each(const struct moved, m, &r->moved, link)
		put(to, RANGE_MOVE, &(struct csv_brl){ .handle = m->handle, .ino = m->ino, .gen = m->gen });
	csv_list_each(const struct apart, a, &r->apart, link) {
		put(to, RANGE_APART, &(struct csv_brl){ .handle = a->handle });
		csv_brl_walk(a->own.table, put_lock, to);
	}
	csv_brl_walk(r->all.table, put_lock, to);
	csv_list_each(const struct csv_range_req, req, &r->reqs, link) {
		if (csv_range_gives_up(r, req))
			put(to, RANGE_RELEASE, &req->want);
	}
}

void csv_range_log_rewrite(struct csv_ranges *r)
{
	struct copy to = { r->log };
	uint64_t old;

	if (!r->log)
		return;
	old = r->log->end;
	to.end = !(old & 1);
	put_all(r, &to);
	atomic_store_explicit(&r->log->end, to.end, memory_order_release);
	r->log_limit = 2 * (to.end >> 1) + SLACK;
	if (old >> 1 > 8 * SLACK)
		csv_shm_clear(r->log->half[old & 1], sizeof(r->log->half[0]));
}

void csv_range_log_tidy(struct csv_ranges *r)
{
	if (r->log && r->log->end >> 1 > r->log_limit)
		csv_range_log_rewrite(r);
}

/* ---- the successor ---- */

static bool repeat(struct csv_ranges *r, const struct entry *e)
{
	const struct csv_brl *b = &e->brl;

	switch ((enum range_change)e->change) {
	case RANGE_SET:
	case RANGE_RELEASE:
		if (!csv_brl_sound(b))
			return false;
		if (e->change == RANGE_SET || csv_range_is_release(r, b))
			csv_brl_set(csv_range_table_of(r, b->handle), b, NULL);
		return true;
	case RANGE_DROP:
		csv_range_drop(r, b->handle);
		return true;
	case RANGE_APART:
		csv_range_set_apart(r, b->handle);
		return true;
	case RANGE_REJOIN:
		csv_range_rejoin(r, b->handle);
		return true;
	case RANGE_MOVE:
		csv_range_move(r, b->handle, b->ino, b->gen, false);
		return true;
	}
	return false;
}

/* No other thread knows of the ranges yet.  Meanwhile they neither log nor send. */
enum csv_err csv_ranges_inherit(struct csv_ranges *r, uint64_t seq)
{
	struct csv_range_log *log = r->log;
	struct csv_ranges_cfg cfg = r->cfg;
	bool sound = log && log->end >> 1 <= ENTRIES_MAX;

	r->log = NULL;
	r->cfg.send = NULL;
	for (uint64_t i = 0; sound && i < log->end >> 1; i++)
		sound = repeat(r, &log->half[log->end & 1][i]);
	r->log = log;
	r->cfg = cfg;
	r->seq = seq;
	r->frozen = cfg.send != NULL;
	return sound ? CSV_OK : CSV_DAMAGED;
}

void csv_ranges_drop_closed(struct csv_ranges *r, bool (*is_open)(void *arg, uint64_t handle), void *arg)
{
	struct csv_range_log *log = r->log;
	uint64_t end = log->end;

	/* The entries stay where they are, because the log is not rewritten meanwhile. */
	r->log_limit = UINT64_MAX;
	for (uint64_t i = 0; i < end >> 1; i++) {
		const struct entry *e = &log->half[end & 1][i];

		if (e->change != RANGE_DROP && !is_open(arg, e->brl.handle))
			csv_range_drop(r, e->brl.handle);
	}
	pthread_mutex_lock(&r->mutex);
	csv_range_log_rewrite(r);
	pthread_mutex_unlock(&r->mutex);
}

/* ---- a reload ---- */

#define ROW struct csv_brl
CSV_TABLE(range_moved, CSV_COLUMN(handle), CSV_COLUMN(ino), CSV_COLUMN(gen));
CSV_TABLE(range_apart, CSV_COLUMN(handle));
CSV_TABLE(range, CSV_COLUMN(ino), CSV_COLUMN(gen), CSV_COLUMN(node), CSV_COLUMN(handle), CSV_COLUMN(owner),
	  CSV_COLUMN(start), CSV_COLUMN(end), CSV_COLUMN(type), CSV_COLUMN(pid), CSV_COLUMN(space));
#undef ROW

/* A successor repeats the tables in this order. */
static const struct {
	enum range_change change;
	const struct csv_table *table;
} kinds[] = { { RANGE_MOVE, &range_moved_table }, { RANGE_APART, &range_apart_table }, { RANGE_SET, &range_table } };
#define KINDS (sizeof(kinds) / sizeof(kinds[0]))

/* csvlockd does not notice a reload, so these two must go on.  After a crash it forgets them. */
#define ROW struct csv_ranges
CSV_TABLE(ranges, CSV_COLUMN(seq));
#undef ROW

#define ROW struct delegation
CSV_TABLE(delegation, CSV_COLUMN(ino), CSV_COLUMN(gen), CSV_COLUMN(handle));
#undef ROW

void csv_ranges_save(struct csv_ranges *r, struct csv_state *saved)
{
	const struct entry *log;

	pthread_mutex_lock(&r->mutex);
	CSV_ASSERT(r->log && csv_list_empty(&r->reqs));
	csv_range_log_rewrite(r);
	log = r->log->half[r->log->end & 1];
	for (size_t k = 0; k < KINDS; k++)
		for (uint64_t i = 0; i < r->log->end >> 1; i++)
			if (log[i].change == kinds[k].change)
				csv_state_put(saved, kinds[k].table, &log[i].brl);
	csv_state_put(saved, &ranges_table, r);
	csv_list_each(struct delegation, delegation, &r->delegations, link)
		csv_state_put(saved, &delegation_table, delegation);
	pthread_mutex_unlock(&r->mutex);
}

struct loading {
	struct csv_ranges *r;
	enum range_change change;
};

static enum csv_err load_entry(void *arg, void *row)
{
	const struct loading *l = arg;

	csv_range_note(l->r, l->change, row);
	return CSV_OK;
}

static enum csv_err load_delegation(void *arg, void *row)
{
	struct csv_ranges *r = arg;
	struct delegation *g = malloc(sizeof(*g));

	if (!g)
		return CSV_NOMEM;
	*g = *(const struct delegation *)row;
	csv_list_push_back(&r->delegations, &g->link);
	return CSV_OK;
}

enum csv_err csv_ranges_load(struct csv_ranges *r, struct csv_state *saved)
{
	enum csv_err err = CSV_OK;

	CSV_ASSERT(r->log && r->log->end >> 1 == 0);
	for (size_t k = 0; k < KINDS && !err; k++)
		err = csv_state_each(saved, kinds[k].table, load_entry, &(struct loading){ r, kinds[k].change });
	if (!err)
		err = csv_ranges_inherit(r, 0);
	r->frozen = false;
	if (!err)
		err = csv_state_get(saved, &ranges_table, r);
	return err ? err : csv_state_each(saved, &delegation_table, load_delegation, r);
}
