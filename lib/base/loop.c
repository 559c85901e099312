/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Only the leader touches the ring.  It can lose the lead only while it is busy, that is, inside serve() or a
 * completion, and there it reaches the ring through csv_loop_submit(), which checks under the lock.
 *
 * The ring polls an epoll descriptor that contains the source, because a poll of the source itself would keep the
 * source open for a moment after the process is killed.
 */
#include "lib/base/loop.h"

#include <errno.h>
#include <liburing.h>
#include <poll.h>
#include <pthread.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"

#define DEPTH 256u	  /* I/Os in the ring */
#define BATCH 8u	  /* the device gets work after this many requests, even if more are waiting */
#define WATCH_NS 5000000u /* a leader that is busy with one step for this long is replaced */
#define WATCH_IDLE 20u	  /* the watch ends after this many periods without a request */
#define RELIEF_NS 1000000 /* how often the last free thread looks for another while it waits for I/O */
#define SKIPS_MAX 63u	  /* waits without polling, after polls that have found nothing */
#define POLL_NS 100000u	  /* the longest wait for which the leader stays awake */

struct loop {
	struct csv_loop_source source;
	int epoll_fd;
	bool has_ring;
	struct io_uring ring;

	pthread_mutex_t lock; /* covers all below */
	pthread_cond_t needed, relieved;
	const void *leader; /* the address of the leading thread's `member`; NULL: none */
	uint64_t term;	    /* counts the leaders */
	uint64_t steps;	    /* counts the times that a leader became busy */
	unsigned inflight;
	unsigned spares;
	bool busy;
	bool watch_wanted, watched;
	bool ended, over;
};

static thread_local struct loop *member;
static thread_local bool completing, owes_notify;

static bool leads(const struct loop *l)
{
	return l->leader == &member;
}

static void depose(struct loop *l)
{
	l->leader = NULL;
	l->busy = false;
}

bool csv_loop_defer_notify(const void *arg)
{
	bool defers = completing && member->source.arg == arg;

	owes_notify |= defers;
	return defers;
}

static void notify(struct loop *l)
{
	owes_notify = false;
	l->source.notify(l->source.arg);
}

void csv_loop_leave(void)
{
	struct loop *l = member;

	if (!l)
		return;
	if (owes_notify)
		notify(l);
	pthread_mutex_lock(&l->lock);
	if (leads(l) && l->spares) {
		depose(l);
		pthread_cond_signal(&l->needed);
	}
	pthread_mutex_unlock(&l->lock);
}

bool csv_loop_submit(struct csv_loop_io *io)
{
	struct loop *l = member;
	struct io_uring_sqe *sqe = NULL;

	if (!l || !l->has_ring)
		return false;
	pthread_mutex_lock(&l->lock);
	if (leads(l) && l->inflight < DEPTH && (sqe = io_uring_get_sqe(&l->ring)) != NULL) {
		io->prepare(io, sqe);
		io_uring_sqe_set_data(sqe, io);
		l->inflight++;
	}
	pthread_mutex_unlock(&l->lock);
	return sqe != NULL;
}

void csv_loop_flush(void)
{
	struct loop *l = member;

	if (!l || !l->has_ring)
		return;
	pthread_mutex_lock(&l->lock);
	if (leads(l))
		io_uring_submit(&l->ring);
	pthread_mutex_unlock(&l->lock);
}

/* ---- the leader; each function is called with the lock, and releases it while it works or waits ---- */

/* Each poll in a row that finds nothing doubles the number of waits before the next one. */
struct backoff {
	unsigned skips, left;
};

/* What a leader knows about the source. */
struct source {
	uint64_t tag; /* of this leader's poll; odd, unlike the address of an I/O */
	bool readable, polled;
	struct backoff backoff[2]; /* for waits with I/O in flight, and without */
};

static void begin_step(struct loop *l)
{
	l->busy = true;
	l->steps++;
	if (!l->watched && !l->watch_wanted) {
		l->watch_wanted = true;
		pthread_cond_signal(&l->needed);
	}
	pthread_mutex_unlock(&l->lock);
}

