/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The loop takes requests from the ring and starts them.  Any thread may complete one.  A request is in one of three
 * places: in the engine, `ready` for the loop to start its next piece, or `held` until the timer.
 *
 * The kernel never gets the address of a huge page, because it would report a missing one as an error of the LUN.  Such
 * a guest's data passes through a buffer.
 *
 * The loop ends when a whole period of the timer has passed without a request.  The ring stays started meanwhile.
 */
#include "fs/direct/queue.h"

#include <fcntl.h>
#include <linux/falloc.h>
#include <linux/virtio_blk.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "fs/direct/block.h"
#include "fs/direct/borrow.h"
#include "fs/direct/interrupt.h"
#include "fs/image/image.h"
#include "lib/base/loop.h"
#include "lib/bdev/iov.h"

#define THREADS 3u
#define RETRY_US 100000
#define REQUESTS_MAX 128u
#define PIECE_MAX (1u << 20)
#define PIECE_SEGMENTS 257	/* 1 MiB in pages that are not aligned */
#define WRITING_MAX (16u << 20) /* bytes of unanswered writes; the mount's disks share the memory for their copies */
#define EVENTS_EVERY 64u	/* requests; a busy loop does not sleep, but has to notice `stop` */

enum event { KICK, WAKE, STOP, TIMER, EVENTS };

struct request {
	struct csv_freq r;
	struct queue *q;
	struct csv_list link;
	struct block_request block;
	uint16_t head;
	enum csv_err err;
	uint64_t done;		     /* bytes */
	size_t piece_len;	     /* of the piece in the engine */
	struct csv_io_timer waiting; /* keeps it pending in the metrics between its tries */
	struct iovec buffer;	     /* takes the place of `piece`, unless its base is NULL */
	int npiece;
	struct iovec piece[PIECE_SEGMENTS];
	struct ring_chain chain;
};

struct queue {
	struct csv_mount *m;
	struct csv_ioctl_queue disk;
	struct queue_caller caller;
	struct guest guest;
	struct interrupt *call;
	int epoll, event[EVENTS];
	_Atomic bool takes, is_due; /* for peek(), from unlock() */

	pthread_mutex_t lock; /* covers the rest */
	struct csv_list spare, ready, held;
	unsigned taken, in_engine, served;
	size_t writing;
	enum csv_err stuck; /* why CSV_QUEUE_NO_WAIT ends the run */
	bool active;	    /* it has taken a request since the timer last expired */
	bool started, idle, sleeps, timed, stopped, interrupted, warned;
	struct ring ring;
};

static struct request *first(struct csv_list *list)
{
	return csv_list_empty(list) ? NULL : csv_list_entry(list->next, struct request, link);
}

static void move(struct request *req, struct csv_list *to)
{
	csv_list_del(&req->link);
	csv_list_push_back(to, &req->link);
}

static size_t writing_of(const struct request *req)
{
	bool is_copied = req->block.op == BLOCK_WRITE || (req->block.op == BLOCK_READ && req->q->guest.has_huge_pages);

	return is_copied ? MIN(req->block.len, PIECE_MAX) : 0;
}

/* ---- the state ---- */

static bool is_ending(const struct queue *q)
{
	return q->stopped || q->interrupted || q->idle || q->stuck || q->ring.broken || guest_is_spoiled(&q->guest);
}

static bool peek(void *arg)
{
	struct queue *q = arg;

	return q->is_due || (q->takes && ring_has_request(&q->ring));
}

static void summarize(struct queue *q)
{
	bool takes = !is_ending(q) && q->taken < REQUESTS_MAX && q->writing < WRITING_MAX;
	bool is_due = is_ending(q) ? !q->in_engine : !csv_list_empty(&q->ready);

	atomic_store_explicit(&q->takes, takes, memory_order_relaxed);
	atomic_store_explicit(&q->is_due, is_due, memory_order_relaxed);
}

static void unlock(struct queue *q)
{
	summarize(q);
	if (q->sleeps && peek(q)) {
		q->sleeps = false;
		eventfd_write(q->event[WAKE], 1);
	}
	pthread_mutex_unlock(&q->lock);
}

static void start_timer(struct queue *q)
{
	if (!q->timed)
		timerfd_settime(q->event[TIMER], 0, &(struct itimerspec){ .it_value.tv_sec = 1 }, NULL);
	q->timed = true;
}

/* The events are edge-triggered, so no descriptor is read. */
static void read_events(struct queue *q)
{
	struct epoll_event events[EVENTS];

	for (int n = epoll_wait(q->epoll, events, EVENTS, 0); n-- > 0;) {
		q->stopped |= events[n].data.u32 == STOP;
		if (events[n].data.u32 != TIMER)
			continue;
		q->idle = !q->active && !q->taken;
		q->timed = q->active = false;
		q->warned &= !csv_list_empty(&q->held);
		for (struct request *req; (req = first(&q->held));)
			move(req, &q->ready);
	}
}

