/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The lock cache across a crash of csvfs (L12) and a reload.
 *
 * Each lock's mode has a row in shared memory.  A grant is noted before it is used, and a release after its flush and
 * before it is sent.  So the rows cover everything that the dead process may have changed, and csvlockd covers the rows.
 * Pins and counts are not noted.  The successor derives them from its handles, leases and views.
 */
#ifndef CSV_LOCK_SURVIVE_H
#define CSV_LOCK_SURVIVE_H

#include "fs/lock/cache.h"
#include "lib/shm/state.h"

/* For a reload.  If no lock is in use or on its way, none changes its mode until resume, and pause returns true. */
bool csv_locks_pause(struct csv_locks *c);
void csv_locks_save(struct csv_locks *c, struct csv_state *saved);
void csv_locks_resume(struct csv_locks *c);

/*
 * Fills a new cache with the predecessor's locks.  After a reload the cache is then paused.  After a crash `saved` is NULL,
 * and in a cluster the cache is then frozen.  NOMEM, DAMAGED.
 */
enum csv_err csv_locks_inherit(struct csv_locks *c, struct csv_state *saved);
/* These two never block, and are for the time until the cache resumes or thaws. */
/* Pins a lock in PR or EX, as csv_hold_pin() does.  False: this node does not have it in that mode. */
bool csv_locks_repin(struct csv_locks *c, struct csv_res res, enum csv_mode mode);
/* Counts an open directory or plain file, as csv_dir_open() and csv_plain_open() do.  NOMEM. */
enum csv_err csv_locks_reopen(struct csv_locks *c, uint64_t ino, bool dir);

#endif
