/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The runs of one operation or trim are a batch: one run of it is under way at a time, of a few batches at once, so
 * that a LUN that is slow with UNMAP still has time for everybody's I/O.
 *
 * Some targets serve no other command while they discard, and take seconds for a fragmented gigabyte.  So the batches
 * that nobody waits for are paced: one piece of a run is under way at a time, and a rest follows it.  Once somebody
 * waits for their blocks, they become ordinary batches.  A mount that must come to rest drops them.
 *
 * A call-back of the device may come while the run is being submitted, or in its own thread: whoever finds nobody
 * pumping pumps.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "fs/meta/alloc_priv.h"
#include "lib/base/bug.h"
#include "lib/base/clock.h"
#include "lib/base/thread.h"
#include "lib/shm/shm.h"

#define AT_ONCE 4u
#define PACED_MAX 1024u	      /* batches; a longer backlog is worked off without rests */
#define SETTLE_NS 50000000ull /* how long a mount that must come to rest waits for paced batches */
#define ANY_AG UINT32_MAX
#define PIECE_BLOCKS 256u	/* the smallest piece: 1 MiB */
#define PIECE_MAX 32u		/* times the smallest */
#define PIECE_NS 1000000ull	/* how much longer than the quickest one a piece should take */
#define REST_FACTOR 3u		/* a rest, in multiples of the time that its piece took */
#define REST_MAX_NS 20000000ull /* keeps the total time down on a LUN that is slow with any discard */

static bool is_off(const struct csv_alloc *a)
{
	return a->no_discard || csv_fs_state(a->fs) != CSV_OK;
}

bool csv_discard_wanted(struct csv_fs *fs)
{
	return fs->dev->geo.discard && !fs->no_discard && !fs->alloc->no_discard;
}

/* Mutex held. Order of the oldest batch that is not over. */
static uint64_t oldest(const struct csv_alloc *a)
{
	return csv_list_empty(&a->discards) ? UINT64_MAX
					    : csv_list_entry(a->discards.next, struct csv_discard, link)->order;
}

/* Mutex held. All that waits for batches that are over now. */
static void wake(struct csv_alloc *a, struct csv_list *ready)
{
	uint64_t left = oldest(a);

	csv_list_each_safe(struct csv_discard_wait, w, &a->waits, link) {
		if (w->upto >= left)
			continue;
		csv_list_del(&w->link);
		csv_list_push_back(ready, &w->link);
	}
	pthread_cond_broadcast(&a->settled);
}

static void call_all(struct csv_list *ready)
{
	csv_list_drain(struct csv_discard_wait, w, ready, link) {
		csv_list_del(&w->link);
		w->fn(w);
	}
}

/* All runs are answered. Its blocks are free from here on. */
static void finish(struct csv_alloc *a, struct csv_discard *d)
{
	struct csv_list ready;

	csv_list_init(&ready);
	csv_freed_forget(a, d->id, d->ags, d->nags);
	pthread_mutex_lock(&a->mutex);
	for (unsigned i = 0; i < d->nags; i++)
		a->ag[d->ags[i]].discards--;
	csv_list_del(&d->link);
	wake(a, &ready);
	pthread_mutex_unlock(&a->mutex);
	d->done(d);
	call_all(&ready);
}

static void on_answer(struct csv_io *io, enum csv_err err);
static void on_piece(struct csv_io *io, enum csv_err err);

/* A piece ends at a multiple of the LUN's unit, because the LUN may ignore a part of a unit. */
static uint64_t piece_len(const struct csv_fs *fs, const struct csv_discard *d)
{
	const struct csv_run *run = &d->run[d->next];
	uint64_t unit = fs->dev->geo.discard_unit >> CSV_BLOCK_SHIFT;
	uint64_t smallest = unit ? (PIECE_BLOCKS + unit - 1) / unit * unit : PIECE_BLOCKS;

	return run->len <= d->piece * smallest ? run->len : d->piece * smallest - run->off % smallest;
}

static void submit(struct csv_fs *fs, struct csv_discard *d, bool piece)
{
	const struct csv_run *run = &d->run[d->next];

	d->io = (struct csv_io){
		.op = CSV_IO_DISCARD,
		.off = run->off << CSV_BLOCK_SHIFT,
		.len = (piece ? piece_len(fs, d) : run->len) << CSV_BLOCK_SHIFT,
		.done = piece ? on_piece : on_answer,
		.arg = fs->alloc,
	};
	CSV_STOP("DISCARD", "ready");
	d->sent_ns = fs->env->mono_ns(fs->env);
	csv_bdev_submit(fs->dev, &d->io);
}

