/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/view/pool.h"

#include <stdlib.h>
#include <time.h>

#include "lib/base/thread.h"

#define IDLE_SECONDS 10

struct view_pool {
	pthread_mutex_t lock; /* covers all */
	pthread_cond_t wake, ended;
	struct csv_list queue;
	unsigned threads;
	unsigned spare; /* threads without work, less the length of the queue */
	bool stop;
};

struct view_pool *view_pool_new(void)
{
	struct view_pool *p = calloc(1, sizeof(*p));

	if (!p)
		return NULL;
	pthread_mutex_init(&p->lock, NULL);
	csv_cond_init_mono(&p->wake);
	pthread_cond_init(&p->ended, NULL);
	csv_list_init(&p->queue);
	return p;
}

/* With the lock.  NULL: the thread is to end. */
static struct csv_work *next_work(struct view_pool *p)
{
	struct timespec until;
	struct csv_work *work;
	bool late = false;

	until = csv_mono_after(IDLE_SECONDS * CSV_NS_PER_S);
	while (csv_list_empty(&p->queue) && !p->stop && !late)
		late = pthread_cond_timedwait(&p->wake, &p->lock, &until);
	if (csv_list_empty(&p->queue))
		return NULL;
	work = csv_list_entry(p->queue.next, struct csv_work, link);
	csv_list_del(&work->link);
	return work;
}

static void *serve(void *arg)
{
	struct view_pool *p = arg;

	pthread_mutex_lock(&p->lock);
	for (struct csv_work *work; (work = next_work(p)); p->spare++) {
		pthread_mutex_unlock(&p->lock);
		work->fn(work);
		pthread_mutex_lock(&p->lock);
	}
	p->spare--;
	p->threads--;
	pthread_cond_signal(&p->ended);
	pthread_mutex_unlock(&p->lock);
	return NULL;
}

enum csv_err view_pool_add(struct view_pool *p, struct csv_work *work)
{
	pthread_t thread;
	bool taken;

	pthread_mutex_lock(&p->lock);
	if (!p->spare && !csv_thread_start(&thread, serve, p)) {
		pthread_detach(thread);
		p->threads++;
		p->spare++;
	}
	taken = p->spare;
	if (taken) {
		p->spare--;
		csv_list_push_back(&p->queue, &work->link);
		pthread_cond_signal(&p->wake);
	}
	pthread_mutex_unlock(&p->lock);
	return taken ? CSV_OK : CSV_NOMEM;
}

void view_pool_free(struct view_pool *p)
{
	pthread_mutex_lock(&p->lock);
	p->stop = true;
	pthread_cond_broadcast(&p->wake);
	while (p->threads)
		pthread_cond_wait(&p->ended, &p->lock);
	pthread_mutex_unlock(&p->lock);
	pthread_cond_destroy(&p->wake);
	pthread_cond_destroy(&p->ended);
	pthread_mutex_destroy(&p->lock);
	free(p);
}
