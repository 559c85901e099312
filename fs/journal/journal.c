/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The journal of this mount: opened, closed, set. */
#include <stdlib.h>

#include "fs/journal/shadow.h"
#include "lib/base/thread.h"

/* The journal must hold nothing: what a dead life left is for recovery to replay first. */
static enum csv_err open_head(struct csv_journal *j, struct csv_jhead *h, struct csv_why *why)
{
	struct csv_fs *fs = j->fs;
	struct csv_jscan_txn t;
	struct csv_jscan scan;
	enum csv_err err;

	err = csv_jscan_open(&scan, fs->dev, &fs->sb, fs->slot, why);
	if (err != CSV_OK)
		return err;
	*h = scan.head;
	err = csv_jscan_txn(&scan, h->tail_pos, h->tail_seq, &t);
	csv_jscan_close(&scan);
	if (err == CSV_OK)
		return csv_fail(why, CSV_DAMAGED, "have the slot recovered first", "journal of slot %u is not empty",
				fs->slot);
	return err == CSV_NOENT ? CSV_OK : err;
}

static void take_head(struct csv_journal *j, const struct csv_jhead *h)
{
	j->start = h->start;
	j->head_version = h->version;
	csv_changes_begin(&j->changes, h->version);
	j->features_declared = h->features_known == CSV_FEATURES_INCOMPAT_KNOWN;
	j->tail_pos = j->commit_pos = h->tail_pos;
	j->tail_seq = j->commit_seq = h->tail_seq;
}

/* From here on, the journal belongs to this life. */
static enum csv_err claim(struct csv_journal *j, struct csv_why *why)
{
	struct csv_fs *fs = j->fs;
	struct csv_jhead h;
	enum csv_err err;

	err = open_head(j, &h, why);
	if (err != CSV_OK)
		return err;
	if (h.incarnation != fs->incarnation) { /* R2: the successor of a reload writes nothing yet */
		h.incarnation = fs->incarnation;
		err = csv_jhead_write(fs->dev, &fs->sb, &h);
	}
	if (err != CSV_OK)
		return csv_fail(why, err, "", "journal head of slot %u cannot be written: %s", fs->slot,
				csv_err_text(err));
	take_head(j, &h);
	return CSV_OK;
}

static enum csv_err inherit(struct csv_journal *j, struct csv_why *why)
{
	struct csv_fs *fs = j->fs;
	struct csv_jhead h;

	TRY(csv_jhead_read(fs->dev, &fs->sb, fs->slot, &h, why));
	if (h.incarnation != fs->incarnation)
		return csv_fail(why, CSV_FENCED, "", "the journal of slot %u belongs to another mount now", fs->slot);
	take_head(j, &h);
	return csv_shadow_inherit(j, why);
}

static enum csv_err claim_or_inherit(struct csv_journal *j, struct csv_why *why)
{
	bool inherited;
	enum csv_err err = csv_shadow_open(j, &inherited);

	if (err != CSV_OK)
		return csv_fail(why, err, "", "the journal's shared memory cannot be used: %s", csv_err_text(err));
	TRY(inherited ? inherit(j, why) : claim(j, why));
	csv_shadow_start(j);
	return CSV_OK;
}

static void journal_init(struct csv_journal *j, struct csv_fs *fs)
{
	j->fs = fs;
	j->ring = fs->sb.journal_blocks - 1;
	j->interval_ms = CSV_JOURNAL_INTERVAL_MS;
	csv_list_init(&j->log);
	csv_list_init(&j->waiters);
	csv_list_init(&j->home_waiters);
	csv_jtags_init(&j->tags);
	pthread_mutex_init(&j->home_lock, NULL);
	pthread_mutex_init(&j->mutex, NULL);
	csv_cond_init_mono(&j->wake);
	csv_cond_init_mono(&j->home_wake);
}

