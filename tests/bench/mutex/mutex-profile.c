/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A library for LD_PRELOAD that counts how often each lock of a process is taken, and how long threads wait for it.
 * The counters lie in the file MUTEX_PROFILE, which tests/bench/speed/contention.py makes and reads.  Each thread has
 * its own, so that counting causes no contention.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "lib/base/clock.h"

#define THREADS 256u
#define LOCKS 256u /* of one thread */

struct counter {
	uint64_t lock, caller; /* addresses */
	uint64_t taken, busy, waited_ns;
};

static struct counter (*tables)[LOCKS];
static _Atomic unsigned threads;
static thread_local struct counter *table, overflow;

static struct counter *count(const void *lock, const void *caller)
{
	if (!table && tables)
		table = tables[threads++ % THREADS];
	for (unsigned i = 0; table && i < LOCKS; i++) {
		struct counter *c = &table[((uintptr_t)lock / sizeof(pthread_mutex_t) + i) % LOCKS];

		if (c->lock && c->lock != (uintptr_t)lock)
			continue;
		c->lock = (uintptr_t)lock;
		c->caller = (uintptr_t)caller;
		c->taken++;
		return c;
	}
	return &overflow;
}

static int wait_for(void *lock, struct counter *c, int (*take)(void *lock))
{
	uint64_t since = csv_mono_ns();
	int result = take(lock);

	c->busy++;
	c->waited_ns += csv_mono_ns() - since;
	return result;
}

static int (*take_mutex)(void *lock), (*take_shared)(void *lock), (*take_exclusive)(void *lock);

int pthread_mutex_lock(pthread_mutex_t *mutex)
{
	struct counter *c = count(mutex, __builtin_return_address(0));
	int result = pthread_mutex_trylock(mutex);

	return result == EBUSY ? wait_for(mutex, c, take_mutex) : result;
}

int pthread_rwlock_rdlock(pthread_rwlock_t *rwlock)
{
	struct counter *c = count(rwlock, __builtin_return_address(0));

	return pthread_rwlock_tryrdlock(rwlock) ? wait_for(rwlock, c, take_shared) : 0;
}

int pthread_rwlock_wrlock(pthread_rwlock_t *rwlock)
{
	struct counter *c = count(rwlock, __builtin_return_address(0));

	return pthread_rwlock_trywrlock(rwlock) ? wait_for(rwlock, c, take_exclusive) : 0;
}

__attribute__((constructor)) static void start(void)
{
	int fd = open(getenv("MUTEX_PROFILE") ?: "", O_RDWR | O_CLOEXEC);

	take_mutex = dlsym(RTLD_NEXT, "pthread_mutex_lock");
	take_shared = dlsym(RTLD_NEXT, "pthread_rwlock_rdlock");
	take_exclusive = dlsym(RTLD_NEXT, "pthread_rwlock_wrlock");
	if (fd < 0 || ftruncate(fd, THREADS * sizeof(*tables)))
		abort();
	tables = mmap(NULL, THREADS * sizeof(*tables), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (tables == MAP_FAILED)
		abort();
	close(fd);
	unsetenv("LD_PRELOAD");
}
