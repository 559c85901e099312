/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/lock/volume.h"

#include <stdatomic.h>

#include "fs/journal/journal.h"
#include "fs/lock/cache_int.h"
#include "fs/lock/run.h"

enum csv_err csv_volume_hold(struct csv_op *op)
{
	struct csv_fs *fs = op->locks->fs;
	enum csv_err err = csv_hold(op, CSV_VOLUME_RES, CSV_PR);

	if (err || !atomic_load(&fs->stale))
		return err;
	err = csv_fs_refresh(fs);
	if (err)
		return err;
	/* The lock cannot go while we hold it, so nobody sets these behind our back. */
	csv_journal_resume(fs);
	atomic_store(&fs->stale, false);
	return CSV_OK;
}

static enum csv_err pin_body(struct csv_op *op, void *arg)
{
	enum csv_err err = csv_volume_hold(op);

	if (err == CSV_OK)
		csv_hold_pin(op, CSV_VOLUME_RES);
	return err;
}

enum csv_err csv_volume_pin(struct csv_locks *c, uint64_t until_ns)
{
	return csv_run(c, pin_body, NULL, until_ns);
}

void csv_volume_unpin(struct csv_locks *c)
{
	csv_hold_unpin(c, CSV_VOLUME_RES);
}

bool csv_volume_is_wanted(struct csv_locks *c)
{
	const struct csv_lock *l;
	bool wanted;

	csv_locks_lock(c);
	l = csv_lock_find(c, CSV_VOLUME_RES);
	wanted = l && ((l->bast != CSV_NL && !csv_mode_compatible(l->bast, l->mode)) || !csv_list_empty(&l->waiters));
	csv_locks_unlock(c);
	return wanted;
}
