/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The commit of one transaction, in the commit thread:
 *
 *   1. freeze    with fs->meta exclusive: images of all its blocks are copied, a new
 *                running transaction starts; operations go on meanwhile
 *   2. build     descriptors, checksums, commit block; each image is verified
 *   3. write     a flush if it is ordered; then the whole record, durably: the
 *                commit's checksum covers descriptors and images (J3)
 *   4. durable   hooks run; images take the place of older ones that were not home yet;
 *                waiters are told
 *
 * Steps 2 and 3 are in record.c.  An error in 1 to 3 withdraws the volume: whether the transaction is durable is
 * then unknown, and only replay decides.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>

#include "fs/disk/witness.h"
#include "fs/journal/shadow.h"
#include "lib/base/clock.h"

#define LARGE_BLOCKS 64u

struct csv_jtxn *csv_jtxn_new(uint64_t tid)
{
	struct csv_jtxn *t = calloc(1, sizeof(*t));

	if (!t)
		return NULL;
	t->tid = tid;
	csv_list_init(&t->link);
	csv_list_init(&t->blocks);
	csv_list_init(&t->hooks);
	return t;
}

void csv_jtxn_free(struct csv_jtxn *t)
{
	if (!t)
		return;
	free(t->rec);
	free(t->images);
	free(t);
}

void csv_commit_stamp(const struct csv_journal *j, struct csv_block_hdr *h, uint64_t seq)
{
	h->version = csv_le64_of(csv_le64_get(h->version) + 1); /* J1: once per block and transaction */
	h->slot = csv_le16_of((uint16_t)j->fs->slot);
	h->incarnation = csv_le32_of(j->fs->incarnation);
	h->seq = csv_le64_of(seq);
}

/* Copies one block of the running transaction into its record; fs->meta exclusive, mutex held. */
static void freeze_block(struct csv_journal *j, struct csv_jtxn *t, struct csv_cbuf *b, uint32_t i)
{
	struct csv_jimage *img = &t->images[i];

	CSV_ASSERT(!b->frozen);
#ifdef CSV_BUGS /* nobody has changed the block without csv_txn_dirty() */
	CSV_ASSERT(!j->shadow || !memcmp(csv_shm_page_data(j->shadow->pool, b->shadow), b->pub.data, CSV_BLOCK_SIZE));
#endif
	csv_commit_stamp(j, b->pub.data, t->seq);
	img->txn = t;
	img->buf = b;
	img->home = b->pub.block;
	img->shadow = b->shadow;
	b->shadow = NULL;
	img->data = t->rec + (size_t)csv_jrec_image(i) * CSV_BLOCK_SIZE;
	memcpy(img->data, b->pub.data, CSV_BLOCK_SIZE);
	csv_list_del(&b->run);
	b->frozen = img;
}

/* The record has little room to spare, because it stays in memory until the tail has passed it. */
bool csv_jtxn_allocate(struct csv_jtxn *t, unsigned n)
{
	if (n <= t->room)
		return true;
	free(t->rec);
	free(t->images);
	t->rec = aligned_alloc(CSV_BLOCK_SIZE, (size_t)csv_jrec_blocks(n) * CSV_BLOCK_SIZE);
	t->images = calloc(n, sizeof(*t->images));
	t->room = t->rec && t->images ? n : 0;
	return t->room;
}

/* Makes the running transaction the committing one. */
enum csv_err csv_commit_freeze(struct csv_journal *j)
{
	struct csv_jtxn *t = j->running, *next = csv_jtxn_new(0);
	uint32_t i = 0;

