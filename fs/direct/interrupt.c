/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A write to a full eventfd waits, unless the eventfd has O_NONBLOCK.  QEMU shares that flag and the counter with us,
 * and the writer may be a thread that completes every disk's requests.  The kernel's own signals never wait.  So the
 * eventfd is registered with a small io_uring, and each completion there signals it.
 */
#include "fs/direct/interrupt.h"

#include <errno.h>
#include <liburing.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

struct interrupt {
	int fd;
	bool has_ring;
	pthread_mutex_t lock; /* covers the ring */
	struct io_uring ring;
};

enum csv_err interrupt_open(int fd, struct interrupt **out)
{
	struct interrupt *i = malloc(sizeof(*i));

	if (!i) {
		close(fd);
		return CSV_NOMEM;
	}
	*i = (struct interrupt){ .fd = fd, .lock = PTHREAD_MUTEX_INITIALIZER };
	if (io_uring_queue_init(1, &i->ring, 0) == 0) {
		i->has_ring = io_uring_register_eventfd(&i->ring, fd) == 0;
		if (!i->has_ring)
			io_uring_queue_exit(&i->ring);
	}
	*out = i;
	return CSV_OK;
}

/* If the host refuses io_uring.  A full eventfd is readable, so it needs no signal. */
static void write_unless_full(int fd)
{
	if (poll(&(struct pollfd){ .fd = fd, .events = POLLOUT }, 1, 0) != 0)
		eventfd_write(fd, 1);
}

void interrupt_send(struct interrupt *i)
{
	struct io_uring_sqe *sqe;
	int res;

	if (!i->has_ring) {
		write_unless_full(i->fd);
		return;
	}
	pthread_mutex_lock(&i->lock);
	sqe = io_uring_get_sqe(&i->ring); /* NULL: the last one has not been submitted, and serves again */
	if (sqe)
		io_uring_prep_nop(sqe);
	res = io_uring_submit(&i->ring);
	io_uring_cq_advance(&i->ring, io_uring_cq_ready(&i->ring));
	pthread_mutex_unlock(&i->lock);
	if (res < 1)
		write_unless_full(i->fd); /* the kernel has no memory, and the guest must not miss this */
}

void interrupt_close(struct interrupt *i)
{
	if (!i)
		return;
	if (i->has_ring)
		io_uring_queue_exit(&i->ring);
	close(i->fd);
	pthread_mutex_destroy(&i->lock);
	free(i);
}
