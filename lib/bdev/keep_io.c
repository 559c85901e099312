/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Requests to the device that keeps unflushed writes (J4).
 *
 * A request normally goes to the device below at once, in the caller's thread.  A write is copied without the lock: a
 * large one while it is in flight, and others before.  The copy counts when the write has succeeded, and a flush drops
 * the copies that it covers.  When the generation below has grown:
 *
 *  1. New requests wait.  A flush that ends now proves nothing, so it waits with them.
 *  2. The requests in flight end.  The back end has sent them again itself, after checking that this node is not
 *     fenced (F2).  Each write among them replaces the older copies of its sectors.
 *  3. The copies are sent.  There is only one for each sector, the newest, and nothing else is in flight, so no
 *     write can overtake another.
 *  4. The waiting requests go on.
 *
 * If 3 fails, the waiting flushes fail.  The copies stay, and each later flush begins with 1 again.
 *
 * Reads get the copies laid over them, because the kernel's disks report a loss only at the next flush.  A read that
 * has met lost data always finds its copies: only a successful flush drops them, and step 2 comes before that.  A
 * read whose sectors have no copy when it starts cannot meet lost data, so it takes no lock and no part in these steps.
 *
 * A write-through LUN needs no copies, but its setting can change without notice.  So writes without a copy count as
 * durable only after a flush, or after the LUN has said again that it has no cache; it is asked once a second.  If it
 * turns up with a cache after a possible loss, such writes may be gone, and the device fails for good.  A flush or FUA
 * that the kernel drops does not count.  A LUN whose cache is declared non-volatile counts as write-through for good.
 * Its flushes are still sent, and its writes wait for the check of F9 like all that have no copy.
 *
 * A write whose memory may change is sent from its copy, so that the LUN and the copy agree.  If no copy is to be kept,
 * and the device below can bear it, it is sent from that memory.  Should it need a copy after all when it ends, nobody
 * knows what the LUN has got.  So it is not answered, but copied and sent again.
 */
#include <stdatomic.h>
#include <stdlib.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/loop.h"
#include "lib/bdev/keep_impl.h"
#include "lib/scsi/lu.h"

#define TICK_NS 1000000000ull
#define LARGE_PAGES 16u /* a smaller write is copied faster than its submission could be hastened */
#define FLUSH_TRIES 32u /* a target that loses its cache at every flush will never take these writes */

static void part_done(struct keep_req *req);

/* ---- when a request may be sent; lock held ---------------------------------------------------- */

static bool cache_lost(struct keep_dev *k)
{
	return csv_bdev_generation(k->below) != k->generation;
}

static bool has_unconfirmed(const struct keep_dev *k)
{
	return k->unkept > k->confirmed;
}

static bool modifies(const struct keep_req *req)
{
	return req->io.op == CSV_IO_WRITE || req->io.op == CSV_IO_DISCARD;
}

static size_t held(const struct keep_dev *k)
{
	return k->store.used + k->reserved;
}

static bool in_share(struct keep_dev *k, const struct keep_req *req)
{
	const struct keep_share *share;

	if (!req->pages || !req->io.owner)
		return true;
	share = keep_store_share(&k->store, req->io.owner);
	return keep_budget_in_share(&k->budget, held(k), share->used + share->reserved);
}

static bool has_room(struct keep_dev *k, const struct keep_req *req)
{
	return keep_budget_has_room(&k->budget, held(k), req->pages) && in_share(k, req);
}

/* Adds `change` to the count of each zone that the request touches.  Returns whether any of them is not 0 then. */
static bool count_zones(struct keep_dev *k, const struct csv_io *io, int change)
{
	uint64_t first = io->off / KEEP_ZONE_BYTES;
	unsigned any = 0;

	for (uint64_t zone = first; zone * KEEP_ZONE_BYTES < io->off + io->len && zone < first + KEEP_ZONES; zone++)
		any |= k->writing_in[zone % KEEP_ZONES] += (unsigned)change;
	return any;
}

static bool overlap(const struct csv_io *a, const struct csv_io *b)
{
	return a->off < b->off + b->len && b->off < a->off + a->len;
}

