/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The main thread serves all queues with one call.  If csvfs refuses that, as release 0.3.0 does, each gets a thread.
 */
#include "vm/direct/queues.h"

#include <errno.h>
#include <linux/virtio_ring.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "lib/base/thread.h"
#include "vm/direct/trouble.h"

struct running {
	struct disk *d;
	struct queue *queue;
	struct csv_queue_ring ring;
	const struct csv_ioctl_queue *ask; /* all but the ring */
	pthread_t thread;
};

enum outcome { STOPPED, STARVED, REFUSED };

static const char *advice(int error)
{
	if (error == ENOTCONN || error == ECONNABORTED)
		return "stop the VM by force, and start it again";
	return "see csvadm status and csvfs's log";
}

static const char *reason(int error)
{
	return error == ENOTCONN || error == ECONNABORTED ? "its mount has ended" : strerror(error);
}

void queues_flush(struct disk *d)
{
	int error = fdatasync(d->image) ? errno : 0;

	if (!error)
		d->flushed = true;
	else if (!trouble_pauses()) /* that reason says more */
		trouble_report(0, "cannot flush %s: %s; %s", d->name, reason(error), advice(error));
}

static void fail(struct running *r, unsigned count, int error)
{
	const struct disk *d = r->d;

	for (unsigned i = 0; i < count; i++)
		r[i].queue->failed = true;
	if (error != EPROTO)
		trouble_report(TROUBLE_PAUSES, "%s has stopped: %s; %s", d->name, reason(error), advice(error));
	else
		trouble_report(0, "%s has stopped: the guest has broken a queue; reboot the guest", d->name);
}

/* The requests stay in the ring.  libvirt's hook shares the memory of the next QEMU, whose disk then serves them (D1).
 */
static void wait_for_memory(const struct disk *d, struct queue *q)
{
	/* libvirt 9.0 saves a domain with virtio-pmem, and cannot restore it. */
	const char *or_save = memory_has_file(&d->memory) ? "" : " or virsh managedsave and start";

	q->waits = true;
	trouble_report(TROUBLE_PAUSES | TROUBLE_PASSES,
		       "%s waits, because the guest uses memory that csvfs cannot share; run virsh migrate%s, and then "
		       "resume the guest",
		       d->name, or_save);
}

/* csvfs cannot tell a broken ring from a request for memory that it has not got.  Returns whether to call it again. */
static bool handle_broken(struct running *r, struct csv_ioctl_queue *ask)
{
	const struct disk *d = r->d;

	if (memory_has_private(&d->memory, d->qemu)) {
		wait_for_memory(d, r->queue);
	} else if (memory_has_file(&d->memory) && d->knows & CSV_QUEUE_PARTIAL & ~ask->flags) {
		fprintf(stderr, "vm-launch: %s fails the guest's requests for memory that lies in a file\n", d->name);
		ask->flags |= CSV_QUEUE_PARTIAL;
		return true;
	} else {
		fail(r, 1, EPROTO);
	}
	return false;
}

static void report_stuck(const struct disk *d, int error)
{
	if (error == ENOSPC)
		trouble_report(TROUBLE_PAUSES | TROUBLE_PASSES,
			       "%s waits, because the volume of %s is full; make space there, and resume the guest",
			       d->name, d->path);
	else if (error == EFAULT)
		trouble_report(TROUBLE_PAUSES | TROUBLE_PASSES,
			       "%s waits, because the host cannot supply a page of the guest's memory; add huge pages, "
			       "and resume the guest",
			       d->name);
	else
		trouble_report(
		    TROUBLE_PAUSES,
		    "%s has stopped, because the volume of %s is fenced or has failed; stop the VM by force, "
		    "and start it on another node",
		    d->name, d->path);
}

/* Once a request has to wait for the volume, the queues go on until the guest is paused (D4). */
static enum outcome call(struct running *r, unsigned count, struct csv_ioctl_queue ask)
{
	for (ask.flags |= CSV_QUEUE_NO_WAIT;;) {
		int broken = ioctl(r->d->image, CSV_IOC_QUEUE, &ask), error = broken < 0 ? errno : 0;
		bool may_wait = ask.flags & CSV_QUEUE_NO_WAIT;

		if (error == EINTR)
			continue;
		if (error == EINVAL && ask.flags & CSV_QUEUE_SET)
			return REFUSED;
		if (error == EFAULT) {
			report_stuck(r->d, error);
			return STARVED;
		}
		if (may_wait && (error == ENOSPC || error == EROFS || error == EINVAL)) {
			if (error != EINVAL) /* that is the answer of release 0.3.0, also after a rollback */
				report_stuck(r->d, error);
			ask.flags &= ~CSV_QUEUE_NO_WAIT;
			continue;
		}
		if (error == EPROTO) /* only a call for one ring says that */
			broken = 1;
		else if (error)
			fail(r, count, error);
		if (broken <= 0 || !handle_broken(&r[broken - 1], &ask))
			return STOPPED;
	}
}

static enum outcome serve_set(struct running *r, unsigned count)
{
	struct csv_queue_ring rings[CSV_QUEUE_SET_MAX];
	struct csv_ioctl_queue ask = *r->ask;
	enum outcome outcome;