/* ---- the end of a request; with the lock ---- */

static void put(struct queue *q, struct request *req)
{
	csv_io_end(&req->waiting, false);
	q->taken--;
	q->writing -= writing_of(req);
	csv_list_del(&req->link);
	csv_list_push_front(&q->spare, &req->link);
}

static void interrupt_guest(void *arg)
{
	const struct queue *q = arg;

	interrupt_send(q->call);
}

/*
 * The data, the status and the used entry are written first.  If one of them may have missed the guest's memory, the
 * request stays in flight and is repeated after the stop.  A flush that has lost writes then fails again (J4).
 */
static void answer(struct queue *q, struct request *req)
{
	ring_write_entry(&q->ring, req->head, block_answer(&req->block, &req->chain, &q->guest));
	if (guest_is_spoiled(&q->guest)) {
		move(req, &q->held);
		return;
	}
	if (ring_complete(&q->ring, req->head) && !csv_loop_defer_notify(q))
		interrupt_guest(q);
	put(q, req);
}

/*
 * QEMU does not see an error of ours, so the request waits, and the caller pauses the guest.  A flush that has failed
 * for another reason than space or the lease reports lost writes (J4), so it would wait for ever.
 */
static bool must_wait(const struct request *req)
{
	enum csv_err err = req->err;

	if (err == CSV_NOSPC || err == CSV_BUSY || err == CSV_INTR || csv_fs_state(&req->q->m->fs) != CSV_OK)
		return true;
	return req->block.op != BLOCK_FLUSH && (err == CSV_STALE || err == CSV_NOMEM);
}

static void hold(struct queue *q, struct request *req)
{
	enum csv_stats_op op = req->block.op == BLOCK_READ    ? CSV_STATS_READ
			       : req->block.op == BLOCK_FLUSH ? CSV_STATS_FLUSH
							      : CSV_STATS_WRITE;

	if (!req->waiting.io && req->err != CSV_INTR)
		csv_io_begin_wait(&req->waiting, &q->m->stats, &q->caller.handle->stats, op);
	if (!q->warned && req->err != CSV_INTR)
		csv_warn("a request of %s waits, and is tried again every second: %s", q->caller.handle->vm,
			 csv_err_text(req->err));
	q->warned = true;
	move(req, &q->held);
	start_timer(q);
	if (!(q->disk.flags & CSV_QUEUE_NO_WAIT))
		return;
	if (csv_fs_state(&q->m->fs) != CSV_OK)
		q->stuck = CSV_ROFS;
	else if (req->err == CSV_NOSPC)
		q->stuck = CSV_NOSPC;
}

/* ---- in the engine ---- */

static void end_piece(struct request *req)
{
	struct queue *q = req->q;
	bool waits = req->err && !guest_is_spoiled(&q->guest) && must_wait(req);

	free(req->buffer.iov_base);
	pthread_mutex_lock(&q->lock);
	q->in_engine--;
	if (waits) {
		hold(q, req);
	} else if (!req->err && req->done < req->block.len) {
		move(req, &q->ready);
	} else {
		req->block.status = req->err ? VIRTIO_BLK_S_IOERR : VIRTIO_BLK_S_OK;
		answer(q, req);
	}
	unlock(q);
}

static void complete(struct csv_freq *r, enum csv_err err)
{
	struct request *req = (struct request *)r;

	req->err = err;
	if (err)
		return;
	if (req->block.op == BLOCK_READ && req->buffer.iov_base)
		csv_iov_scatter(req->piece, req->npiece, 0, req->buffer.iov_base, r->u.io.result);
	/* A disk is made of whole sectors, but its file may end inside the last one. */
	if (req->block.op == BLOCK_READ && r->u.io.result < req->piece_len)
		csv_iov_zero(req->piece, req->npiece, r->u.io.result, req->piece_len - r->u.io.result);
	req->done += req->block.op == BLOCK_WRITE ? r->u.io.result : req->piece_len;
}

static void release(struct csv_freq *r)
{
	end_piece((struct request *)r);
}

static const struct freq_front front = { .complete = complete, .release = release, .needs_lease = true };

static void prepare_piece(struct request *req)
{
	const struct block_request *b = &req->block;
	size_t len = MIN(b->len - req->done, PIECE_MAX), skip;
	int count;
	const struct iovec *data = block_data(b, &req->chain, &count, &skip);

	req->piece_len = b->len;
	if (b->op != BLOCK_READ && b->op != BLOCK_WRITE)
		return;
	skip += req->done;
	req->npiece = csv_iov_slice(data, count, skip, len, req->piece, PIECE_SEGMENTS, &req->piece_len);
	/* If the buffers are too many, the piece must not end inside a sector, which a power failure would then tear.
	 */
	if (req->piece_len < len && req->piece_len > CSV_BLOCK_SIZE)
		req->npiece = csv_iov_slice(data, count, skip, req->piece_len - req->piece_len % CSV_BLOCK_SIZE,
					    req->piece, PIECE_SEGMENTS, &req->piece_len);
}