/* Two writes to one sector go one after the other.  Otherwise the copy could be of one, and the LUN have the other. */
static bool overlaps_inflight(struct keep_dev *k, const struct keep_req *req)
{
	if (!count_zones(k, &req->io, 0))
		return false;
	csv_list_each(struct keep_req, r, &k->writing, link)
		if (overlap(&r->io, &req->io))
			return true;
	return false;
}

/* One that waits for its share holds up only its owner's writes, for it could not use the room that others leave. */
static bool takes_room_of(struct keep_dev *k, const struct keep_req *req, const struct keep_req *earlier)
{
	if (earlier->over_share && earlier->io.owner == req->io.owner)
		return true;
	return !keep_budget_has_room(&k->budget, held(k), earlier->pages + req->pages) && in_share(k, earlier);
}

/* A write may pass an earlier one, unless it would take the room or the sectors for which that one waits. */
static bool would_starve_earlier(struct keep_dev *k, const struct keep_req *req)
{
	csv_list_each(struct keep_req, r, &k->waiting, link) {
		if (r == req)
			break;
		if (modifies(r) && (takes_room_of(k, req, r) || overlap(&r->io, &req->io)))
			return true;
	}
	return false;
}

static bool may_send(struct keep_dev *k, const struct keep_req *req)
{
	if (k->resending || cache_lost(k))
		return false;
	if (req->io.op == CSV_IO_FLUSH)
		return !k->behind;
	return !modifies(req) || (has_room(k, req) && !overlaps_inflight(k, req) && !would_starve_earlier(k, req));
}

/* Why the request is to fail without being sent, if it is. */
static enum csv_err refusal(struct keep_dev *k, const struct keep_req *req)
{
	if (k->lost || (k->inherited && req->io.op == CSV_IO_FLUSH)) /* that would drop the copies unsent (C3) */
		return CSV_IO;
	return modifies(req) && csv_bdev_stopped(&k->dev) ? CSV_WITHDRAWN : req->err;
}

/* The copies cannot be made durable now.  That is the answer for waiting flushes, and for writes that need room. */
static void fail_dependents(struct keep_dev *k, enum csv_err err)
{
	csv_list_each(struct keep_req, req, &k->waiting, link) {
		if (req->io.op == CSV_IO_FLUSH || !has_room(k, req))
			req->err = err;
	}
}

/* ---- sending and answering -------------------------------------------------------------------- */

/* F9.  Whether the request's success leaves data on the LUN alone, so that it could not be sent again. */
static bool is_final(const struct keep_dev *k, const struct csv_io *io)
{
	bool uncached = k->write_through && !k->unsure;

	if (io->op == CSV_IO_FLUSH)
		return !uncached || k->store.used;
	return io->op == CSV_IO_WRITE && (uncached || io->flags & CSV_IO_FUA);
}

/* These two are called with the lock, and release it. */
static void send_unlock(struct keep_dev *k, struct keep_req *req)
{
	bool unstable = req->io.flags & CSV_IO_UNSTABLE, large = req->pages >= LARGE_PAGES;
	bool stages = req->pages && (req->must_copy || !k->write_through || k->unsure);
	bool fills_later = stages && !unstable && large;
	struct iovec *copy = (struct iovec *)(req + 1);

	if (stages)
		keep_store_stage(&k->store, &req->io, &req->staged);
	atomic_init(&req->parts, 1u + fills_later);
	k->inflight++;
	req->share = keep_store_share(&k->store, req->pages ? req->io.owner : 0);
	req->share->reserved += req->pages;
	k->reserved += req->pages;
	CSV_ASSERT(held(k) <= k->budget.limit);
	req->over_share = false;
	req->covers = k->seq;
	req->written = k->written;
	req->sent_ns = req->io.op == CSV_IO_FLUSH ? csv_mono_ns() : 0;
	req->io.flags |= is_final(k, &req->io) ? CSV_IO_FINAL : 0;
	req->dropped = k->write_through && !k->unsure && k->below->drops_flushes;
	if (modifies(req)) {
		csv_list_push_back(&k->writing, &req->link);
		count_zones(k, &req->io, 1);
	}
	pthread_mutex_unlock(&k->lock);
	if (stages && !fills_later) {
		req->io.niov = keep_store_fill(&k->store, req->user, &req->staged, copy);
		req->io.iov = copy;
	}
	csv_bdev_count(&k->dev, &req->io);
	csv_bdev_submit(k->below, &req->io);
	if (large)
		csv_loop_flush(); /* the device works during the next copy */
	if (!fills_later)
		return;
	keep_store_fill(&k->store, req->user, &req->staged, copy);
	part_done(req);
}

