/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A run-to-completion loop.  One thread, the leader, receives requests, submits their I/O to the loop's io_uring, and
 * runs the completions.  A request therefore never moves to another thread, and requests that arrive together share
 * system calls.
 *
 * The code that serves a request may block.  A spare thread then becomes the leader, and the old leader finishes its
 * request as an ordinary thread.  That happens at once if the code calls csv_loop_leave(), and otherwise within 10 ms.
 * The last free thread receives no request, so I/O completes even if all other threads wait for it.
 */
#ifndef CSV_LIB_LOOP_H
#define CSV_LIB_LOOP_H

#include "csv/err.h"

#define CSV_LOOP_THREADS 9u

struct io_uring_sqe;

enum csv_loop_result {
	CSV_LOOP_SERVED,
	CSV_LOOP_EMPTY, /* no request is waiting */
	CSV_LOOP_ENDED, /* no request will come any more */
};

struct csv_loop_source {
	int fd;
	int wake_fd;	  /* serve() is called for this one too, so that another thread can end the loop; -1: none */
	unsigned threads; /* from 2 to CSV_LOOP_THREADS.  All but one may be inside serve() */
	/* Takes one request, without waiting for one. */
	enum csv_loop_result (*serve)(void *arg);
	/*
	 * For a source in memory, else NULL.  peek() says whether serve() has work.  arm() says the same, and if there
	 * is none, the next work makes `fd` readable.
	 */
	bool (*peek)(void *arg);
	bool (*arm)(void *arg);
	void (*notify)(void *arg); /* for csv_loop_defer_notify(), else NULL; it takes no lock */
	void *arg;
};

/*
 * Calls serve() while `fd` is readable.  Returns when serve() has said ENDED, all its calls have returned, and the
 * loop's I/O is complete.  Without io_uring the loop still receives, and csv_loop_submit() refuses.
 */
enum csv_err csv_loop_run(const struct csv_loop_source *source);

struct csv_loop_io {
	void (*prepare)(struct csv_loop_io *io, struct io_uring_sqe *sqe);
	void (*done)(struct csv_loop_io *io, int result); /* must not wait for other I/O */
};

/* False: the calling thread leads no loop, or the ring is full.  The caller must then do the I/O in another way. */
bool csv_loop_submit(struct csv_loop_io *io);

/* Hands the submitted I/O to the kernel now.  It does nothing unless the calling thread leads a loop. */
void csv_loop_flush(void);

/*
 * Lets completions that arrive together wake their client once.  True: the calling thread is running the completions of
 * the loop with this `arg`, and will call notify() after the last one.
 */
bool csv_loop_defer_notify(const void *arg);

/* Call this before waiting for another thread or for I/O.  It does nothing unless the calling thread leads a loop. */
void csv_loop_leave(void);

#endif
