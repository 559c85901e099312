/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/lock/survive.h"

#include <stdatomic.h>

#include "fs/lock/cache_int.h"
#include "lib/shm.h"

#define ROWS_MAX (1u << 24)

/* A row is one word: id << 8 | type << 4 | mode.  A free row has the mode NL, and the next free row as its id. */
struct csv_lock_modes {
	_Atomic uint32_t last; /* row 0 is not used */
	_Atomic uint64_t row[ROWS_MAX];
};
static_assert(CSV_NL == 0 && CSV_EX < 16 && CSV_RES_TYPES <= 16, "a row holds them");

enum csv_err csv_lock_modes_open(struct csv_locks *c)
{
	if (c->engine->ops->alone || csv_shm_fd() < 0)
		return CSV_OK;
	c->modes = csv_shm_map("lock modes", sizeof(*c->modes), NULL);
	return c->modes ? CSV_OK : CSV_NOMEM;
}

void csv_lock_modes_close(struct csv_locks *c)
{
	csv_shm_unmap(c->modes, sizeof(*c->modes));
}

static uint32_t take_row(struct csv_locks *c)
{
	uint32_t row = c->free_row;

	if (row)
		c->free_row = (uint32_t)(c->modes->row[row] >> 8);
	else
		row = ++c->modes->last;
	CSV_ASSERT(row < ROWS_MAX);
	return row;
}

static void free_row(struct csv_locks *c, uint32_t row)
{
	atomic_store_explicit(&c->modes->row[row], (uint64_t)c->free_row << 8, memory_order_release);
	c->free_row = row;
}

void csv_lock_note(struct csv_lock *l, enum csv_mode mode)
{
	struct csv_locks *c = l->c;

	if (!c->modes || (!l->row && mode == CSV_NL))
		return;
	if (!l->row)
		l->row = take_row(c);
	CSV_ASSERT(l->res.id >> 56 == 0);
	atomic_store(&c->modes->row[l->row], l->res.id << 8 | (unsigned)l->res.type << 4 | mode);
}

void csv_lock_free_row(struct csv_lock *l)
{
	if (l->row)
		free_row(l->c, l->row);
}

/* ---- the successor ---- */

static enum csv_err inherit_row(struct csv_locks *c, uint32_t row)
{
	uint64_t word = c->modes->row[row];
	struct csv_res res = csv_res((enum csv_res_type)(word >> 4 & 15), word >> 8);
	enum csv_mode mode = (enum csv_mode)(word & 15);
	struct csv_lock *l;

	if (mode == CSV_NL) {
		free_row(c, row);
		return CSV_OK;
	}
	if (mode > CSV_EX || res.type == CSV_RES_NONE || res.type >= CSV_RES_TYPES || csv_lock_find(c, res))
		return CSV_DAMAGED;
	l = csv_lock_get(c, res);
	if (!l)
		return CSV_NOMEM;
	l->mode = mode;
	l->row = row;
	l->read_elsewhere = mode == CSV_PW;
	csv_lock_put(l);
	return CSV_OK;
}

enum csv_err csv_locks_inherit(struct csv_locks *c)
{
	enum csv_err err;

	if (c->engine->ops->alone)
		return CSV_OK;
	if (!c->modes || c->modes->last >= ROWS_MAX)
		return CSV_DAMAGED;
	csv_locks_lock(c);
	c->frozen = true;
	err = CSV_OK;
	for (uint32_t row = c->modes->last; row && !err; row--)
		err = inherit_row(c, row);
	csv_locks_unlock(c);
	return err;
}

bool csv_locks_repin(struct csv_locks *c, struct csv_res res, enum csv_mode mode)
{
	struct csv_lock *l;
	bool have;

	csv_locks_lock(c);
	l = csv_lock_get(c, res);
	if (l && c->engine->ops->alone)
		l->mode = CSV_EX;
	have = l && csv_mode_covers(l->mode, mode);
	if (have)
		l->pins[lock_index(mode)]++;
	if (l)
		csv_lock_put(l);
	csv_locks_unlock(c);
	return have;
}

/* If open.I is here, inode.I may be gone, so that only the pin tells other nodes of the open file (U4). */
enum csv_err csv_locks_reopen(struct csv_locks *c, uint64_t ino, bool dir)
{
	struct csv_lock *l;

	csv_locks_lock(c);
	l = csv_lock_get(c, csv_res(CSV_RES_OPEN, ino));
	if (l) {
		++*(dir ? &l->dirs : &l->files);
		if (l->guard == GUARD_NONE && !c->engine->ops->alone && csv_mode_covers(l->mode, CSV_PR)) {
			l->pins[LOCK_PR]++;
			l->guard = GUARD_PINNED;
		}
		csv_lock_put(l);
	}
	csv_locks_unlock(c);
	return l ? CSV_OK : CSV_NOMEM;
}