/* False: another thread has taken the lead. */
static bool end_step(struct loop *l)
{
	pthread_mutex_lock(&l->lock);
	if (leads(l))
		l->busy = false;
	return leads(l);
}

static bool may_receive(const struct loop *l)
{
	return l->spares > 0 && !l->ended;
}

static void receive(struct loop *l, struct source *s)
{
	for (unsigned n = 0; n < BATCH && s->readable && may_receive(l); n++) {
		enum csv_loop_result result;

		begin_step(l);
		result = l->source.serve(l->source.arg);
		if (!end_step(l))
			return; /* if the source has ended, the new leader finds that out too */
		s->readable = result == CSV_LOOP_SERVED;
		l->ended = result == CSV_LOOP_ENDED;
	}
}

/* These four are called without the lock. */
static void watch_source(struct loop *l, struct source *s)
{
	struct io_uring_sqe *sqe = s->polled ? NULL : io_uring_get_sqe(&l->ring);

	if (!sqe)
		return;
	io_uring_prep_poll_add(sqe, l->epoll_fd, POLLIN);
	io_uring_sqe_set_data64(sqe, s->tag);
	s->polled = true;
}

static bool has_work(struct loop *l, struct source *s)
{
	struct io_uring_cqe *cqe;

	s->readable = l->source.peek(l->source.arg);
	return s->readable || (l->has_ring && io_uring_peek_cqe(&l->ring, &cqe) == 0);
}

/*
 * Polls briefly, because a wake-up can take as long as the I/O.  Returns whether a request or a completion has come.
 * FUSE has no peek(), and is not polled: that would take the processor from the client that is to be woken.
 */
static bool spin(struct loop *l, struct source *s, bool idle)
{
	struct backoff *b = &s->backoff[idle];
	uint64_t until_ns;

	if (!l->source.peek)
		return false;
	if (b->left) {
		b->left--;
		return false;
	}
	if (l->has_ring)
		io_uring_submit(&l->ring);
	for (until_ns = csv_mono_ns() + POLL_NS; !has_work(l, s);) {
		if (csv_mono_ns() > until_ns) {
			b->left = b->skips;
			b->skips = (2 * b->skips + 1) & SKIPS_MAX;
			return false;
		}
	}
	b->skips = 0;
	return true;
}

static bool arm(struct loop *l, struct source *s)
{
	s->readable = l->source.arm && l->source.arm(l->source.arg);
	return s->readable;
}

/* Submits the queued I/O, and waits until there is something to do. */
static void await(struct loop *l, struct source *s)
{
	bool receiving = may_receive(l), idle = l->inflight == 0;
	struct __kernel_timespec relief = { .tv_nsec = RELIEF_NS };
	struct io_uring_cqe *cqe;

	if (idle && !receiving) {
		if (!l->ended)
			pthread_cond_wait(&l->relieved, &l->lock);
		return;
	}
	if (idle && s->readable)
		return;
	pthread_mutex_unlock(&l->lock);
	if (!receiving) {
		io_uring_submit_and_wait_timeout(&l->ring, &cqe, 1, &relief, NULL);
	} else if (s->readable || spin(l, s, idle) || arm(l, s)) {
		if (!idle)
			io_uring_submit(&l->ring);
	} else if (idle && !s->polled) {
		struct pollfd fds[] = { { .fd = l->source.fd, .events = POLLIN },
					{ .fd = l->source.wake_fd, .events = POLLIN } };

		s->readable = poll(fds, 2, -1) > 0;
	} else {
		watch_source(l, s);
		io_uring_submit_and_wait(&l->ring, 1); /* after an error, the entries stay queued for the next round */
	}
	pthread_mutex_lock(&l->lock);
}

static void complete(struct loop *l, struct source *s)
{
	struct io_uring_cqe *cqe;

	completing = true;
	while (l->has_ring && io_uring_peek_cqe(&l->ring, &cqe) == 0) {
		uint64_t data = io_uring_cqe_get_data64(cqe);
		struct csv_loop_io *io = io_uring_cqe_get_data(cqe);
		int result = cqe->res;

		io_uring_cqe_seen(&l->ring, cqe);
		if (data == s->tag) {
			s->readable = true;
			s->polled = false;
		}
		if (data & 1)
			continue;
		CSV_ASSERT(l->inflight > 0);
		l->inflight--;
		begin_step(l);
		io->done(io, result);
		if (!end_step(l))
			break;
	}
	completing = false;
	if (!owes_notify)
		return;
	pthread_mutex_unlock(&l->lock);
	notify(l);
	pthread_mutex_lock(&l->lock);
}