static void answer_unlock(struct keep_dev *k, struct keep_req *req, enum csv_err err)
{
	struct csv_io *user = req->user;

	if (err != CSV_OK && (req->io.op == CSV_IO_WRITE || req->io.op == CSV_IO_FLUSH))
		k->had_error = true;
	if (!user) {
		k->own_flushing = false;
		k->want_flush = err == CSV_OK && !k->write_through && has_unconfirmed(k);
		if (err != CSV_OK)
			fail_dependents(k, err);
	}
	pthread_mutex_unlock(&k->lock);
	if (user) {
		free(req);
		user->done(user, err);
	}
}

static void write_notes(struct keep_dev *k)
{
	atomic_store_explicit(&k->store.notes->lost, k->lost, memory_order_release);
	atomic_store_explicit(&k->store.notes->unconfirmed, k->suspect || has_unconfirmed(k), memory_order_release);
}

static void keep_copy(struct keep_dev *k, struct keep_req *req)
{
	keep_store_put(&k->store, &req->io, k->seq, &req->staged);
	k->written += req->pages;
	k->want_flush |= keep_budget_wants_flush(&k->budget, k->store.used, req->io.owner ? req->share->used : 0);
}

/* False: the write has to be made again, from a copy. */
static bool wrote(struct keep_dev *k, struct keep_req *req)
{
	bool fua = req->io.flags & CSV_IO_FUA;
	bool needs_copy = !fua && !(req->io.flags & CSV_IO_FINAL && k->write_through && !k->unsure && !cache_lost(k));

	if (needs_copy && req->io.flags & CSV_IO_UNSTABLE && csv_list_empty(&req->staged) && req->pages) {
		CSV_ASSERT(!req->must_copy);
		req->must_copy = true;
		return false;
	}
	k->seq++;
	if (fua && !req->dropped) {
		keep_store_drop_range(&k->store, req->io.off, req->io.len);
	} else if (!needs_copy) {
		keep_store_drop_range(&k->store, req->io.off, req->io.len);
		k->unkept = k->seq;
		k->want_flush |= !k->write_through;
		write_notes(k);
	} else {
		keep_copy(k, req);
	}
	return true;
}

/* False: the flush proves nothing, and has to be made again. */
static bool flushed(struct keep_dev *k, struct keep_req *req, enum csv_err *err)
{
	if (*err != CSV_OK) {
		k->behind = true; /* the target may have thrown away what it could not write */
		return true;
	}
	if (cache_lost(k) || k->behind) {
		*err = CSV_IO;
		return ++req->tries == FLUSH_TRIES;
	}
	if (req->dropped && !k->write_through)
		return false;
	keep_store_drop_until(&k->store, req->covers);
	keep_budget_flushed(&k->budget, csv_mono_ns() - req->sent_ns, k->written - req->written, held(k));
	if (k->confirmed < req->covers && !req->dropped)
		k->confirmed = req->covers;
	write_notes(k);
	return true;
}

static void part_done(struct keep_req *req)
{
	struct csv_io *io = &req->io;
	struct keep_dev *k = req->k;
	enum csv_err err;
	bool over = true;

	if (atomic_fetch_sub(&req->parts, 1) > 1)
		return;
	err = req->result;
	pthread_mutex_lock(&k->lock);
	csv_list_del(&req->link);
	if (modifies(req))
		count_zones(k, io, -1);
	k->inflight--;
	k->reserved -= req->pages;
	req->share->reserved -= req->pages;
	switch (io->op) {
	case CSV_IO_READ:
		if (err == CSV_OK)
			keep_store_overlay(&k->store, io);
		break;
	case CSV_IO_WRITE:
		if (err == CSV_OK)
			over = wrote(k, req);
		keep_store_unstage(&k->store, &req->staged);
		break;
	case CSV_IO_DISCARD:
		keep_store_drop_range(&k->store, io->off, io->len);
		break;
	case CSV_IO_FLUSH:
		over = flushed(k, req, &err);
		break;
	}
	if (!over)
		csv_list_push_front(&k->waiting, &req->link);
	if (!csv_list_empty(&k->waiting) || (k->want_flush && !k->own_flushing) || cache_lost(k) || k->resending ||
	    k->closing)
		pthread_cond_signal(&k->wake);
	if (over)
		answer_unlock(k, req, err);
	else
		pthread_mutex_unlock(&k->lock);
}

