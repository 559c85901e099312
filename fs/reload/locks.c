/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Saves and restores the lock cache.  Every lock keeps its mode and its pins, so csvlockd notices nothing.  A lock also
 * remembers that the kernel has cached something under it, and the successor invalidates that as usual (U1).
 */
#include <string.h>

#include "fs/lock/cache_int.h"
#include "fs/reload/parts.h"

#define ROW struct csv_lock
CSV_TABLE(lock, CSV_COLUMN(res.type), CSV_COLUMN(res.id), CSV_COLUMN(mode), CSV_COLUMN(bast), CSV_COLUMN(pins),
	  CSV_COLUMN(dirs), CSV_COLUMN(known), CSV_COLUMN(files), CSV_COLUMN(guard), CSV_COLUMN(read_elsewhere),
	  CSV_COLUMN(attrs.node), CSV_COLUMN(attrs.grants), CSV_COLUMN(attrs.revoked), CSV_COLUMN(attrs.lookup_ns));
#undef ROW

static void for_each_lock(struct csv_locks *c, void (*fn)(void *arg, struct csv_lock *l), void *arg)
{
	struct csv_list *pos;

	for (unsigned i = 0; i < LOCK_BUCKETS; i++)
		csv_list_for_each(pos, &c->bucket[i])
			fn(arg, csv_list_entry(pos, struct csv_lock, hash));
}

static void note_if_busy(void *arg, struct csv_lock *l)
{
	*(bool *)arg |= l->state != LOCK_STABLE || l->refs;
}

bool reload_locks_hold(struct csv_mount *m)
{
	struct csv_locks *c = m->locks;
	bool busy;

	csv_locks_lock(c);
	busy = c->frozen || c->out || c->demoting || c->upcalls || c->invalidating || !csv_list_empty(&c->parked);
	if (!busy)
		for_each_lock(c, note_if_busy, &busy);
	c->still = !busy;
	csv_locks_unlock(c);
	return !busy;
}

static void save_lock(void *arg, struct csv_lock *l)
{
	csv_state_put(arg, &lock_table, l);
}

void reload_locks_save(struct csv_mount *m, struct csv_state *s)
{
	csv_locks_lock(m->locks);
	for_each_lock(m->locks, save_lock, s);
	csv_locks_unlock(m->locks);
}

static enum csv_err restore_lock(void *arg, void *row)
{
	const struct csv_lock *saved = row;
	struct csv_lock *l = csv_lock_get(arg, saved->res);

	if (!l)
		return CSV_NOMEM;
	l->mode = saved->mode;
	csv_lock_note(l, l->mode);
	l->bast = saved->bast;
	memcpy(l->pins, saved->pins, sizeof(l->pins));
	l->dirs = saved->dirs;
	l->files = saved->files;
	l->known = saved->known;
	l->guard = saved->guard;
	l->read_elsewhere = saved->read_elsewhere;
	l->attrs = saved->attrs;
	l->attrs.acl = l->attrs.grants != l->attrs.revoked;
	csv_kernel_row_update(l);
	csv_lock_put(l);
	return csv_lock_violation(l) ? CSV_DAMAGED : CSV_OK;
}

enum csv_err reload_locks_restore(struct csv_mount *m, struct csv_state *s)
{
	enum csv_err err;

	csv_locks_lock(m->locks);
	m->locks->still = true;
	err = csv_state_each(s, &lock_table, restore_lock, m->locks);
	csv_locks_unlock(m->locks);
	return err;
}

static void mark(void *arg, struct csv_lock *l)
{
	csv_lock_mark(l);
}

void reload_locks_release(struct csv_mount *m)
{
	csv_locks_lock(m->locks);
	m->locks->still = false;
	for_each_lock(m->locks, mark, NULL);
	csv_locks_unlock(m->locks);
}
