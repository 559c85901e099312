/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/base/workq.h"

#include <pthread.h>
#include <stdbool.h>
#include <stdlib.h>

#include "lib/base/log.h"
#include "lib/base/thread.h"
#include "lib/base/try.h"

#define IDLE_SECONDS 10

struct csv_workq {
	pthread_mutex_t lock;
	pthread_cond_t wake, ended;
	struct csv_list todo;
	bool grows, stop;
	unsigned pending;  /* work that is queued or running */
	unsigned detached; /* the threads of a growing pool */
	unsigned threads;  /* those of a fixed one */
	pthread_t thread[];
};

/* With the lock.  NULL: the thread is to end.  That needs an empty queue, so that no work is lost. */
static struct csv_work *next_work(struct csv_workq *q)
{
	struct timespec until = q->grows ? csv_mono_after(IDLE_SECONDS * CSV_NS_PER_S) : (struct timespec){ 0 };
	struct csv_work *work;
	bool late = false;

	while (csv_list_empty(&q->todo) && !q->stop && !late)
		late = q->grows ? pthread_cond_timedwait(&q->wake, &q->lock, &until)
				: pthread_cond_wait(&q->wake, &q->lock);
	if (csv_list_empty(&q->todo))
		return NULL;
	work = csv_list_entry(q->todo.next, struct csv_work, link);
	csv_list_del(&work->link);
	return work;
}

static void *worker(void *arg)
{
	struct csv_workq *q = arg;

	pthread_mutex_lock(&q->lock);
	for (struct csv_work *work; (work = next_work(q)); q->pending--) {
		pthread_mutex_unlock(&q->lock);
		work->fn(work);
		pthread_mutex_lock(&q->lock);
	}
	if (q->grows && !--q->detached)
		pthread_cond_signal(&q->ended);
	pthread_mutex_unlock(&q->lock);
	return NULL;
}

enum csv_err csv_workq_new(unsigned threads, struct csv_workq **out)
{
	struct csv_workq *q = calloc(1, sizeof(*q) + threads * sizeof(q->thread[0]));

	if (!q)
		return CSV_NOMEM;
	pthread_mutex_init(&q->lock, NULL);
	csv_cond_init_mono(&q->wake);
	pthread_cond_init(&q->ended, NULL);
	csv_list_init(&q->todo);
	for (; q->threads < threads; q->threads++) {
		if (csv_thread_start(&q->thread[q->threads], worker, q)) {
			csv_workq_free(q);
			return CSV_NOMEM;
		}
	}
	*out = q;
	return CSV_OK;
}

enum csv_err csv_workq_new_growing(struct csv_workq **q)
{
	TRY(csv_workq_new(0, q));
	(*q)->grows = true;
	return CSV_OK;
}

static void enqueue(struct csv_workq *q, struct csv_work *work)
{
	q->pending++;
	csv_list_push_back(&q->todo, &work->link);
	pthread_cond_signal(&q->wake);
}

void csv_workq_add(struct csv_workq *q, struct csv_work *work)
{
	CSV_ASSERT(!q->grows);
	pthread_mutex_lock(&q->lock);
	enqueue(q, work);
	pthread_mutex_unlock(&q->lock);
}

enum csv_err csv_workq_start(struct csv_workq *q, struct csv_work *work)
{
	pthread_t thread;
	bool has_thread;

	CSV_ASSERT(q->grows);
	pthread_mutex_lock(&q->lock);
	if (q->pending == q->detached && !csv_thread_start(&thread, worker, q)) {
		pthread_detach(thread);
		q->detached++;
	}
	has_thread = q->pending < q->detached;
	if (has_thread)
		enqueue(q, work);
	pthread_mutex_unlock(&q->lock);
	return has_thread ? CSV_OK : CSV_NOMEM;
}

bool csv_workq_is_idle(struct csv_workq *q)
{
	bool idle;

	pthread_mutex_lock(&q->lock);
	idle = !q->pending;
	pthread_mutex_unlock(&q->lock);
	return idle;
}

void csv_workq_free(struct csv_workq *q)
{
	pthread_mutex_lock(&q->lock);
	q->stop = true;
	pthread_cond_broadcast(&q->wake);
	while (q->detached)
		pthread_cond_wait(&q->ended, &q->lock);
	pthread_mutex_unlock(&q->lock);
	for (unsigned i = 0; i < q->threads; i++)
		pthread_join(q->thread[i], NULL);
	pthread_cond_destroy(&q->wake);
	pthread_cond_destroy(&q->ended);
	pthread_mutex_destroy(&q->lock);
	free(q);
}
