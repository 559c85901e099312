/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Saves and restores byte-range locks.  A request that waits is saved as the kernel sent it, and is served again. */
#include <stdlib.h>

#include "fs/fuse/slot.h"
#include "fs/fuse/wire.h"
#include "fs/lock/brl_int.h"
#include "fs/reload/parts.h"

#define ROW struct csv_ranges
CSV_TABLE(ranges, CSV_COLUMN(seq));
#undef ROW

#define ROW struct csv_brl
CSV_TABLE(range, CSV_COLUMN(ino), CSV_COLUMN(gen), CSV_COLUMN(node), CSV_COLUMN(handle), CSV_COLUMN(owner),
	  CSV_COLUMN(start), CSV_COLUMN(end), CSV_COLUMN(type), CSV_COLUMN(pid), CSV_COLUMN(space));
#undef ROW

#define ROW struct apart
CSV_TABLE(range_apart, CSV_COLUMN(handle));
#undef ROW

#define ROW struct moved
CSV_TABLE(range_moved, CSV_COLUMN(handle), CSV_COLUMN(ino), CSV_COLUMN(gen));
#undef ROW

#define ROW struct delegation
CSV_TABLE(delegation, CSV_COLUMN(ino), CSV_COLUMN(gen), CSV_COLUMN(handle));
#undef ROW

#define ROW struct wire_request
CSV_TABLE(range_waiter, CSV_COLUMN(size), CSV_COLUMN(bytes));
#undef ROW

bool reload_ranges_settle(struct csv_mount *m)
{
	struct csv_ranges *r = m->ranges;
	struct csv_list *pos, *next;
	bool settled;

	pthread_mutex_lock(&r->mutex);
	settled = !r->frozen && !r->out && csv_list_empty(&r->reqs);
	csv_list_for_each_safe(pos, next, &r->delegations) {
		struct delegation *g = csv_list_entry(pos, struct delegation, link);

		settled &= !g->seq;
		if (g->turn)
			csv_delegation_give_back(r, g);
	}
	pthread_mutex_unlock(&r->mutex);
	return settled;
}

static void save_range(void *arg, const struct csv_brl *b)
{
	csv_state_put(arg, &range_table, b);
}

static void save_waiter(void *arg, const struct fuse_in_header *request)
{
	struct wire_request row = { 0 };

	wire_copy(&row, request);
	csv_state_put(arg, &range_waiter_table, &row);
}

void reload_ranges_save(struct csv_mount *m, struct csv_state *s)
{
	struct csv_ranges *r = m->ranges;
	struct csv_list *pos;

	pthread_mutex_lock(&r->mutex);
	csv_state_put(s, &ranges_table, r);
	csv_list_for_each(pos, &r->delegations)
		csv_state_put(s, &delegation_table, csv_list_entry(pos, struct delegation, link));
	csv_list_for_each(pos, &r->moved)
		csv_state_put(s, &range_moved_table, csv_list_entry(pos, struct moved, link));
	csv_list_for_each(pos, &r->apart)
		csv_state_put(s, &range_apart_table, csv_list_entry(pos, struct apart, link));
	csv_list_for_each(pos, &r->apart)
		csv_brl_walk(csv_list_entry(pos, struct apart, link)->own.table, save_range, s);
	csv_brl_walk(r->all.table, save_range, s);
	pthread_mutex_unlock(&r->mutex);
	locks_each_suspended(save_waiter, s);
}

static enum csv_err restore_moved(void *arg, void *row)
{
	struct csv_ranges *r = arg;
	struct moved *moved = malloc(sizeof(*moved));

	if (!moved)
		return CSV_NOMEM;
	*moved = *(const struct moved *)row;
	csv_list_push_back(&r->moved, &moved->link);
	return CSV_OK;
}

static enum csv_err restore_delegation(void *arg, void *row)
{
	struct csv_ranges *r = arg;
	struct delegation *g = malloc(sizeof(*g));

	if (!g)
		return CSV_NOMEM;
	*g = *(const struct delegation *)row;
	csv_list_push_back(&r->delegations, &g->link);
	return CSV_OK;
}

/* The handle has no lock yet, so csvlockd is told nothing. */
static enum csv_err restore_apart(void *arg, void *row)
{
	csv_range_set_apart(arg, ((const struct apart *)row)->handle);
	return CSV_OK;
}

static enum csv_err restore_range(void *arg, void *row)
{
	struct csv_ranges *r = arg;
	const struct csv_brl *b = row;
	struct csv_brl_table *table = r->all.table;
	struct csv_list *pos;

	csv_list_for_each(pos, &r->apart)
		if (csv_list_entry(pos, struct apart, link)->handle == b->handle)
			table = csv_list_entry(pos, struct apart, link)->own.table;
	return csv_brl_sound(b) && csv_brl_set(table, b, NULL) ? CSV_OK : CSV_DAMAGED;
}

/* repeats_find() finds it in its slot. */
static enum csv_err restore_waiter(void *arg, void *row)
{
	return slot_with(wire_message(row)) ? CSV_OK : CSV_NOMEM;
}

enum csv_err reload_ranges_restore(struct csv_mount *m, struct csv_state *s)
{
	TRY(csv_state_get(s, &ranges_table, m->ranges));
	TRY(csv_state_each(s, &range_apart_table, restore_apart, m->ranges));
	TRY(csv_state_each(s, &range_moved_table, restore_moved, m->ranges));
	TRY(csv_state_each(s, &delegation_table, restore_delegation, m->ranges));
	TRY(csv_state_each(s, &range_table, restore_range, m->ranges));
	csv_range_log_rewrite(m->ranges);
	return csv_state_each(s, &range_waiter_table, restore_waiter, NULL);
}
