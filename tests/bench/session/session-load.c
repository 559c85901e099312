/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Keeps requests in flight on one libiscsi session, for tests/bench/iscsi-session.  It overwrites the LUN.
 *
 * usage: session-load URL read|write BYTES DEPTH SECONDS
 *
 * It prints the number of requests, the seconds that they took, and the processor seconds of the session's thread and
 * of the submitting thread.  Like a guest, the submitter replaces each request as soon as it has ended.
 */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "lib/bdev/bdev.h"

#define DEPTH_MAX 256u
#define SPAN (64u << 20) /* bytes at the start of the LUN that the requests go to */

static struct {
	pthread_mutex_t lock;
	pthread_cond_t changed;
	struct csv_io *ended[DEPTH_MAX];
	unsigned nended;
} g = { PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER };

[[noreturn]] static void fail(const char *what)
{
	fprintf(stderr, "session-load: %s\n", what);
	exit(1);
}

static double seconds(clockid_t clock)
{
	struct timespec t;

	clock_gettime(clock, &t);
	return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static void done(struct csv_io *io, enum csv_err err)
{
	if (err)
		fail(csv_err_text(err));
	pthread_mutex_lock(&g.lock);
	g.ended[g.nended++] = io;
	pthread_mutex_unlock(&g.lock);
	pthread_cond_signal(&g.changed);
}

static unsigned take_ended(struct csv_io **ended)
{
	unsigned count;

	pthread_mutex_lock(&g.lock);
	while (!g.nended)
		pthread_cond_wait(&g.changed, &g.lock);
	for (count = 0; count < g.nended; count++)
		ended[count] = g.ended[count];
	g.nended = 0;
	pthread_mutex_unlock(&g.lock);
	return count;
}

int main(int argc, char **argv)
{
	static struct csv_io ios[DEPTH_MAX], *ended[DEPTH_MAX];
	static struct iovec buffers[DEPTH_MAX];
	size_t bytes = argc == 6 ? strtoul(argv[3], NULL, 10) : 0, depth = bytes ? strtoul(argv[4], NULL, 10) : 0;
	double start, until, process, thread;
	unsigned long requests = 0, inflight = 0;
	struct csv_bdev *dev;
	struct csv_why why;
	unsigned seed = 1;

	if (!bytes || bytes > SPAN / 2 || !depth || depth > DEPTH_MAX)
		fail("usage: session-load URL read|write BYTES DEPTH SECONDS");
	csv_why_init(&why);
	if (csv_bdev_open(argv[1], 0, &dev, &why))
		fail(csv_err_text(why.err));
	for (size_t i = 0; i < depth; i++) {
		buffers[i] = (struct iovec){ aligned_alloc(4096, bytes), bytes };
		if (!buffers[i].iov_base)
			fail("out of memory");
		memset(buffers[i].iov_base, 0xa5, bytes);
		ios[i] = (struct csv_io){ .op = strcmp(argv[2], "write") == 0 ? CSV_IO_WRITE : CSV_IO_READ,
					  .len = bytes,
					  .iov = &buffers[i],
					  .niov = 1,
					  .done = done };
		ended[i] = &ios[i];
	}
	process = seconds(CLOCK_PROCESS_CPUTIME_ID);
	thread = seconds(CLOCK_THREAD_CPUTIME_ID);
	start = seconds(CLOCK_MONOTONIC);
	until = start + strtod(argv[5], NULL);
	for (size_t count = depth;; count = take_ended(ended), inflight -= count) {
		for (size_t i = 0; i < count && seconds(CLOCK_MONOTONIC) < until; i++, requests++, inflight++) {
			ended[i]->off = (1 + (size_t)rand_r(&seed) % (SPAN / bytes - 1)) * bytes; /* never block 0 */
			csv_bdev_submit(dev, ended[i]);
		}
		if (!inflight)
			break;
	}
	thread = seconds(CLOCK_THREAD_CPUTIME_ID) - thread;
	printf("%lu %f %f %f\n", requests, seconds(CLOCK_MONOTONIC) - start,
	       seconds(CLOCK_PROCESS_CPUTIME_ID) - process - thread, thread);
	csv_bdev_close(dev);
	return 0;
}
