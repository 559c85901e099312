/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * fcntl, OFD and flock locks.  The kernel sends no unlock for OFD locks when their file is
 * closed: each lock bears the handle of its request and goes with it at RELEASE.  POSIX
 * locks go earlier, by their owner, at FLUSH.  Who decides is fs/lock/brl.h's affair.
 *
 * close(2) waits for FLUSH but not for RELEASE, so the caller's next request can overtake RELEASE and meet a lock that
 * no longer exists for the caller.  FLUSH does not say whether it is the last one.  A conflict with a handle that has
 * just had a FLUSH is therefore tried again for a short time before it is reported.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>

#include "fs/image/backing.h"
#include "fs/request/caller.h"
#include "fs/fuse/ops.h"
#include "fs/fuse/rx.h"
#include "fs/fuse/wire.h"
#include "fs/lock/brl.h"
#include "fs/handoff/handoff.h"

#define RELEASE_MS 1000u  /* how long RELEASE may lag behind FLUSH */
#define RELEASE_TRIES 20u /* 50 ms apart */

/* A request under way; freed with its last reference. */
struct lockreq {
	struct csv_range_req range;
	struct csv_brl asked; /* range.brl is overwritten by the answer */
	unsigned tries;
	pid_t waiter;	      /* the thread of an fcntl request that may wait; else 0 */
	struct csv_list link; /* in waiting */
	struct csv_mount *m;
	fuse_req_t req;
	const char *vm; /* of the handle, which lives until the answer */
	bool test;
	bool cancelled; /* waiting.lock */
	bool suspended; /* waiting.lock: only a reload has cancelled it, so it is not answered */
	struct fuse_slot *slot;
	unsigned refs; /* waiting.lock */
};

/* Requests that an INTERRUPT may have to find; by their FUSE request, for which libfuse vouches. */
static struct {
	pthread_mutex_t lock;
	struct csv_list list;
	struct csv_list held; /* suspended ones, the oldest first; they do not count in m->ops */
	bool holding;
} waiting = { PTHREAD_MUTEX_INITIALIZER, CSV_LIST_INIT(waiting.list), CSV_LIST_INIT(waiting.held) };

static void put(struct lockreq *q)
{
	bool last;

	pthread_mutex_lock(&waiting.lock);
	last = --q->refs == 0;
	pthread_mutex_unlock(&waiting.lock);
	if (!last)
		return;
	slot_put(q->slot);
	free(q);
}

static void reply_test(struct lockreq *q, enum csv_err err)
{
	struct flock l = { .l_type = F_UNLCK, .l_whence = SEEK_SET };

	if (err == CSV_LOCKED) {
		const struct csv_brl *b = &q->range.brl;

		l.l_type = (short)b->type;
		l.l_start = (off_t)b->start;
		l.l_len = b->end == UINT64_MAX ? 0 : (off_t)(b->end - b->start + 1);
		/* A process of another node has no number here. */
		l.l_pid = b->node == q->m->nodeid ? (pid_t)b->pid : -1;
	}
	fuse_reply_lock(q->req, &l);
}

static void start(struct lockreq *q);

static enum csv_err pause_body(struct csv_freq *r)
{
	return r->pauses ? CSV_OK : freq_pause(r);
}

static void start_again(struct csv_freq *r)
{
	struct lockreq *q = r->u.retry;

	pthread_mutex_lock(&waiting.lock);
	q->refs++;
	pthread_mutex_unlock(&waiting.lock);
	q->range.brl = q->asked;
	start(q);
}

/* True: the conflicting lock may belong to a closed file, and the request will run again. */
static bool retry_after_release(struct lockreq *q)
{
	const struct csv_brl *holder = &q->range.brl;
	struct csv_freq *r;

	if (holder->node != q->m->nodeid || q->tries == RELEASE_TRIES ||
	    !csv_handle_may_be_closed(q->m->handles, holder->handle, RELEASE_MS))
		return false;
	r = freq_new_own(q->m, pause_body);
	if (!r)
		return false;
	q->tries++;
	r->u.retry = q;
	r->cleanup = start_again;
	r->slow = true;
	freq_start(r);
	return true;
}

static void resume(struct lockreq *q)
{
	pthread_mutex_lock(&waiting.lock);
	q->refs++;
	q->suspended = q->cancelled = false;
	pthread_mutex_unlock(&waiting.lock);
	q->range.brl = q->asked;
	start(q);
}

/* True: a reload has ended the wait, and the request will run again. */
static bool hold_if_suspended(struct lockreq *q)
{
	struct csv_list *next = &waiting.held;
	bool suspended, held;

	pthread_mutex_lock(&waiting.lock);
	suspended = q->suspended;
	held = suspended && waiting.holding;
	while (held && next->prev != &waiting.held &&
	       slot_message(csv_list_entry(next->prev, struct lockreq, link)->slot)->unique >
		   slot_message(q->slot)->unique)
		next = next->prev;
	if (held) {
		csv_list_push_back(next, &q->link);
		atomic_fetch_sub(&q->m->ops, 1);
	}
	pthread_mutex_unlock(&waiting.lock);
	if (suspended && !held)
		resume(q);
	return suspended;
}