	if (!next || !csv_jtxn_allocate(t, t->n)) {
		csv_jtxn_free(next);
		return CSV_NOMEM;
	}
	next->tid = t->tid + 1;
	j->running = next;
	j->committing = t;
	if (t->n == 0)
		return CSV_OK; /* hooks alone: nothing to write */
	t->seq = j->commit_seq;
	t->pos = j->commit_pos;
	t->rec_blocks = csv_jrec_blocks(t->n);
	t->left = t->n;
	while (!csv_list_empty(&t->blocks))
		freeze_block(j, t, csv_list_entry(t->blocks.next, struct csv_cbuf, run), i++);
	CSV_ASSERT(i == t->n);
	j->used += t->rec_blocks;
	CSV_ASSERT(j->used <= j->ring); /* csv_txn_begin() saw to it */
	return CSV_OK;
}

/*
 * Guests wait during the freeze, and most of its time would be page faults in the new record.  So a large record gets
 * its pages beforehand, with room for the operations that end meanwhile.
 */
static void prepare_record(struct csv_journal *j)
{
	struct csv_jtxn *t;
	unsigned n;

	pthread_mutex_lock(&j->mutex);
	t = j->running;
	n = t->n;
	pthread_mutex_unlock(&j->mutex);
	if (n >= LARGE_BLOCKS && csv_jtxn_allocate(t, n + n / 8))
		madvise(t->rec, (size_t)csv_jrec_blocks(t->room) * CSV_BLOCK_SIZE, MADV_POPULATE_WRITE);
}

/* Step 1. */
static enum csv_err freeze(struct csv_journal *j)
{
	enum csv_err err;

	prepare_record(j);
	csv_fs_lock_excl(j->fs);
	pthread_mutex_lock(&j->mutex);
	err = csv_commit_freeze(j);
	pthread_mutex_unlock(&j->mutex);
	csv_fs_unlock(j->fs);
	return err;
}

static void note_witness(struct csv_journal *j, const struct csv_jtxn *t)
{
	uint32_t pos = csv_jring_add(j->ring, t->pos, t->rec_blocks - 1);
	struct csv_witness seen = { .kind = CSV_WITNESS_COMMIT, .block = j->start + pos, .seq = t->seq };

	csv_witness_note(j->fs->witnesses, &seen);
}

/*
 * Step 4: the images become what checkpoints write (J5).  The hooks discard and reuse freed blocks (J2).  So they run
 * when a successor would no longer write over the record, and before any thread can give their groups away.
 */
void csv_commit_durable(struct csv_journal *j, struct csv_jtxn *t)
{
	if (t->n) {
		pthread_mutex_lock(&j->mutex);
		csv_shadow_durable(j, t->tid, t->seq + 1, csv_jring_add(j->ring, t->pos, t->rec_blocks));
		pthread_mutex_unlock(&j->mutex);
		note_witness(j, t);
	}
	csv_journal_run_hooks(&t->hooks, CSV_OK);
	pthread_mutex_lock(&j->mutex);
	if (t->n) {
		j->commit_pos = csv_jring_add(j->ring, j->commit_pos, t->rec_blocks);
		j->commit_seq++;
	}
	for (uint32_t i = 0; i < t->n; i++) {
		struct csv_cbuf *b = t->images[i].buf;
		struct csv_jimage *older = b->committed;

		b->frozen = NULL;
		b->committed = &t->images[i];
		if (older) { /* a newer durable image covers it: nobody needs the older one at home */
			older->buf = NULL;
			older->txn->left--;
			csv_shadow_drop(j, &older->shadow);
		}
	}
	j->durable_tid = t->tid;
	j->committing = NULL;
	j->last_commit_ns = j->fs->env->mono_ns(j->fs->env);
	if (!j->unhomed_ns)
		j->unhomed_ns = j->last_commit_ns;
	if (t->n) {
		csv_list_push_back(&j->log, &t->link);
		j->stats.commits++;
		j->stats.blocks_journalled += t->n;
		if (j->used > j->ring / 2 && !j->want_home) {
			j->want_home = true;
			pthread_cond_signal(&j->home_wake);
		}
	}
	pthread_mutex_unlock(&j->mutex);
}

