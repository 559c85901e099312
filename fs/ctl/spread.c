/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A mount updates the spread copies of the superblock as it changes any group's header: under ag.N, in a transaction.
 */
#include "fs/disk/spread.h"

#include <sys/mount.h>

#include "fs/ctl/volops.h"
#include "fs/disk/geometry.h"
#include "fs/journal/journal.h"
#include "fs/lock/volume.h"
#include "lib/base/log.h"
#include "lib/base/try.h"

/* The longest wait for all locks together.  A mount must not hang on a group that a dead node holds. */
#define SPREAD_WAIT_NS 5000000000ull

struct update {
	struct csv_mount *m;
	uint64_t until_ns;
	uint32_t ag;
	bool changed;
};

static enum csv_err put_copy(struct csv_txn *txn, struct csv_fs *fs, uint32_t ag)
{
	struct csv_buf *buf;
	enum csv_err err;

	TRY(csv_buf_get(fs, csv_ag_first(&fs->sb, ag), CSV_MAGIC_AG, ag, csv_res(CSV_RES_AG, ag), &buf));
	err = csv_txn_dirty(txn, buf);
	if (!err)
		csv_spread_put(buf->data, &fs->sb);
	csv_buf_put(fs, buf);
	return err;
}

static enum csv_err update_body(struct csv_op *op, void *arg)
{
	struct update *u = arg;
	struct csv_txn *txn;
	enum csv_err err;

	TRY(csv_volume_hold(op));
	TRY(csv_hold(op, csv_res(CSV_RES_AG, u->ag), CSV_EX));
	TRY(csv_txn_begin(&u->m->fs, 0, &txn));
	err = put_copy(txn, &u->m->fs, u->ag);
	if (err)
		csv_txn_abort(txn);
	else
		csv_txn_end(txn);
	u->changed |= !err;
	return err;
}

static enum csv_err update_group(void *arg, uint32_t ag, struct csv_disk_ag *d)
{
	struct update *u = arg;

	u->ag = ag;
	return csv_run(u->m->locks, update_body, u, u->until_ns);
}

void csv_mount_spread(struct csv_mount *m)
{
	struct update u = { .m = m, .until_ns = m->env->mono_ns(m->env) + SPREAD_WAIT_NS };
	struct csv_super sb;
	enum csv_err err;

	if (m->fs.readonly || m->flags & MS_RDONLY)
		return;
	csv_fs_lock_shared(&m->fs);
	sb = m->fs.sb;
	csv_fs_unlock(&m->fs);
	err = csv_spread_each_stale(m->dev, &sb, update_group, &u);
	/* A repair reads the copies before it can find any journal. */
	if (!err && u.changed)
		err = csv_journal_checkpoint(&m->fs);
	if (err)
		csv_info("volume %s: the next mount will update the spread copies of the superblock (error: %s)",
			 sb.name, csv_err_text(err));
}