static enum csv_err bring_home_body(struct csv_freq *r)
{
	TRY(freq_hold_volume(r));
	TRY(freq_missing(r));
	return csv_handoffs_bring_home(r->m->handoffs, r->ref.ino);
}

/*
 * QEMU unlocks a disk that a handoff will take.  Once it has stopped writing one, the destination asks for the inodes
 * of all, one after the other.  They are written home together now, so that their locks can go without I/O.
 */
static void make_way(struct csv_mount *m, const struct csv_brl *unlocked)
{
	bool stops = unlocked->start <= QEMU_WRITES && unlocked->end >= QEMU_WRITES;
	struct csv_freq *r = stops ? freq_new_own(m, bring_home_body) : NULL;

	csv_ranges_offer(m->ranges, unlocked->ino, unlocked->gen);
	if (!r)
		return;
	r->ref.ino = unlocked->ino;
	r->slow = r->optional = true;
	freq_start(r);
}

static void done(struct csv_range_req *range, enum csv_err err)
{
	struct lockreq *q = csv_list_entry(range, struct lockreq, range);
	struct csv_mount *m = q->m;

	pthread_mutex_lock(&waiting.lock);
	csv_list_del(&q->link);
	pthread_mutex_unlock(&waiting.lock);
	if ((err == CSV_LOCKED && retry_after_release(q)) || (err == CSV_INTR && hold_if_suspended(q)))
		return;
	if (!q->test && err == CSV_OK && range->brl.type != F_UNLCK && m->handoffs && range->brl.start <= QEMU_WRITES &&
	    range->brl.end >= QEMU_WRITES)
		csv_handoffs_want(m->handoffs, range->brl.ino, q->vm);
	if (!q->test && err == CSV_OK && range->brl.type == F_UNLCK && m->handoffs &&
	    csv_handoffs_is_leaving(m->handoffs, range->brl.ino))
		make_way(m, &range->brl);
	if (q->test && (err == CSV_OK || err == CSV_LOCKED))
		reply_test(q, err);
	else
		fuse_reply_err(q->req, csv_err_errno(err));
	put(q);
	atomic_fetch_sub(&m->ops, 1);
}

static void interrupted(fuse_req_t req, void *arg)
{
	struct csv_mount *m = arg;
	struct lockreq *q = NULL;
	struct csv_list *pos;

	pthread_mutex_lock(&waiting.lock);
	csv_list_for_each(pos, &waiting.list) {
		struct lockreq *w = csv_list_entry(pos, struct lockreq, link);

		if (w->req == req) {
			w->refs++;
			w->cancelled = true;
			w->suspended = false;
			q = w;
			break;
		}
	}
	pthread_mutex_unlock(&waiting.lock);
	if (!q)
		return;
	csv_range_cancel(m->ranges, &q->range);
	put(q);
}

/* NULL: answered. */
static struct lockreq *lockreq_new(fuse_req_t req, struct fuse_file_info *fi, const struct flock *l)
{
	struct csv_mount *m = freq_mount(req);
	struct csv_handle *h = csv_handle_find(m->handles, fi->fh);
	struct lockreq *q = h ? calloc(1, sizeof(*q)) : NULL;
	struct csv_iref file;

	if (!q) {
		fuse_reply_err(req, h ? ENOMEM : EBADF);
		return NULL;
	}
	file = csv_handle_ref(m->handles, h);
	q->m = m;
	q->req = req;
	q->slot = rx_keep_slot();
	q->refs = 2; /* done() and the one who starts it */
	q->vm = h->vm;
	q->range.done = done;
	q->range.leased = h->lease != NULL;
	q->range.plain = !h->image;
	q->range.brl = (struct csv_brl){
		.ino = file.ino,
		.gen = file.gen,
		.handle = h->id,
		.owner = fi->lock_owner,
		.start = (uint64_t)l->l_start,
		.end = l->l_len ? (uint64_t)l->l_start + (uint64_t)l->l_len - 1 : UINT64_MAX,
		.type = (uint32_t)l->l_type,
		.pid = (uint32_t)l->l_pid,
	};
	atomic_fetch_add(&m->ops, 1);
	return q;
}

/* It takes /proc to tell what kind of lock it is, and only a request that waits needs to know. */
static void set(struct lockreq *q)
{
	if (q->waiter && csv_range_set_at_once(q->m->ranges, &q->range))
		return;
	if (q->waiter)
		q->range.process = csv_caller_is_process(q->waiter);
	csv_range_set(q->m->ranges, &q->range);
}