static void on_done(struct csv_io *io, enum csv_err err)
{
	struct keep_req *req = csv_list_entry(io, struct keep_req, io);

	req->result = err;
	part_done(req);
}

static void init_request(struct keep_dev *k, struct keep_req *req, struct csv_io *user)
{
	*req = (struct keep_req){ .k = k, .user = user, .io = { .op = CSV_IO_FLUSH } };
	csv_list_init(&req->link);
	csv_list_init(&req->staged);
	if (user)
		req->io = *user;
	req->io.done = on_done;
	if (req->io.op != CSV_IO_WRITE)
		return;
	/* Room frees up by halves, so a larger write might wait for ever.  It is made durable instead. */
	if (keep_store_need(&req->io) > k->largest)
		req->io.flags |= CSV_IO_FUA;
	if (!(req->io.flags & CSV_IO_FUA) || req->io.flags & CSV_IO_UNSTABLE)
		req->pages = keep_store_need(&req->io);
	req->must_copy = req->io.flags & CSV_IO_UNSTABLE && !k->below->takes_unstable;
	CSV_ASSERT(req->pages <= k->largest);
}

void keep_submit(struct csv_bdev *dev, struct csv_io *io)
{
	struct keep_dev *k = (struct keep_dev *)dev;
	enum csv_err err = csv_bdev_check(dev, io, false);
	size_t pages = io->op == CSV_IO_WRITE ? keep_store_need(io) : 0;
	struct keep_req *req;

	if (err == CSV_OK && io->op == CSV_IO_WRITE && io->flags & CSV_IO_TRANSIENT) {
		csv_bdev_submit(k->below, io);
		return;
	}
	/* resend() sets `lost` before the generation. */
	if (err == CSV_OK && io->op == CSV_IO_READ && !cache_lost(k) && !k->lost &&
	    !keep_store_may_have(&k->store, io)) {
		csv_bdev_count(dev, io);
		csv_bdev_submit(k->below, io);
		return;
	}
	req = err == CSV_OK ? malloc(sizeof(*req) + pages * sizeof(struct iovec)) : NULL;
	if (!req) {
		pthread_mutex_lock(&k->lock);
		k->had_error = true;
		pthread_mutex_unlock(&k->lock);
		io->done(io, err == CSV_OK ? CSV_NOMEM : err);
		return;
	}
	init_request(k, req, io);
	pthread_mutex_lock(&k->lock);
	err = refusal(k, req);
	if (err != CSV_OK) {
		answer_unlock(k, req, err);
	} else if (may_send(k, req)) {
		send_unlock(k, req);
	} else {
		req->over_share = !in_share(k, req);
		csv_list_push_back(&k->waiting, &req->link);
		pthread_cond_signal(&k->wake);
		pthread_mutex_unlock(&k->lock);
	}
}

/* ---- the thread; lock held, but released for every wait ----------------------------------------- */

/* It asks in any case, because a kernel disk needs the answer to decide which flushes it sends itself. */
enum csv_cache_mode keep_cache_mode(const struct keep_dev *k)
{
	enum csv_cache_mode mode = csv_lu_cache_mode(k->below);

	return k->nonvolatile ? CSV_CACHE_OFF : mode;
}

static void ask_cache_mode(struct keep_dev *k)
{
	uint64_t seq = k->seq;
	enum csv_cache_mode mode;

	pthread_mutex_unlock(&k->lock);
	mode = keep_cache_mode(k);
	pthread_mutex_lock(&k->lock);
	k->unsure = mode == CSV_CACHE_UNKNOWN;
	if (k->unsure)
		return;
	if (mode == CSV_CACHE_OFF && k->write_through)
		k->confirmed = k->confirmed > seq ? k->confirmed : seq;
	else if (k->suspect)
		k->lost = true;
	k->suspect = false;
	k->write_through = mode == CSV_CACHE_OFF;
	k->want_flush |= !k->write_through && has_unconfirmed(k);
	write_notes(k);
}