/* Step 4, or the end of the volume if steps 2 and 3 have given an error. */
static void finish(struct csv_journal *j, enum csv_err err)
{
	struct csv_jtxn *t = j->committing;
	bool empty = t->n == 0;

	if (err != CSV_OK) {
		csv_fs_withdraw(j->fs, err == CSV_FENCED ? CSV_FENCED : CSV_IO, "journal cannot be written: %s",
				csv_err_text(err));
		csv_journal_run_hooks(&t->hooks, csv_fs_state(j->fs));
		return; /* t stays in j->committing until close */
	}
	csv_commit_durable(j, t);
	if (empty)
		csv_jtxn_free(t);
}

static void commit_one(struct csv_journal *j)
{
	enum csv_err err = freeze(j);

	if (err != CSV_OK) {
		csv_fs_withdraw(j->fs, err, "transaction cannot be committed: %s", csv_err_text(err));
		return;
	}
	if (j->committing->n) {
		err = csv_record_build(j, j->committing);
		if (err == CSV_OK)
			err = csv_record_write(j, j->committing);
	}
	finish(j, err);
}

/* Only this thread can wait for a full array, so it writes the record again from the start. */
static void take_over(struct csv_journal *j)
{
	finish(j, j->direct.err == CSV_LUNFULL ? csv_record_write(j, j->committing) : j->direct.err);
}

/* The volume is withdrawn: nothing will become durable any more. */
static void fail_all(struct csv_journal *j)
{
	struct csv_list hooks;

	csv_list_init(&hooks);
	pthread_mutex_lock(&j->mutex);
	while (!csv_list_empty(&j->running->hooks)) {
		struct csv_list *pos = j->running->hooks.next;

		csv_list_del(pos);
		csv_list_push_back(&hooks, pos);
	}
	j->want_tid = j->durable_tid;
	pthread_mutex_unlock(&j->mutex);
	csv_journal_run_hooks(&hooks, csv_fs_state(j->fs));
	csv_journal_tell(j, csv_fs_state(j->fs));
}

/* Waits until there is something to commit or the journal closes; mutex held. True: commit. */
static bool wait_for_work(struct csv_journal *j)
{
	struct csv_env *env = j->fs->env;
	uint64_t now = env->mono_ns(env), due;
	struct timespec ts;

	if (j->want_tid > j->durable_tid)
		return true;
	if (j->stop || !csv_list_empty(&j->waiters))
		return false;
	if (j->interval_ms && j->running->n && csv_fs_state(j->fs) == CSV_OK) {
		due = j->running->since_ns + j->interval_ms * 1000000ull;
		if (due <= now)
			return true;
	} else {
		due = now + (j->interval_ms ? j->interval_ms : CSV_JOURNAL_INTERVAL_MS) * 1000000ull;
	}
	ts = csv_mono_after(due - now);
	pthread_cond_timedwait(&j->wake, &j->mutex, &ts);
	return false;
}

/* Before the waiters are told, so that their next commit can be a direct one. */
static void release(struct csv_journal *j)
{
	pthread_mutex_lock(&j->mutex);
	j->committer = COMMITTER_NONE;
	pthread_mutex_unlock(&j->mutex);
}

void *csv_commit_main(void *arg)
{
	struct csv_journal *j = arg;
	bool work, handed_over, stop;

	do {
		pthread_mutex_lock(&j->mutex);
		while (j->committer == COMMITTER_DIRECT) {
			j->direct.awaited = true;
			pthread_cond_wait(&j->wake, &j->mutex);
		}
		handed_over = j->committer == COMMITTER_HANDED_OVER;
		work = handed_over || wait_for_work(j);
		if (work)
			j->committer = COMMITTER_THREAD;
		stop = j->stop && j->committer == COMMITTER_NONE;
		pthread_mutex_unlock(&j->mutex);
		if (handed_over)
			take_over(j);
		else if (work && csv_fs_state(j->fs) == CSV_OK)
			commit_one(j);
		if (work)
			release(j);
		csv_journal_tell(j, CSV_OK);
		if (csv_fs_state(j->fs) != CSV_OK)
			fail_all(j);
	} while (!stop);
	return NULL;
}
