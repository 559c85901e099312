/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What happens before this node gives volume.0 up: afterwards it writes nothing to the LUN.  No operation holds the
 * lock, so no write of data is under way and no operation on metadata will begin; what is left is in memory.
 */
#include <stdatomic.h>
#include <stdlib.h>

#include "fs/ctl/state.h"
#include "fs/ctl/volume.h"
#include "fs/lock/cache.h"
#include "fs/lease/lease.h"
#include "fs/lock/volume.h"
#include "fs/meta/discard.h"

/* ---- times of overwrites, which nobody has journalled yet -------------------------------- */

struct settling {
	struct csv_mount *m;
	unsigned seen;
};

/*
 * A lock that is on its way down takes the times with it: either it is ours for this moment, or there are none any
 * more. A file that cannot be written keeps its time in memory: that is no reason to keep the whole volume waiting.
 */
static void settle_one(void *arg, struct csv_file *f)
{
	struct settling *s = arg;
	struct csv_iref ref = csv_file_ref(f);
	struct csv_res res = csv_res(CSV_RES_INODE, ref.ino);
	struct timespec mtime;
	uint64_t tid = 0;
	enum csv_err err = csv_lease_sync_times(s->m->leases, f, &tid);

	if (err == CSV_NOENT && csv_locks_borrow(s->m->locks, res)) {
		err = csv_data_journal_times(s->m->data, ref, &tid);
		csv_locks_return(s->m->locks, res);
	}
	if (err == CSV_OK && !csv_file_times_pending(f, &mtime)) {
		csv_file_note_tid(f, tid);
		s->seen++;
	}
	csv_file_put(s->m->data, f);
}

/* In rounds, since each takes some files only; until one brings nothing more. */
static void settle_times(struct csv_mount *m)
{
	struct settling s = { .m = m };

	do {
		s.seen = 0;
		csv_data_each_pending(m->data, settle_one, &s);
	} while (s.seen > 0 && csv_fs_state(&m->fs) == CSV_OK);
}

/* ---- and back ---------------------------------------------------------------------------- */

/* Takes volume.0 again as soon as it can be had: who only reads would never ask for it, and would look at `stale` for
 * ever. */
struct refill {
	struct csv_op op;
	struct csv_mount *m;
};

static void refill_over(struct csv_op *op, enum csv_err err)
{
	struct refill *r = csv_list_entry(op, struct refill, op);
	struct csv_mount *m = r->m;

	csv_op_done(op);
	if (err == CSV_OK) {
		csv_health_named(m);
		csv_health_quiet(m, false);
	} else if (csv_fs_state(&m->fs) == CSV_OK)
		csv_fs_withdraw(&m->fs, err, "the superblock cannot be read again: %s", csv_err_text(err));
	free(r);
	pthread_mutex_lock(&m->lock);
	m->refills--;
	pthread_cond_broadcast(&m->refilled);
	pthread_mutex_unlock(&m->lock);
}

static void refill_run(struct csv_op *op)
{
	enum csv_err err = csv_volume_hold(op);

	if (csv_op_waits(op))
		csv_op_park(op);
	else
		refill_over(op, err);
}

enum csv_err csv_mount_refill(struct csv_mount *m)
{
	struct refill *r = calloc(1, sizeof(*r));

	if (!r)
		return CSV_NOMEM;
	r->m = m;
	pthread_mutex_lock(&m->lock);
	m->refills++;
	pthread_mutex_unlock(&m->lock);
	csv_op_init(&r->op, m->locks, refill_run, refill_over);
	refill_run(&r->op);
	return CSV_OK;
}

void csv_mount_refilled(struct csv_mount *m)
{
	pthread_mutex_lock(&m->lock);
	while (m->refills > 0)
		pthread_cond_wait(&m->refilled, &m->lock);
	pthread_mutex_unlock(&m->lock);
}

/* ---- down -------------------------------------------------------------------------------- */

enum csv_err csv_mount_quiesce(struct csv_mount *m)
{
	enum csv_err err;

	if (m->fs.readonly)
		return CSV_OK;
	settle_times(m);
	err = csv_journal_quiesce(&m->fs);
	/* What its commits have freed is being discarded. */
	csv_discard_settle(&m->fs);
	if (err == CSV_OK)
		err = csv_data_flush(m->data);
	if (err == CSV_OK) /* J9: a snapshot or a successor finds no stamp overdue */
		csv_journal_stamp(&m->fs);
	return err == CSV_OK ? csv_fs_state(&m->fs) : err;
}

enum csv_err csv_mount_give_volume(void *arg)
{
	struct csv_mount *m = arg;
	enum csv_err err = csv_mount_quiesce(m);

	if (err != CSV_OK)
		return err;
	/* From here on others may change the superblock. */
	atomic_store(&m->fs.stale, true);
	csv_health_quiet(m, true);
	return csv_mount_refill(m);
}