	if (count > CSV_QUEUE_SET_MAX)
		return REFUSED;
	for (unsigned i = 0; i < count; i++)
		rings[i] = r[i].ring;
	ask.flags |= CSV_QUEUE_SET;
	ask.kick = sealed_file(rings, count * sizeof(*rings));
	ask.size = count;
	ask.stop = r->d->events;
	outcome = call(r, count, ask);
	close(ask.kick);
	return outcome;
}

static void *serve_one(void *arg)
{
	struct running *r = arg;
	struct csv_ioctl_queue ask = *r->ask;

	ask.descriptors = r->ring.descriptors;
	ask.available = r->ring.available;
	ask.used = r->ring.used;
	ask.kick = r->ring.kick;
	ask.call = r->ring.call;
	ask.abandoned = r->ring.abandoned;
	ask.size = r->ring.size;
	call(r, 1, ask);
	return NULL;
}

static bool has_event(const struct disk *d, int timeout_ms)
{
	int ready;

	while ((ready = poll(&(struct pollfd){ .fd = d->events, .events = POLLIN }, 1, timeout_ms)) < 0 &&
	       errno == EINTR)
		;
	return must(ready, "wait for QEMU");
}

static void serve_by_threads(struct running *r, unsigned count, struct csv_ioctl_queue *ask)
{
	ask->stop = must(eventfd(0, EFD_CLOEXEC), "make an eventfd");
	for (unsigned i = 0; i < count; i++)
		while (csv_thread_start(&r[i].thread, serve_one, &r[i]))
			sleep(1);
	has_event(r->d, -1);
	eventfd_write(ask->stop, 1);
	for (unsigned i = 0; i < count; i++)
		pthread_join(r[i].thread, NULL);
	close(ask->stop);
}

static bool can_run(const struct queue *q)
{
	return q->kick >= 0 && !q->failed && !q->waits;
}

/* QEMU starts the rings of a guest that reboots during a migration before it sends the log. */
bool queues_can_run(const struct disk *d)
{
	if (d->memory_changes || (d->features & BIT(F_LOG_ALL) && d->log.fd < 0))
		return false;
	for (unsigned i = 0; i < d->nqueues; i++)
		if (can_run(&d->queue[i]))
			return true;
	return false;
}

static struct csv_queue_ring describe_ring(const struct memory *m, struct queue *q)
{
	if (q->call < 0) /* a driver that polls has none */
		q->call = must(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC), "make an eventfd");
	return (struct csv_queue_ring){ .descriptors = memory_guest_address(m, q->descriptors),
					.available = memory_guest_address(m, q->available),
					.used = memory_guest_address(m, q->used),
					.kick = q->kick,
					.call = q->call,
					.abandoned = (uint16_t)(q->base - memory_ring_index(m, q->used)),
					.size = q->size };
}

static struct csv_ioctl_queue describe_disk(const struct disk *d)
{
	struct csv_ioctl_queue ask = { .capacity = d->capacity };

	ask.flags = (d->features & BIT(VIRTIO_RING_F_EVENT_IDX) ? CSV_QUEUE_EVENT_INDEX : 0) |
		    (d->features & BIT(VIRTIO_BLK_F_FLUSH) ? 0 : CSV_QUEUE_WRITE_THROUGH) |
		    (d->discards ? CSV_QUEUE_DISCARDS : 0);
	if (d->features & BIT(F_LOG_ALL))
		ask.log = region_for_csvfs(&d->log);
	memcpy(ask.serial, d->serial, strnlen(d->serial, sizeof(ask.serial)));
	return ask;
}

static enum outcome serve(struct disk *d)
{
	struct csv_ioctl_queue ask = describe_disk(d);
	struct running *r = calloc(d->nqueues, sizeof(*r));
	int table = memory_describe(&d->memory, &ask);
	enum outcome outcome;
	unsigned count = 0;

	if (!r)
		give_up("the host has no memory");
	for (struct queue *q = d->queue; q < d->queue + d->nqueues; q++)
		if (can_run(q))
			r[count++] = (struct running){ d, q, describe_ring(&d->memory, q), &ask };
	d->flushed = false;
	outcome = serve_set(r, count);
	if (outcome == REFUSED)
		serve_by_threads(r, count, &ask);
	for (unsigned i = 0; i < count; i++)
		r[i].queue->base = (uint16_t)(memory_ring_index(&d->memory, r[i].queue->used) + r[i].ring.abandoned);
	descriptor_replace(&table, -1);
	free(r);
	return outcome;
}

static bool is_reachable(const struct memory *m, const struct queue *q)
{
	return memory_reaches(m, q->descriptors) && memory_reaches(m, q->available) && memory_reaches(m, q->used);
}

void queues_serve(struct disk *d)
{
	for (struct queue *q = d->queue; q < d->queue + d->nqueues; q++)
		if (can_run(q) && !d->memory_changes && !is_reachable(&d->memory, q) &&
		    memory_has_private(&d->memory, d->qemu))
			wait_for_memory(d, q);
	while (queues_can_run(d) && serve(d) != STARVED && !has_event(d, 0))
		;
	has_event(d, -1);
}
