/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Jobs: work in a thread that may block, and the requests that such a thread makes and waits for. */
#ifndef CSV_VIEW_JOB_H
#define CSV_VIEW_JOB_H

#include "fs/request/request.h"

/* Gives up the request's locks, and runs `job` in a thread that may block.  Its result ends the request. */
enum csv_err view_offload(struct csv_freq *r, freq_body job);
/* The same for work without a request.  NOMEM: no thread can be started. */
enum csv_err view_start_work(struct csv_mount *m, struct csv_work *work);
/* A request that a job makes for a file.  NULL if memory is short. */
struct csv_freq *view_request(struct csv_mount *m, struct csv_iref ref, freq_body body, void *arg);
/* Runs such a request with no further fields, and waits for it. */
enum csv_err view_run(struct csv_mount *m, struct csv_iref ref, freq_body body, void *arg);
/* While this is set, an unmount or a reload does not wait for the locks of this thread's requests. */
extern __thread bool view_requests_are_optional;

#endif