static enum csv_err prepare_buffer(struct request *req)
{
	enum block_op op = req->block.op;

	req->buffer = (struct iovec){ NULL, req->piece_len };
	if (req->q->guest.has_huge_pages && (op == BLOCK_READ || op == BLOCK_WRITE)) {
		req->buffer.iov_base = aligned_alloc(CSV_BLOCK_SIZE, roundup(req->piece_len, CSV_BLOCK_SIZE));
		if (!req->buffer.iov_base)
			return CSV_NOMEM;
		if (op == BLOCK_WRITE)
			csv_iov_gather(req->piece, req->npiece, 0, req->buffer.iov_base, req->piece_len);
	}
	return guest_is_spoiled(&req->q->guest) ? CSV_STALE : CSV_OK;
}

static void start_piece(struct request *req)
{
	const struct block_request *b = &req->block;
	const struct queue *q = req->q;
	struct csv_handle *h = q->caller.handle;
	struct csv_freq *r = &req->r;
	const struct iovec *data;
	int count;

	prepare_piece(req);
	req->err = prepare_buffer(req);
	if (req->err) {
		end_piece(req);
		return;
	}
	data = req->buffer.iov_base ? &req->buffer : req->piece;
	count = req->buffer.iov_base ? 1 : req->npiece;
	freq_init(r, q->m, &front);
	r->number = q->caller.number;
	r->pid = q->caller.thread;
	if (b->op == BLOCK_READ)
		image_read(r, h, data, count, b->off + req->done, 0);
	else if (b->op == BLOCK_WRITE)
		image_write(r, h, data, count, b->off + req->done,
			    IMAGE_IO_UNSTABLE | (q->disk.flags & CSV_QUEUE_WRITE_THROUGH ? IMAGE_IO_SYNC : 0));
	else if (b->op == BLOCK_FLUSH)
		image_flush(r, h, true);
	else
		image_fallocate(
		    r, h, FALLOC_FL_KEEP_SIZE | (b->op == BLOCK_DISCARD ? FALLOC_FL_PUNCH_HOLE : FALLOC_FL_ZERO_RANGE),
		    b->off, b->len);
}

/* ---- the loop ---- */

static struct request *spare(struct queue *q)
{
	struct request *req = first(&q->spare);

	if (req || !(req = malloc(sizeof(*req))))
		return req;
	req->q = q;
	req->waiting = (struct csv_io_timer){ 0 };
	csv_list_push_back(&q->spare, &req->link);
	return req;
}

static struct request *take(struct queue *q)
{
	struct request *req = q->takes && ring_has_request(&q->ring) ? spare(q) : NULL;

	if (!req || !ring_take(&q->ring, &req->head, &req->chain))
		return NULL;
	block_parse(&req->block, &req->chain, &q->disk);
	req->done = 0;
	q->writing += writing_of(req);
	q->taken++;
	q->active = true;
	return req;
}

static enum csv_loop_result serve(void *arg)
{
	struct queue *q = arg;
	struct request *req = NULL;
	bool ended, starts;

	pthread_mutex_lock(&q->lock);
	q->sleeps = false;
	if (++q->served % EVENTS_EVERY == 0)
		read_events(q);
	if (!is_ending(q))
		req = first(&q->ready) ?: take(q);
	starts = req && req->block.op < BLOCK_DONE;
	if (starts) {
		csv_list_del(&req->link);
		q->in_engine++;
	} else if (req) {
		answer(q, req);
	}
	ended = is_ending(q) && !q->in_engine;
	unlock(q);
	if (starts)
		start_piece(req);
	return ended ? CSV_LOOP_ENDED : req ? CSV_LOOP_SERVED : CSV_LOOP_EMPTY;
}

/* With the lock.  If there is no work, the next work makes q->epoll readable. */
static bool prepare_to_sleep(struct queue *q)
{
	summarize(q);
	if (q->takes)
		ring_arm(&q->ring);
	q->sleeps = !peek(q);
	return q->sleeps;
}

static bool arm(void *arg)
{
	struct queue *q = arg;
	bool sleeps;

	pthread_mutex_lock(&q->lock);
	read_events(q);
	sleeps = prepare_to_sleep(q);
	if (sleeps && !q->taken)
		start_timer(q);
	pthread_mutex_unlock(&q->lock);
	return !sleeps;
}

