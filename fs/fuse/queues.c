/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The request's slot has all that a successor needs: the message, and behind it the record of the guest's requests in
 * flight.  So a queue survives a crash and a reload like any other request.  The kernel keeps the file open meanwhile.
 */
#include "fs/fuse/queues.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>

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

struct served {
	struct csv_list link;
	struct csv_mount *m;
	fuse_req_t req;
	struct fuse_slot *slot;
	struct queue *queue;
	struct parked parked;
	int result;   /* of the ioctl */
	bool ends;    /* its caller has a signal, or the mount has gone */
	bool resting; /* for a reload; it does not count in m->ops */
};

static struct {
	pthread_mutex_t lock; /* covers the rest, and the two flags of each */
	pthread_cond_t resumed;
	struct csv_list list;
	bool suspended;
} all = { PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, CSV_LIST_INIT(all.list) };

/* False: the request is to be answered, and has left the list. */
static bool runs_again(struct served *s, enum csv_err err)
{
	bool again;

	pthread_mutex_lock(&all.lock);
	again = err == CSV_INTR && !s->ends;
	if (again && all.suspended) {
		s->resting = true;
		atomic_fetch_sub(&s->m->ops, 1);
	}
	while (s->resting)
		pthread_cond_wait(&all.resumed, &all.lock);
	if (!again)
		csv_list_del(&s->link);
	pthread_mutex_unlock(&all.lock);
	return again;
}

static void answer(struct served *s, enum csv_err err)
{
	struct csv_mount *m = s->m;

	if (s->queue)
		queue_close(s->queue);
	if (err)
		fuse_reply_err(s->req, err == CSV_PROTO ? EPROTO : csv_err_errno(err));
	else
		fuse_reply_ioctl(s->req, s->result, NULL, 0);
	slot_put(s->slot);
	free(s);
	atomic_fetch_sub(&m->ops, 1);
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
	} while (runs_again(s, err));
	answer(s, err);
	return NULL;
}

/* NULL: all of them. */
static void end(fuse_req_t req, void *unused)
{
	pthread_mutex_lock(&all.lock);
	csv_list_each(struct served, s, &all.list, link) {
		if (req && s->req != req)
			continue;
		s->ends = true;
		queue_interrupt(s->queue);
	}
	pthread_mutex_unlock(&all.lock);
}

static void start(struct served *s, struct csv_handle *h, const struct csv_ioctl_queue *ask)
{
	const struct queue_caller caller = {
		.handle = h,
		.thread = (uint32_t)fuse_req_ctx(s->req)->pid,
		.number = slot_message(s->slot)->unique,
		.record = (void *)((char *)slot_data(s->slot) + RECORD_AT),
		.recorded = (void *)slot_history(s->slot)->receipt,
	};
	enum csv_err err = queue_open(s->m, ask, &caller, &s->queue);
	pthread_t thread;

	if (err) {
		answer(s, err);
		return;
	}
	pthread_mutex_lock(&all.lock);
	csv_list_push_back(&all.list, &s->link);
	pthread_mutex_unlock(&all.lock);
	fuse_req_interrupt_func(s->req, end, NULL);
	if (csv_thread_start(&thread, run, s) == 0)
		pthread_detach(thread);
	else if (!runs_again(s, CSV_NOMEM))
		answer(s, CSV_NOMEM);
}

void op_ioctl_queue(fuse_req_t req, struct csv_handle *h, const void *in, size_t in_size)
{
	const struct csv_ioctl_queue *ask = in;
	struct served *s = NULL;
	int error = ENOMEM;

	if (!h || !h->writable || h->mapped || in_size != sizeof(struct csv_ioctl_queue))
		error = EINVAL;
	else if (fuse_req_ctx(req)->uid)
		error = EPERM;
	else
		s = malloc(sizeof(*s));
	if (!s) {
		fuse_reply_err(req, error);
		return;
	}
	*s = (struct served){ .m = freq_mount(req), .req = req, .slot = rx_keep_slot() };
	atomic_fetch_add(&s->m->ops, 1);
	csv_handle_with(h, s->m->handles) {
		h->direct = true;
		h->has_table |= ask->nregions && ask->flags & CSV_QUEUE_TABLE;
	}
	if (ask->nregions) {
		start(s, h, ask);
		return;
	}
	s->result = (int)(ask->flags & CSV_QUEUE_FLAGS);
	answer(s, CSV_OK);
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
		fn(arg, slot_message(s->slot));
	}
	pthread_mutex_unlock(&all.lock);
}

void queues_resume(void)
{
	pthread_mutex_lock(&all.lock);
	all.suspended = false;
	csv_list_each(struct served, s, &all.list, link) {
		atomic_fetch_add(&s->m->ops, s->resting);
		s->resting = false;
	}
	pthread_cond_broadcast(&all.resumed);
	pthread_mutex_unlock(&all.lock);
}
