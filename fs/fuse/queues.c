/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The request's slot has all that a successor needs: the message, and behind it each ring's record of the requests in
 * flight.  So a queue survives a crash and a reload like any other request.  The kernel keeps the file open meanwhile.
 */
#include "fs/fuse/queues.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "fs/direct/borrow.h"
#include "fs/direct/parking.h"
#include "fs/direct/queue.h"
#include "fs/fuse/ops.h"
#include "fs/fuse/rx.h"
#include "fs/fuse/wire.h"
#include "lib/base/thread.h"

#define RECORD_AT 4096u /* in the slot's data, beyond the message */

static_assert(sizeof(struct fuse_in_header) + sizeof(struct fuse_ioctl_in) + sizeof(struct csv_ioctl_queue) <=
		  sizeof(((struct wire_request *)0)->bytes),
	      "a reload can save the request");

static_assert(RECORD_AT + CSV_QUEUE_SET_MAX * sizeof(struct ring_record) <= SLOT_DATA_MAX &&
		  CSV_QUEUE_SET_MAX <= sizeof(((struct slot_history *)0)->receipt),
	      "the slot has a record and a flag for each ring");

/* One ring of a call. */
struct served {
	struct csv_list link;
	struct call *call;
	struct queue *queue;
	struct parked parked;
	enum csv_err err; /* with which it has ended */
	bool resting;	  /* for a reload; it does not count in m->ops */
};

struct call {
	struct csv_mount *m;
	fuse_req_t req;
	struct fuse_slot *slot;
	bool is_set;
	bool ends; /* its caller has a signal, the mount has gone, or one of its rings has ended */
	unsigned count, running;
	struct served ring[];
};

static struct {
	pthread_mutex_t lock; /* covers the rest, `resting`, `ends` and `running` */
	pthread_cond_t resumed;
	struct csv_list list;
	bool suspended;
} all = { PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, CSV_LIST_INIT(all.list) };

/* The ring whose end says most.  If a ring could not be started, its requests are lost. */
static const struct served *worst_of(const struct call *c)
{
	static const enum csv_err order[] = { CSV_NOMEM, CSV_PROTO, CSV_STALE, CSV_ROFS, CSV_NOSPC, CSV_OK };

	for (size_t i = 0; i < sizeof(order) / sizeof(order[0]); i++)
		for (const struct served *s = c->ring; s < c->ring + c->count; s++)
			if (s->err == order[i])
				return s;
	return c->ring;
}

static void answer(struct call *c, enum csv_err err, int result)
{
	for (unsigned i = 0; i < c->count; i++)
		if (c->ring[i].queue)
			queue_close(c->ring[i].queue);
	if (err)
		fuse_reply_err(c->req, err == CSV_PROTO ? EPROTO : err == CSV_STALE ? EFAULT : csv_err_errno(err));
	else
		fuse_reply_ioctl(c->req, result, NULL, 0);
	slot_put(c->slot);
	free(c);
}

/* With the lock. */
static void wake(struct served *s)
{
	atomic_fetch_add(&s->call->m->ops, s->resting);
	s->resting = false;
	pthread_cond_broadcast(&all.resumed);
}

/* The other rings follow, even during a reload, so that no reload saves a part of a call.  The last one answers. */
static void leave(struct served *s, enum csv_err err)
{
	struct call *c = s->call;
	struct csv_mount *m = c->m;
	bool is_last;

	pthread_mutex_lock(&all.lock);
	csv_list_del(&s->link);
	s->err = err;
	c->ends = true;
	for (struct served *other = c->ring; other < c->ring + c->count; other++) {
		queue_interrupt(other->queue);
		if (other->resting)
			wake(other);
	}
	is_last = !--c->running;
	pthread_mutex_unlock(&all.lock);
	if (is_last) {
		const struct served *worst = worst_of(c);
		bool names_ring = c->is_set && worst->err == CSV_PROTO;

		answer(c, names_ring ? CSV_OK : worst->err, names_ring ? (int)(worst - c->ring) + 1 : 0);
	}
	atomic_fetch_sub(&m->ops, 1);
}

/* After queue_interrupt(). */
static bool runs_again(struct served *s)
{
	bool again;

	pthread_mutex_lock(&all.lock);
	again = !s->call->ends;
	if (again && all.suspended) {
		s->resting = true;
		atomic_fetch_sub(&s->call->m->ops, 1);
	}
	while (s->resting)
		pthread_cond_wait(&all.resumed, &all.lock);
	pthread_mutex_unlock(&all.lock);
	return again;
}

static void *run(void *arg)
{
	struct served *s = arg;
	enum csv_err err;

	do {
		while ((err = queue_run(s->queue)) == CSV_AGAIN) {
			s->parked = (struct parked){ queue_fd(s->queue), run, s };
			if (parking_add(&s->parked))
				return NULL;
			poll(&(struct pollfd){ .fd = s->parked.fd, .events = POLLIN }, 1, -1);
		}
	} while (err == CSV_INTR && runs_again(s));
	leave(s, err);
	return NULL;
}