/* These two are called with the lock. */
static void start(struct queue *q)
{
	if (!*q->caller.recorded)
		ring_clear_record(&q->ring, q->caller.record);
	*q->caller.recorded = true;
	ring_start(&q->ring, q->caller.record);
	interrupt_guest(q); /* a predecessor may have completed a request and not signalled it */
	q->started = true;
}

static enum csv_err stop(struct queue *q)
{
	CSV_ASSERT(!q->in_engine);
	for (struct request *req; (req = first(&q->ready) ?: first(&q->held));)
		put(q, req);
	ring_stop(&q->ring);
	*q->caller.recorded = false;
	if (guest_is_spoiled(&q->guest)) {
		q->ring.broken = NULL; /* the guest has not written what csvfs has read */
		q->stuck = CSV_STALE;
	}
	if (q->ring.broken)
		csv_warn("a queue of %s has stopped: %s", q->caller.handle->vm, q->ring.broken);
	q->started = q->interrupted = q->sleeps = false;
	return q->ring.broken ? CSV_PROTO : q->stopped ? CSV_OK : q->stuck ?: CSV_INTR;
}

static void free_spares(struct queue *q)
{
	csv_list_each_safe(struct request, req, &q->spare, link)
		free(req);
	csv_list_init(&q->spare);
}

enum csv_err queue_run(struct queue *q)
{
	const struct csv_loop_source source = { .fd = q->epoll,
						.wake_fd = -1,
						.serve = serve,
						.peek = peek,
						.arm = arm,
						.notify = interrupt_guest,
						.arg = q,
						.threads = THREADS };
	enum csv_err err;

	pthread_mutex_lock(&q->lock);
	if (!q->started)
		start(q);
	for (;;) {
		read_events(q);
		q->idle = false;
		if (is_ending(q) || prepare_to_sleep(q))
			break;
		pthread_mutex_unlock(&q->lock);
		/* If the host cannot start threads at the moment, the guest's requests wait. */
		if (csv_loop_run(&source))
			usleep(RETRY_US);
		pthread_mutex_lock(&q->lock);
	}
	err = is_ending(q) ? stop(q) : CSV_AGAIN;
	free_spares(q);
	pthread_mutex_unlock(&q->lock);
	return err;
}

int queue_fd(const struct queue *q)
{
	return q->epoll;
}

void queue_interrupt(struct queue *q)
{
	pthread_mutex_lock(&q->lock);
	q->interrupted = true;
	unlock(q);
}

/* ---- opening ---- */

static enum csv_err connect_queue(struct queue *q, int process, const struct csv_queue_ring *ring)
{
	int call;

	TRY(borrow_memory(process, &q->disk, &q->guest));
	TRY(ring_init(&q->ring, &q->guest, ring, q->disk.flags));
	TRY(borrow_eventfd(process, ring->call, &call));
	TRY(interrupt_open(call, &q->call));
	TRY(borrow_eventfd(process, ring->kick, &q->event[KICK]));
	TRY(borrow_stop(process, q->disk.stop, &q->event[STOP]));
	q->event[WAKE] = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	q->event[TIMER] = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
	q->epoll = epoll_create1(EPOLL_CLOEXEC);
	for (uint32_t i = 0; i < EVENTS; i++)
		if (epoll_ctl(q->epoll, EPOLL_CTL_ADD, q->event[i],
			      &(struct epoll_event){ .events = EPOLLIN | EPOLLET, .data.u32 = i }))
			return CSV_NOMEM;
	return CSV_OK;
}

enum csv_err queue_open(struct csv_mount *m, int process, const struct csv_ioctl_queue *ask,
			const struct csv_queue_ring *ring, const struct queue_caller *caller, struct queue **out)
{
	struct queue *q;
	enum csv_err err;

	if (ask->flags & ~CSV_QUEUE_FLAGS || ask->capacity > INT64_MAX)
		return CSV_INVAL;
	q = malloc(sizeof(*q));
	if (!q)
		return CSV_NOMEM;
	*q = (struct queue){ .m = m,
			     .disk = *ask,
			     .caller = *caller,
			     .epoll = -1,
			     .event = { -1, -1, -1, -1 },
			     .lock = PTHREAD_MUTEX_INITIALIZER,
			     .spare = CSV_LIST_INIT(q->spare),
			     .ready = CSV_LIST_INIT(q->ready),
			     .held = CSV_LIST_INIT(q->held) };
	err = connect_queue(q, process, ring);
	if (err)
		queue_close(q);
	else
		*out = q;
	return err;
}

void queue_close(struct queue *q)
{
	const int fds[] = { q->epoll, q->event[KICK], q->event[WAKE], q->event[STOP], q->event[TIMER] };

	for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++)
		if (fds[i] >= 0)
			close(fds[i]);
	interrupt_close(q->call);
	guest_free(&q->guest);
	pthread_mutex_destroy(&q->lock);
	free(q);
}
