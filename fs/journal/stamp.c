/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The journal's head as a witness (J9).  A guest that only overwrites its disk changes no metadata, so nothing would
 * show that its writes were rolled back.  The home thread therefore *stamps* the head: it writes the same tail again
 * with a higher version.  It does so at most once a second, and only if other writes have become durable since the last
 * time.
 */
#include "fs/disk/witness.h"
#include "fs/journal/journal_priv.h"
#include "lib/bdev/bdev_keep.h"

#define STAMP_NS 1000000000u
#define FOREIGN_HEAD "this node's journal is gone from the LUN: it was overwritten, or another LUN answers"

static void note_head(struct csv_journal *j)
{
	struct csv_witness seen = { .kind = CSV_WITNESS_HEAD, .block = j->start, .version = j->head_version };

	csv_witness_note(j->fs->witnesses, &seen);
}

static struct csv_jstamp stamp_now(struct csv_fs *fs)
{
	struct csv_jstamp now = { .ns = fs->env->mono_ns(fs->env),
				  .writes = fs->dev->stats.writes,
				  .flushes = fs->dev->stats.flushes };

	now.unflushed = csv_bdev_keep_status(fs->dev).kept > 0;
	return now;
}

void csv_journal_use_witnesses(struct csv_fs *fs, struct csv_witnesses *w, bool crashed)
{
	struct csv_journal *j = fs->journal;

	if (!w)
		return;
	pthread_mutex_lock(&j->home_lock);
	fs->witnesses = w;
	j->stamp = stamp_now(fs);
	j->stamp.unflushed |= crashed;
	note_head(j);
	pthread_mutex_unlock(&j->home_lock);
}

/*
 * The kernel can reconnect a disk without csvfs's knowledge.  A new head would then hide the rollback from the next
 * check, so the old one is compared first.
 */
enum csv_err csv_stamp_write_head(struct csv_journal *j, struct csv_jhead *h, unsigned flags)
{
	struct csv_fs *fs = j->fs;
	struct csv_jstamp now;
	enum csv_err err;

	err = csv_witnesses_check_head(fs->witnesses, fs->slot, fs->dev);
	if (err == CSV_STALE || err == CSV_IDENTITY)
		csv_fs_withdraw(fs, CSV_IO, "%s", err == CSV_STALE ? CSV_ROLLED_BACK : FOREIGN_HEAD);
	h->leaving = fs->leaving;
	now = stamp_now(fs);
	err = csv_fs_state(fs);
	if (err == CSV_OK)
		err = csv_jhead_write_with(fs->dev, &fs->sb, h, &j->changes, flags);
	if (err != CSV_OK)
		return err;
	j->head_version = h->version;
	j->features_declared = !h->leaving;
	j->stamp = now;
	j->stamp.writes++; /* the head itself */
	note_head(j);
	return CSV_OK;
}

/* Writes with FUA, and those to a write-through LUN, become durable without a flush. */
static bool has_new_durable_writes(const struct csv_jstamp *last, const struct csv_jstamp *now)
{
	return (last->unflushed || now->writes != last->writes) && (now->flushes != last->flushes || !now->unflushed);
}

/* home_lock held.  A stamp that fails changes no tail, so it is only tried again later.  It waits for no full array. */
static void stamp(struct csv_journal *j, uint64_t pause_ns)
{
	struct csv_fs *fs = j->fs;
	struct csv_jhead h = {
		.slot = fs->slot, .incarnation = fs->incarnation, .version = j->head_version, .start = j->start
	};
	struct csv_jstamp now;

	if (!fs->witnesses || csv_fs_state(fs) != CSV_OK)
		return;
	now = stamp_now(fs);
	if (now.ns - j->stamp.ns < pause_ns ||
	    (j->features_declared != fs->leaving && !has_new_durable_writes(&j->stamp, &now)))
		return;
	pthread_mutex_lock(&j->mutex);
	h.tail_pos = j->tail_pos;
	h.tail_seq = j->tail_seq;
	pthread_mutex_unlock(&j->mutex);
	csv_stamp_write_head(j, &h, 0);
}

/* csv_journal_quiesce() takes home_lock after it has set `quiet`, so no stamp is under way when a freeze begins. */
void csv_stamp_tick(struct csv_journal *j)
{
	bool quiet;

	pthread_mutex_lock(&j->home_lock);
	pthread_mutex_lock(&j->mutex);
	quiet = j->quiet;
	pthread_mutex_unlock(&j->mutex);
	if (j->fs->witnesses && !quiet && !j->fs->stale)
		stamp(j, STAMP_NS);
	pthread_mutex_unlock(&j->home_lock);
}

void csv_journal_stamp(struct csv_fs *fs)
{
	struct csv_journal *j = fs->journal;

	pthread_mutex_lock(&j->home_lock);
	if (!fs->stale)
		stamp(j, 0);
	pthread_mutex_unlock(&j->home_lock);
}