/* Steps 1 to 3. */
static void resend(struct keep_dev *k)
{
	enum csv_err err = CSV_OK;
	uint64_t generation, bytes = 0;
	bool held_back = k->inherited;

	k->resending = true;
	while (k->inflight)
		pthread_cond_wait(&k->wake, &k->lock);
	generation = csv_bdev_generation(k->below);
	k->suspect |= has_unconfirmed(k);
	if (!csv_bdev_stopped(&k->dev))
		ask_cache_mode(k);
	if (k->store.used && !k->lost && !held_back) {
		pthread_mutex_unlock(&k->lock);
		err = keep_store_send(&k->store, k->below, &k->dev, &bytes);
		pthread_mutex_lock(&k->lock);
	}
	k->resent += bytes;
	k->generation = generation;
	k->behind = err != CSV_OK || (held_back && !k->inherited);
	k->resending = false;
	if (err != CSV_OK)
		fail_dependents(k, err);
}

static void queue_own_flush(struct keep_dev *k)
{
	k->own_flushing = true;
	init_request(k, &k->own_flush, NULL);
	csv_list_push_front(&k->waiting, &k->own_flush.link);
}

/* Step 4, for one request.  False: none can go on now. */
static bool serve_waiting(struct keep_dev *k)
{
	csv_list_each(struct keep_req, req, &k->waiting, link) {
		enum csv_err err = refusal(k, req);

		if (err != CSV_OK || may_send(k, req)) {
			csv_list_del(&req->link);
			if (err != CSV_OK)
				answer_unlock(k, req, err);
			else
				send_unlock(k, req);
			pthread_mutex_lock(&k->lock);
			return true;
		}
		if (req->io.op == CSV_IO_FLUSH) {
			resend(k);
			return true;
		}
		k->want_flush |= k->store.used && !has_room(k, req);
	}
	return false;
}

/* False: there is nothing to do. */
static bool step(struct keep_dev *k)
{
	if (serve_waiting(k))
		return true;
	if (cache_lost(k) && !k->lost && !(k->closing && csv_list_empty(&k->waiting)))
		resend(k);
	else if (k->want_flush && !k->own_flushing)
		queue_own_flush(k);
	else
		return false;
	return true;
}

/* Once a second.  `idle`: for how many ticks nothing has been written. */
static void tick(struct keep_dev *k, unsigned idle)
{
	keep_budget_tick(&k->budget, held(k));
	keep_store_tick(&k->store);
	if (k->closing || csv_bdev_stopped(&k->dev))
		return;
	if (k->suspect || (k->unsure && !idle) || (k->write_through && has_unconfirmed(k)))
		ask_cache_mode(k);
}

/* ---- after a crash of csvfs (C3) ------------------------------------------------------------------- */

/* Nobody has watched the target since the crash, so that counts as a possible loss of its cache. */
void keep_inherit(struct keep_dev *k)
{
	k->inherited = true;
	k->seq = 1;
	k->lost = k->store.notes->lost;
	if (k->store.notes->unconfirmed) {
		k->unkept = k->seq;
		k->write_through = k->unsure = k->suspect = true;
	}
}

void keep_take_over(struct csv_bdev *dev)
{
	struct keep_dev *k = (struct keep_dev *)dev;

	if (k->below->ops->take_over)
		k->below->ops->take_over(k->below);
	pthread_mutex_lock(&k->lock);
	k->inherited = false;
	k->behind = true; /* the next flush sends the copies first */
	pthread_mutex_unlock(&k->lock);
}

void *keep_thread(void *arg)
{
	struct keep_dev *k = arg;
	uint64_t next_tick = csv_mono_ns() + TICK_NS, seq_at_tick = 0;
	unsigned idle = 0;

	pthread_mutex_lock(&k->lock);
	while (!k->closing || k->inflight || !csv_list_empty(&k->waiting)) {
		struct timespec until = csv_mono_timespec(next_tick);

		if (csv_mono_ns() >= next_tick) {
			idle = k->seq == seq_at_tick ? idle + 1 : 0;
			seq_at_tick = k->seq;
			tick(k, idle);
			next_tick = csv_mono_ns() + TICK_NS;
		} else if (!step(k)) {
			pthread_cond_timedwait(&k->wake, &k->lock, &until);
		}
	}
	pthread_mutex_unlock(&k->lock);
	return NULL;
}