static void start(struct lockreq *q)
{
	struct csv_mount *m = q->m;
	bool late;

	q->asked = q->range.brl;
	pthread_mutex_lock(&waiting.lock);
	csv_list_push_back(&waiting.list, &q->link);
	pthread_mutex_unlock(&waiting.lock);
	if (q->range.brl.type != F_UNLCK)
		fuse_req_interrupt_func(q->req, interrupted, m);
	if (q->test)
		csv_range_test(m->ranges, &q->range);
	else
		set(q);
	/* An interrupt that came before the set has found nothing to cancel. */
	pthread_mutex_lock(&waiting.lock);
	late = q->cancelled;
	pthread_mutex_unlock(&waiting.lock);
	if (late)
		csv_range_cancel(m->ranges, &q->range);
	put(q);
}

void op_getlk(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi, struct flock *lock)
{
	struct lockreq *q = lockreq_new(req, fi, lock);

	if (!q)
		return;
	q->test = true;
	start(q);
}

static void start_if_allowed(void *arg, enum csv_err err)
{
	struct lockreq *q = arg;
	struct csv_mount *m = q->m;

	if (err == CSV_OK) {
		start(q);
		return;
	}
	fuse_reply_err(q->req, csv_err_errno(err));
	slot_put(q->slot);
	free(q);
	atomic_fetch_sub(&m->ops, 1);
}

void op_setlk(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi, struct flock *lock, int sleep)
{
	struct lockreq *q = lockreq_new(req, fi, lock);

	if (!q)
		return;
	q->range.wait = sleep && lock->l_type != F_UNLCK;
	q->waiter = q->range.wait ? fuse_req_ctx(req)->pid : 0;
	backing_before_lock(q->m, &q->range.brl, (uint32_t)fuse_req_ctx(req)->pid, start_if_allowed, q);
}

void op_flock(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi, int op)
{
	struct flock l = { .l_pid = fuse_req_ctx(req)->pid };
	struct lockreq *q;

	l.l_type = op & LOCK_UN ? F_UNLCK : op & LOCK_EX ? F_WRLCK : F_RDLCK;
	q = lockreq_new(req, fi, &l);
	if (!q)
		return;
	q->range.brl.space = CSV_BRL_FLOCK;
	q->range.wait = !(op & (LOCK_NB | LOCK_UN));
	start(q);
}

/* ---- for a reload ------------------------------------------------------------------------ */

static struct lockreq *suspend_next(void)
{
	struct lockreq *q = NULL;
	struct csv_list *pos;

	pthread_mutex_lock(&waiting.lock);
	waiting.holding = true;
	csv_list_for_each(pos, &waiting.list) {
		struct lockreq *w = csv_list_entry(pos, struct lockreq, link);

		if (w->range.wait && !w->cancelled) {
			w->refs++;
			w->suspended = w->cancelled = true;
			q = w;
			break;
		}
	}
	pthread_mutex_unlock(&waiting.lock);
	return q;
}

void locks_suspend_waiters(struct csv_mount *m)
{
	for (struct lockreq *q; (q = suspend_next()); put(q))
		csv_range_cancel(m->ranges, &q->range);
}

void locks_each_suspended(void (*fn)(void *arg, const struct fuse_in_header *request), void *arg)
{
	struct csv_list *pos;

	pthread_mutex_lock(&waiting.lock);
	csv_list_for_each(pos, &waiting.held)
		fn(arg, slot_message(csv_list_entry(pos, struct lockreq, link)->slot));
	pthread_mutex_unlock(&waiting.lock);
}

void locks_resume_waiters(struct csv_mount *m)
{
	pthread_mutex_lock(&waiting.lock);
	waiting.holding = false;
	while (!csv_list_empty(&waiting.held)) {
		struct lockreq *q = csv_list_entry(waiting.held.next, struct lockreq, link);

		csv_list_del(&q->link);
		atomic_fetch_add(&m->ops, 1);
		pthread_mutex_unlock(&waiting.lock);
		resume(q);
		pthread_mutex_lock(&waiting.lock);
	}
	pthread_mutex_unlock(&waiting.lock);
}

/* ---- the end of locks ------------------------------------------------------------------- */

static void dropped(struct csv_range_req *range, enum csv_err err)
{
	free(csv_list_entry(range, struct lockreq, range));
}

void locks_drop_owner(struct csv_mount *m, uint64_t handle, uint64_t owner)
{
	struct csv_handle *h = csv_handle_find(m->handles, handle);
	struct lockreq *q = h ? calloc(1, sizeof(*q)) : NULL;
	struct csv_iref file;

	if (h)
		csv_handle_note_flush(h);
	if (!q)
		return;
	file = csv_handle_ref(m->handles, h);
	q->range.done = dropped;
	q->range.brl = (struct csv_brl){
		.ino = file.ino, .gen = file.gen, .handle = h->id, .owner = owner, .end = UINT64_MAX, .type = F_UNLCK
	};
	csv_range_set(m->ranges, &q->range);
}
