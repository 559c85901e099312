/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/direct/parking.h"

#include <sys/epoll.h>
#include <unistd.h>

#include "lib/base/thread.h"

#define RETRY_US 10000

static struct {
	pthread_mutex_t lock; /* covers the start */
	int epoll;
	bool has_thread;
} all = { .lock = PTHREAD_MUTEX_INITIALIZER, .epoll = -1 };

static void *wake(void *unused)
{
	for (;;) {
		struct epoll_event event;
		const struct parked *p;
		pthread_t thread;

		if (epoll_wait(all.epoll, &event, 1, -1) != 1)
			continue;
		p = event.data.ptr;
		epoll_ctl(all.epoll, EPOLL_CTL_DEL, p->fd, NULL);
		while (csv_thread_start(&thread, p->run, p->arg))
			usleep(RETRY_US);
		pthread_detach(thread);
	}
	return NULL;
}

static bool start(void)
{
	pthread_t thread;
	bool started;

	pthread_mutex_lock(&all.lock);
	if (all.epoll < 0)
		all.epoll = epoll_create1(EPOLL_CLOEXEC);
	if (all.epoll >= 0 && !all.has_thread && csv_thread_start(&thread, wake, NULL) == 0) {
		pthread_detach(thread);
		all.has_thread = true;
	}
	started = all.has_thread;
	pthread_mutex_unlock(&all.lock);
	return started;
}

bool parking_add(struct parked *p)
{
	struct epoll_event readable = { .events = EPOLLIN, .data.ptr = p };

	return start() && epoll_ctl(all.epoll, EPOLL_CTL_ADD, p->fd, &readable) == 0;
}
