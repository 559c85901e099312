/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/lock/survive.h"

#include <stdatomic.h>

#include "fs/lock/cache_int.h"
#include "lib/shm/shm.h"

#define ROWS_MAX (1u << 24)

/* A row is one word: id << 8 | type << 4 | mode.  A free row has the mode NL, and the next free row as its id. */
struct csv_lock_modes {
	_Atomic uint32_t last; /* row 0 is not used */
	_Atomic uint64_t row[ROWS_MAX];
};
static_assert(CSV_NL == 0 && CSV_EX < 16 && CSV_RES_TYPES <= 16, "a row holds them");

/*
 * A reload saves the whole lock.  Its successor must remember that another node wants the lock, and that the kernel has
 * cached something under it (U1).  Only release 0.2.0 reads `pins`, `files` and `guard`.
 */
#define ROW struct csv_lock
CSV_TABLE(lock, CSV_COLUMN(res.type), CSV_COLUMN(res.id), CSV_COLUMN(mode), CSV_COLUMN(bast), CSV_COLUMN(pins),
	  CSV_COLUMN(dirs), CSV_COLUMN(known), CSV_COLUMN(files), CSV_COLUMN(guard), CSV_COLUMN(read_elsewhere),
	  CSV_COLUMN(attrs.node), CSV_COLUMN(attrs.grants), CSV_COLUMN(attrs.revoked), CSV_COLUMN(attrs.lookup_ns));
#undef ROW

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

/* ---- the pause of a reload ---- */

static void for_each_lock(struct csv_locks *c, void (*fn)(void *arg, struct csv_lock *l), void *arg)
{
	for (unsigned i = 0; i < LOCK_BUCKETS; i++)
		csv_list_each(struct csv_lock, lock, &c->bucket[i], hash)
			fn(arg, lock);
}

static void note_if_busy(void *arg, struct csv_lock *l)
{
	*(bool *)arg |= l->state != LOCK_STABLE || l->refs;
}

bool csv_locks_pause(struct csv_locks *c)
{
	bool busy;

	csv_locks_lock(c);
	busy = c->frozen || c->out || c->demoting || c->upcalls || c->invalidating || !csv_list_empty(&c->parked);
	if (!busy)
		for_each_lock(c, note_if_busy, &busy);
	c->still = !busy;
	csv_locks_unlock(c);
	return !busy;
}

static void save_lock(void *saved, struct csv_lock *l)
{
	csv_state_put(saved, &lock_table, l);
}

void csv_locks_save(struct csv_locks *c, struct csv_state *saved)
{
	csv_locks_lock(c);
	CSV_ASSERT(c->still);
	for_each_lock(c, save_lock, saved);
	csv_locks_unlock(c);
}

static void mark(void *arg, struct csv_lock *l)
{
	csv_lock_mark(l);
}

void csv_locks_resume(struct csv_locks *c)
{
	csv_locks_lock(c);
	c->still = false;
	for_each_lock(c, mark, NULL);
	csv_locks_unlock(c);
}

/* ---- the successor ---- */

/* If open.I is here, inode.I may be gone, so that only the pin tells other nodes of the open file (U4). */
static void guard_again(struct csv_lock *l)
{
	if (lock_counted(l) && l->guard == GUARD_NONE && !l->c->engine->ops->alone &&
	    csv_mode_covers(l->mode, CSV_PR)) {
		l->pins[LOCK_PR]++;
		l->guard = GUARD_PINNED;
	}
}

/* Enters a lock of the predecessor into the cache.  Its pins and its count of plain files come later. */
static enum csv_err inherit_lock(struct csv_locks *c, const struct csv_lock *from)
{
	struct csv_lock *l;

	if (from->mode > CSV_EX || from->res.type == CSV_RES_NONE || from->res.type >= CSV_RES_TYPES ||
	    csv_lock_find(c, from->res))
		return CSV_DAMAGED;
	l = csv_lock_get(c, from->res);
	if (!l)
		return CSV_NOMEM;
	l->row = from->row;
	l->mode = from->mode;
	l->bast = from->bast;
	l->read_elsewhere = from->read_elsewhere;
	l->dirs = from->dirs;
	l->known = from->known;
	l->attrs = from->attrs;
	l->attrs.acl = l->attrs.grants != l->attrs.revoked;
	guard_again(l);
	csv_lock_note(l, l->mode);
	csv_kernel_row_update(l);
	csv_lock_put(l);
	return CSV_OK;
}

static enum csv_err inherit_saved(void *c, void *saved)
{
	return inherit_lock(c, saved);
}

static enum csv_err inherit_row(struct csv_locks *c, uint32_t row)
{
	uint64_t word = c->modes->row[row];
	struct csv_res res = csv_res((enum csv_res_type)(word >> 4 & 15), word >> 8);
	enum csv_mode mode = (enum csv_mode)(word & 15);

	if (mode == CSV_NL) {
		free_row(c, row);
		return CSV_OK;
	}
	return inherit_lock(
	    c, &(struct csv_lock){ .res = res, .mode = mode, .row = row, .read_elsewhere = mode == CSV_PW });
}

enum csv_err csv_locks_inherit(struct csv_locks *c, struct csv_state *saved)
{
	enum csv_err err = CSV_OK;

	csv_locks_lock(c);
	if (saved) {
		c->still = true;
		err = csv_state_each(saved, &lock_table, inherit_saved, c);
	} else if (c->modes && c->modes->last < ROWS_MAX) {
		c->frozen = true;
		for (uint32_t row = c->modes->last; row && !err; row--)
			err = inherit_row(c, row);
	} else if (!c->engine->ops->alone) {
		err = CSV_DAMAGED;
	}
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

enum csv_err csv_locks_reopen(struct csv_locks *c, uint64_t ino, bool dir)
{
	struct csv_lock *l;

	csv_locks_lock(c);
	l = csv_lock_get(c, csv_res(CSV_RES_OPEN, ino));
	if (l) {
		++*(dir ? &l->dirs : &l->files);
		guard_again(l);
		csv_lock_put(l);
	}
	csv_locks_unlock(c);
	return l ? CSV_OK : CSV_NOMEM;
}