/* Mutex held.  The list whose first batch has its turn now, or NULL. */
static struct csv_list *due(struct csv_alloc *a)
{
	if (a->flying >= AT_ONCE)
		return NULL;
	if (!csv_list_empty(&a->ready))
		return &a->ready;
	return a->pacing || csv_list_empty(&a->paced) ? NULL : &a->paced;
}

/* Mutex held; left and taken again meanwhile. */
static void pump(struct csv_alloc *a)
{
	struct csv_list *list;

	if (a->pumping)
		return; /* he sees what is ready */
	a->pumping = true;
	while ((list = due(a))) {
		struct csv_discard *d = csv_list_entry(list->next, struct csv_discard, turn);
		bool over = d->next == d->n || d->dropped || is_off(a), piece = d->paced;

		csv_list_del(&d->turn);
		a->flying += !over;
		a->pacing |= piece && !over;
		if (piece && over) {
			d->paced = false;
			a->npaced--;
		}
		pthread_mutex_unlock(&a->mutex);
		if (over)
			finish(a, d);
		else
			submit(a->fs, d, piece);
		pthread_mutex_lock(&a->mutex);
	}
	a->pumping = false;
	pthread_cond_broadcast(&a->settled);
}

/* Mutex held.  A discard is a hint: the blocks are free whether the LUN took it or not. */
static void advance(struct csv_alloc *a, struct csv_discard *d, enum csv_err err)
{
	struct csv_run *run = &d->run[d->next];
	uint64_t len = d->io.len >> CSV_BLOCK_SHIFT;

	if (err != CSV_OK && !is_off(a)) {
		a->no_discard = true;
		csv_warn("the LUN takes no UNMAP any more (%s): space is not given back to it until the next mount",
			 csv_err_text(err));
	}
	d->discarded += err == CSV_OK ? len : 0;
	run->off += len;
	run->len -= len;
	d->next += !run->len;
	a->flying--;
	if (d->paced && d->next == d->n) { /* it need not wait for the rest to end */
		d->paced = false;
		a->npaced--;
	}
	if (d->paced)
		csv_list_push_front(&a->paced, &d->turn);
	else
		csv_list_push_back(&a->ready, &d->turn);
	pump(a);
}

static void on_answer(struct csv_io *io, enum csv_err err)
{
	struct csv_alloc *a = io->arg;

	pthread_mutex_lock(&a->mutex);
	advance(a, csv_list_entry(io, struct csv_discard, io), err);
	pthread_mutex_unlock(&a->mutex);
}

/* The quickest answer stands for what any discard costs on this LUN, whatever its length. */
static void on_piece(struct csv_io *io, enum csv_err err)
{
	struct csv_discard *d = csv_list_entry(io, struct csv_discard, io);
	struct csv_alloc *a = io->arg;
	uint64_t took = a->fs->env->mono_ns(a->fs->env) - d->sent_ns;
	bool was_whole_run = io->len >> CSV_BLOCK_SHIFT == d->run[d->next].len; /* says nothing about a longer piece */

	pthread_mutex_lock(&a->mutex);
	if (!a->quickest_ns || took < a->quickest_ns)
		a->quickest_ns = took;
	if (took > a->quickest_ns + 2 * PIECE_NS)
		d->piece = d->piece > 4 ? d->piece / 4 : 1;
	else if (took < a->quickest_ns + PIECE_NS && d->piece < PIECE_MAX && !was_whole_run)
		d->piece *= 2;
	a->rest_ns = REST_FACTOR * took < REST_MAX_NS ? REST_FACTOR * took : REST_MAX_NS;
	csv_workq_add(a->pacer, &a->rest);
	advance(a, d, err);
	pthread_mutex_unlock(&a->mutex);
}

static void rest(struct csv_work *work)
{
	struct csv_alloc *a = csv_list_entry(work, struct csv_alloc, rest);

	nanosleep(&(struct timespec){ .tv_nsec = (long)a->rest_ns }, NULL);
	pthread_mutex_lock(&a->mutex);
	a->pacing = false;
	pump(a);
	pthread_mutex_unlock(&a->mutex);
}

static bool has_group(const struct csv_discard *d, uint32_t ag)
{
	for (unsigned i = 0; i < d->nags; i++)
		if (d->ags[i] == ag)
			return true;
	return ag == ANY_AG;
}

/*
 * Mutex held.  Makes ordinary batches of the paced ones that have blocks in the group.  They wait only while a discard
 * or a rest is under way, or while a thread pumps, so another thread will send them.
 */
static void hurry(struct csv_alloc *a, uint32_t ag)
{
	csv_list_each(struct csv_discard, d, &a->discards, link) {
		if (d->paced && has_group(d, ag)) {
			d->paced = false;
			a->npaced--;
		}
	}
	csv_list_each_safe(struct csv_discard, each, &a->paced, turn) {
		if (each->paced)
			continue;
		csv_list_del(&each->turn);
		csv_list_push_back(&a->ready, &each->turn);
	}
}

