/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/base/thread.h"

#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <time.h>

#define SPARE_STACK 32768u

struct start {
	void *(*fn)(void *arg);
	void *arg;
};

/* A handler of SIGSEGV needs another stack to see an overflow.  A sanitizer has set up its own. */
static void *run(void *arg)
{
	struct start start = *(struct start *)arg;
	char spare[SPARE_STACK];
	stack_t old;
	bool ours = !sigaltstack(NULL, &old) && old.ss_flags & SS_DISABLE &&
		    !sigaltstack(&(stack_t){ .ss_sp = spare, .ss_size = sizeof(spare) }, NULL);
	void *result;

	free(arg);
	result = start.fn(start.arg);
	if (ours)
		sigaltstack(&old, NULL);
	return result;
}

int csv_thread_start(pthread_t *thread, void *(*fn)(void *arg), void *arg)
{
	struct start *start = malloc(sizeof(*start));
	sigset_t all, old;
	int res;

	if (!start)
		return ENOMEM;
	*start = (struct start){ fn, arg };
	sigfillset(&all);
	sigdelset(&all, SIGSEGV); /* if blocked, these end the program without running its handler */
	sigdelset(&all, SIGBUS);
	sigdelset(&all, SIGFPE);
	sigdelset(&all, SIGILL);
	pthread_sigmask(SIG_SETMASK, &all, &old);
	res = pthread_create(thread, NULL, run, start);
	pthread_sigmask(SIG_SETMASK, &old, NULL);
	if (res)
		free(start);
	return res;
}

int csv_thread_prompt(void)
{
	const struct sched_param param = { .sched_priority = sched_get_priority_min(SCHED_RR) };

	/* 0 is the calling thread, whatever POSIX says of processes. */
	return sched_setscheduler(0, SCHED_RR | SCHED_RESET_ON_FORK, &param) ? errno : 0;
}

void csv_mutex_init_brief(pthread_mutex_t *mutex)
{
	pthread_mutexattr_t attr;

	pthread_mutexattr_init(&attr);
	pthread_mutexattr_settype(&attr, PTHREAD_MUTEX_ADAPTIVE_NP);
	pthread_mutex_init(mutex, &attr);
	pthread_mutexattr_destroy(&attr);
}

void csv_cond_init_mono(pthread_cond_t *cond)
{
	pthread_condattr_t attr;

	pthread_condattr_init(&attr);
	pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
	pthread_cond_init(cond, &attr);
	pthread_condattr_destroy(&attr);
}

void csv_flag_init(struct csv_flag *f)
{
	pthread_mutex_init(&f->mutex, NULL);
	csv_cond_init_mono(&f->cond);
	f->up = false;
}

void csv_flag_destroy(struct csv_flag *f)
{
	pthread_cond_destroy(&f->cond);
	pthread_mutex_destroy(&f->mutex);
}

void csv_flag_raise(struct csv_flag *f)
{
	pthread_mutex_lock(&f->mutex);
	f->up = true;
	pthread_cond_signal(&f->cond);
	pthread_mutex_unlock(&f->mutex);
}

bool csv_flag_wait(struct csv_flag *f, uint64_t until_ns)
{
	struct timespec until = csv_mono_timespec(until_ns);
	int late = 0;
	bool up;

	pthread_mutex_lock(&f->mutex);
	while (!f->up && !late)
		late = pthread_cond_timedwait(&f->cond, &f->mutex, &until);
	up = f->up;
	pthread_mutex_unlock(&f->mutex);
	return up;
}
