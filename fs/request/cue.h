/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A job that takes its instant on the caller's cue (CSV_IOC_CUE), so that a guest is frozen only around that instant.
 *
 *	the job                     the caller's second thread
 *	takes its locks             CSV_CUE_AWAIT
 *	cue_wait()             ->   freezes the guest
 *	takes the instant      <-   CSV_CUE_GIVE
 *	cue_end()              ->   thaws the guest
 *	does the rest
 *
 * Nothing of this survives a crash of csvfs.  The successor finds no job that waits, and says so.
 */
#ifndef CSV_REQUEST_CUE_H
#define CSV_REQUEST_CUE_H

#include "csv/ioctl.h"
#include "fs/request/request.h"

/* The job owns it, and zeroes it first.  A mutex in cue.c covers it. */
struct cue {
	struct csv_list link;
	uint64_t inode;		/* by which the caller names the job; 0: the job does not wait */
	struct cue_call *given; /* the CSV_CUE_GIVE that waits for cue_end() */
};

/*
 * Waits for the cue in the thread of r's job.  The job must not be holding up the guest's I/O, because a freeze writes.
 * INTR: the caller has got a signal.  TIMEOUT: no cue has come by until_ns of CLOCK_MONOTONIC.  Any other error
 * is that of the volume.
 */
enum csv_err cue_wait(struct cue *c, const struct csv_freq *r, uint64_t inode, uint64_t until_ns);
/* The instant is over, or the job has failed.  It does nothing unless the cue has come. */
void cue_end(struct cue *c);

/* CSV_IOC_CUE.  The answer is r->mem, of r->mem_len bytes. */
void cue_start(struct csv_freq *r, const struct csv_ioctl_cue *ask);

#endif