/* NULL: all of them. */
static void end(fuse_req_t req, void *unused)
{
	pthread_mutex_lock(&all.lock);
	csv_list_each(struct served, s, &all.list, link) {
		if (req && s->call->req != req)
			continue;
		s->call->ends = true;
		queue_interrupt(s->queue);
	}
	pthread_mutex_unlock(&all.lock);
}

/* The call may have been answered and freed when the last thread has started. */
static void start(struct call *c)
{
	unsigned count = c->running = c->count;

	CSV_ASSERT(count);
	atomic_fetch_add(&c->m->ops, count);
	pthread_mutex_lock(&all.lock);
	for (unsigned i = 0; i < count; i++)
		csv_list_push_back(&all.list, &c->ring[i].link);
	pthread_mutex_unlock(&all.lock);
	fuse_req_interrupt_func(c->req, end, NULL);
	for (unsigned i = 0; i < count; i++) {
		pthread_t thread;

		if (csv_thread_start(&thread, run, &c->ring[i]) == 0)
			pthread_detach(thread);
		else
			leave(&c->ring[i], CSV_NOMEM);
	}
}

/* After an error, *out may still be a call, which the caller answers. */
static enum csv_err open_call(fuse_req_t req, struct csv_handle *h, const struct csv_ioctl_queue *ask, int process,
			      struct call **out)
{
	struct csv_queue_ring rings[CSV_QUEUE_SET_MAX];
	struct ring_record *records;
	struct call *c;
	unsigned count;

	TRY(borrow_rings(process, ask, rings, &count));
	c = *out = calloc(1, sizeof(*c) + count * sizeof(*c->ring));
	if (!c)
		return CSV_NOMEM;
	*c = (struct call){ freq_mount(req), req, rx_keep_slot(), ask->flags & CSV_QUEUE_SET, .count = count };
	records = (void *)((char *)slot_data(c->slot) + RECORD_AT);
	for (unsigned i = 0; i < count; i++) {
		const struct queue_caller caller = {
			.handle = h,
			.thread = (uint32_t)fuse_req_ctx(req)->pid,
			.number = slot_message(c->slot)->unique,
			.record = &records[i],
			.recorded = (void *)&slot_history(c->slot)->receipt[i],
		};

		c->ring[i].call = c;
		TRY(queue_open(c->m, process, ask, &rings[i], &caller, &c->ring[i].queue));
	}
	return CSV_OK;
}

static void serve(fuse_req_t req, struct csv_handle *h, const struct csv_ioctl_queue *ask)
{
	int process = borrow_process((uint32_t)fuse_req_ctx(req)->pid);
	struct call *c = NULL;
	enum csv_err err = process < 0 ? CSV_INVAL : open_call(req, h, ask, process, &c);

	if (process >= 0)
		close(process);
	if (!err)
		start(c);
	else if (c)
		answer(c, err, 0);
	else
		fuse_reply_err(req, csv_err_errno(err));
}

void op_ioctl_queue(fuse_req_t req, struct csv_handle *h, const void *in, size_t in_size)
{
	const struct csv_ioctl_queue *ask = in;
	bool is_disk = h && h->writable && !h->mapped;

	if (in_size != sizeof(*ask) || (!is_disk && (ask->nregions || !ask->flags))) {
		fuse_reply_err(req, EINVAL);
		return;
	}
	if (fuse_req_ctx(req)->uid) {
		fuse_reply_err(req, EPERM);
		return;
	}
	if (is_disk)
		csv_handle_with(h, freq_mount(req)->handles) {
			h->direct = true;
			h->has_table |=
			    ask->nregions && ask->flags & (CSV_QUEUE_TABLE | CSV_QUEUE_HUGE | CSV_QUEUE_PARTIAL);
		}
	if (ask->nregions)
		serve(req, h, ask);
	else
		fuse_reply_ioctl(req, (int)(ask->flags & CSV_QUEUE_FLAGS), NULL, 0);
}

void queues_end(void)
{
	end(NULL, NULL);
}

void queues_suspend(void)
{
	pthread_mutex_lock(&all.lock);
	all.suspended = true;
	csv_list_each(struct served, s, &all.list, link)
		if (!s->resting)
			queue_interrupt(s->queue);
	pthread_mutex_unlock(&all.lock);
}

void queues_each_suspended(void (*fn)(void *arg, const struct fuse_in_header *request), void *arg)
{
	pthread_mutex_lock(&all.lock);
	csv_list_each(struct served, s, &all.list, link) {
		CSV_ASSERT(s->resting);
		if (s == s->call->ring)
			fn(arg, slot_message(s->call->slot));
	}
	pthread_mutex_unlock(&all.lock);
}

void queues_resume(void)
{
	pthread_mutex_lock(&all.lock);
	all.suspended = false;
	csv_list_each(struct served, s, &all.list, link)
		wake(s);
	pthread_mutex_unlock(&all.lock);
}