static void journal_free(struct csv_journal *j)
{
	pthread_cond_destroy(&j->wake);
	pthread_cond_destroy(&j->home_wake);
	pthread_mutex_destroy(&j->mutex);
	pthread_mutex_destroy(&j->home_lock);
	csv_jtxn_free(j->running);
	csv_shadow_close(j);
	free(j);
}

static void stop_threads(struct csv_journal *j, bool home_too)
{
	pthread_mutex_lock(&j->mutex);
	j->stop = true;
	pthread_cond_broadcast(&j->wake);
	pthread_cond_signal(&j->home_wake);
	pthread_mutex_unlock(&j->mutex);
	pthread_join(j->commit_thread, NULL);
	if (home_too)
		pthread_join(j->home_thread, NULL);
}

static enum csv_err start_threads(struct csv_journal *j)
{
	if (csv_thread_start(&j->commit_thread, csv_commit_main, j))
		return CSV_NOMEM;
	if (csv_thread_start(&j->home_thread, csv_home_main, j)) {
		stop_threads(j, false);
		return CSV_NOMEM;
	}
	return CSV_OK;
}

enum csv_err csv_journal_open(struct csv_fs *fs, struct csv_why *why)
{
	struct csv_journal *j = calloc(1, sizeof(*j));
	enum csv_err err;

	if (!j)
		return csv_fail(why, CSV_NOMEM, "", "no memory for the journal");
	journal_init(j, fs);
	j->running = csv_jtxn_new(1);
	if (!j->running) {
		journal_free(j);
		return csv_fail(why, CSV_NOMEM, "", "no memory for the journal");
	}
	err = claim_or_inherit(j, why);
	if (err == CSV_OK) {
		fs->journal = j;
		err = start_threads(j);
	}
	if (err != CSV_OK) {
		fs->journal = NULL;
		journal_free(j);
	}
	return err;
}

/* Gives back what a withdrawn volume leaves behind: buffers are dropped with their changes. */
static void drop_rest(struct csv_journal *j)
{
	pthread_mutex_lock(&j->mutex);
	csv_list_each_safe(struct csv_cbuf, b, &j->running->blocks, run) {
		csv_list_del(&b->run);
		csv_jbuf_release(j, b);
	}
	for (uint32_t i = 0; j->committing && i < j->committing->n; i++) {
		struct csv_cbuf *b = j->committing->images[i].buf;

		b->frozen = NULL;
		csv_jbuf_release(j, b);
	}
	csv_list_each_safe(struct csv_jtxn, t, &j->log, link) {
		for (uint32_t i = 0; i < t->n; i++) {
			struct csv_cbuf *b = t->images[i].buf;

			if (!b)
				continue;
			b->committed = NULL;
			csv_jbuf_release(j, b);
		}
		csv_jtxn_free(t);
	}
	csv_jtxn_free(j->committing);
	pthread_mutex_unlock(&j->mutex);
}

enum csv_err csv_journal_close(struct csv_fs *fs)
{
	struct csv_journal *j = fs->journal;
	enum csv_err err;

	if (!j)
		return CSV_OK;
	err = csv_journal_checkpoint(fs);
	stop_threads(j, true);
	drop_rest(j);
	journal_free(j);
	fs->journal = NULL;
	return err;
}

void csv_journal_set_interval(struct csv_fs *fs, unsigned ms)
{
	struct csv_journal *j = fs->journal;

	if (!j)
		return;
	pthread_mutex_lock(&j->mutex);
	j->interval_ms = ms;
	pthread_cond_broadcast(&j->wake);
	pthread_cond_signal(&j->home_wake);
	pthread_mutex_unlock(&j->mutex);
}

void csv_journal_stats(struct csv_fs *fs, struct csv_journal_stats *st)
{
	struct csv_journal *j = fs->journal;

	*st = (struct csv_journal_stats){ 0 };
	if (!j)
		return;
	pthread_mutex_lock(&j->mutex);
	*st = j->stats;
	pthread_mutex_unlock(&j->mutex);
}