/* A new leader makes its own poll, because the kernel completes a poll in the thread that has submitted it. */
static void lead(struct loop *l)
{
	struct source s = { .tag = ++l->term * 2 + 1, .readable = true };

	l->leader = &member;
	while (leads(l) && !(l->ended && l->inflight == 0)) {
		receive(l, &s);
		if (!leads(l))
			return;
		await(l, &s);
		complete(l, &s);
	}
	if (leads(l)) {
		l->over = true;
		pthread_cond_broadcast(&l->needed);
	}
}

/* ---- the spare threads; lock held ------------------------------------------------------------------ */

/* Returns when the loop has no leader, or has been idle for a while. */
static void watch(struct loop *l)
{
	unsigned idle = 0;

	l->watch_wanted = false;
	l->watched = true;
	while (l->leader && !l->over && idle < WATCH_IDLE) {
		struct timespec until = csv_mono_after(WATCH_NS);
		uint64_t steps = l->steps;

		if (pthread_cond_timedwait(&l->needed, &l->lock, &until) != ETIMEDOUT || l->steps != steps)
			idle = 0;
		else if (l->busy)
			depose(l);
		else
			idle++;
	}
	l->watched = false;
}

static void *work(void *arg)
{
	struct loop *l = member = arg;

	pthread_mutex_lock(&l->lock);
	while (!l->over) {
		if (!l->leader) {
			lead(l);
			continue;
		}
		if (l->spares++ == 0)
			pthread_cond_signal(&l->relieved);
		if (l->watch_wanted)
			watch(l);
		else
			pthread_cond_wait(&l->needed, &l->lock);
		l->spares--;
	}
	pthread_mutex_unlock(&l->lock);
	return NULL;
}

/* Linux 5.19 brought the flag, which spares the leader an interrupt for each completion. */
static bool start_ring(struct loop *l)
{
	struct epoll_event readable = { .events = EPOLLIN };

	if (l->epoll_fd < 0 || epoll_ctl(l->epoll_fd, EPOLL_CTL_ADD, l->source.fd, &readable))
		return false;
	if (l->source.wake_fd >= 0 && epoll_ctl(l->epoll_fd, EPOLL_CTL_ADD, l->source.wake_fd, &readable))
		return false;
	return io_uring_queue_init(2 * DEPTH, &l->ring, IORING_SETUP_COOP_TASKRUN | IORING_SETUP_TASKRUN_FLAG) == 0;
}

enum csv_err csv_loop_run(const struct csv_loop_source *source)
{
	struct loop l = { .source = *source, .epoll_fd = epoll_create1(EPOLL_CLOEXEC) };
	pthread_t thread[CSV_LOOP_THREADS];
	unsigned started = 0;
	bool enough;

	CSV_ASSERT(source->threads <= CSV_LOOP_THREADS);
	l.has_ring = start_ring(&l);
	pthread_mutex_init(&l.lock, NULL);
	csv_cond_init_mono(&l.needed);
	pthread_cond_init(&l.relieved, NULL);
	pthread_mutex_lock(&l.lock);
	while (started < source->threads && csv_thread_start(&thread[started], work, &l) == 0)
		started++;
	enough = started >= 2;
	l.over = !enough;
	pthread_mutex_unlock(&l.lock);
	while (started > 0)
		pthread_join(thread[--started], NULL);
	pthread_cond_destroy(&l.relieved);
	pthread_cond_destroy(&l.needed);
	pthread_mutex_destroy(&l.lock);
	if (l.has_ring)
		io_uring_queue_exit(&l.ring);
	if (l.epoll_fd >= 0)
		close(l.epoll_fd);
	return enough ? CSV_OK : CSV_NOMEM;
}
