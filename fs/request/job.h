/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Jobs: work that waits for I/O and cluster locks, which the mount's workers must not do (U2), and the requests that such
 * work makes.  Each job has a thread of m->jobs, so it may wait for another.  The front ends' limits on requests bound
 * their number.
 */
#ifndef CSV_REQUEST_JOB_H
#define CSV_REQUEST_JOB_H

#include "fs/request/request.h"

/* Gives up the request's locks, and runs `job` in a thread that may block.  Its result ends the request. */
enum csv_err job_offload(struct csv_freq *r, freq_body job);
/* A request that a job makes for a file.  NULL if memory is short. */
struct csv_freq *job_request(struct csv_mount *m, struct csv_iref ref, freq_body body, void *arg);
/* Runs such a request with no further fields, and waits for it. */
enum csv_err job_run(struct csv_mount *m, struct csv_iref ref, freq_body body, void *arg);
/* While this is set, an unmount or a reload does not wait for the locks of this thread's requests. */
extern thread_local bool job_requests_are_optional;

#endif