static void report_dropped(uint64_t blocks, const char *prefix, const char *when)
{
	if (blocks >= PIECE_BLOCKS)
		csv_warn("%s%" PRIu64 " MiB of freed space were not discarded %s. Run fstrim to return them to the LUN",
			 prefix, blocks >> (20 - CSV_BLOCK_SHIFT), when);
}

/* Mutex held.  The batches of freed space send nothing more.  A trim goes on, because its caller wants the result. */
static void drop(struct csv_alloc *a)
{
	uint64_t blocks = 0;

	csv_list_each(struct csv_discard, d, &a->discards, link) {
		if (!d->optional || d->dropped)
			continue;
		d->dropped = true;
		for (unsigned i = d->next; i < d->n; i++)
			blocks += d->run[i].len;
	}
	hurry(a, ANY_AG);
	report_dropped(blocks, "", "in time");
}

/* A crash drops the batches, and also the frees that were still waiting for their commit. */
enum csv_err csv_discard_pace(struct csv_fs *fs)
{
	struct csv_alloc *a = fs->alloc;

	a->backlog = csv_shm_map("discards", sizeof(*a->backlog), NULL);
	if (!a->backlog)
		return CSV_NOMEM;
	if (csv_discard_wanted(fs))
		report_dropped(*a->backlog, "up to ", "before the crash");
	*a->backlog = 0;
	a->rest.fn = rest;
	return csv_workq_new(1, &a->pacer);
}

void csv_discard_start(struct csv_fs *fs, struct csv_discard *d)
{
	struct csv_alloc *a = fs->alloc;

	d->next = 0;
	d->discarded = 0;
	d->piece = 1;
	d->dropped = false;
	pthread_mutex_lock(&a->mutex);
	d->paced = d->optional && a->pacer;
	d->order = ++a->discard_order;
	for (unsigned i = 0; i < d->nags; i++)
		a->ag[d->ags[i]].discards++;
	csv_list_push_back(&a->discards, &d->link);
	csv_list_push_back(d->paced ? &a->paced : &a->ready, &d->turn);
	a->npaced += d->paced;
	if (a->npaced > PACED_MAX)
		hurry(a, ANY_AG);
	pump(a);
	pthread_mutex_unlock(&a->mutex);
}

void csv_discard_wait_ag(struct csv_fs *fs, uint32_t ag)
{
	struct csv_alloc *a = fs->alloc;

	pthread_mutex_lock(&a->mutex);
	while (a->ag[ag].discards) {
		if (a->npaced)
			hurry(a, ag);
		pthread_cond_wait(&a->settled, &a->mutex);
	}
	pthread_mutex_unlock(&a->mutex);
}

void csv_discard_settle(struct csv_fs *fs)
{
	struct csv_alloc *a = fs->alloc;
	struct timespec ts = csv_mono_after(SETTLE_NS);
	uint64_t upto;

	pthread_mutex_lock(&a->mutex);
	upto = a->discard_order;
	while (oldest(a) <= upto && !pthread_cond_timedwait(&a->settled, &a->mutex, &ts))
		;
	if (oldest(a) <= upto)
		drop(a);
	while (oldest(a) <= upto)
		pthread_cond_wait(&a->settled, &a->mutex);
	pthread_mutex_unlock(&a->mutex);
}

void csv_discard_end(struct csv_fs *fs)
{
	struct csv_alloc *a = fs->alloc;
	struct timespec ts = csv_mono_after(CSV_DISCARD_END_MS * CSV_NS_PER_MS);

	pthread_mutex_lock(&a->mutex);
	hurry(a, ANY_AG);
	while (!csv_list_empty(&a->discards) && !is_off(a)) {
		if (pthread_cond_timedwait(&a->settled, &a->mutex, &ts)) {
			drop(a);
			a->no_discard = true;
		}
	}
	while (!csv_list_empty(&a->discards) || a->pumping)
		pthread_cond_wait(&a->settled, &a->mutex);
	pthread_mutex_unlock(&a->mutex);
	if (a->pacer)
		csv_workq_free(a->pacer);
	a->pacer = NULL;
	csv_shm_unmap(a->backlog, sizeof(*a->backlog));
	a->backlog = NULL;
}

void csv_discard_wait_async(struct csv_fs *fs, struct csv_discard_wait *w)
{
	struct csv_alloc *a = fs->alloc;
	bool now;

	pthread_mutex_lock(&a->mutex);
	hurry(a, ANY_AG);
	w->upto = a->discard_order;
	now = csv_list_empty(&a->discards);
	if (!now)
		csv_list_push_back(&a->waits, &w->link);
	pthread_mutex_unlock(&a->mutex);
	if (now)
		w->fn(w);
}
