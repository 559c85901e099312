/* SPDX-License-Identifier: GPL-2.0-or-later */
/* CSV_IOC_QUEUE: a request that lasts for as long as csvfs serves a guest's queue (fs/direct/queue.h). */
#ifndef CSV_FUSE_QUEUES_H
#define CSV_FUSE_QUEUES_H

struct fuse_in_header;

/* For a reload: stops the queues without answering their requests.  Call it until m->ops is 0. */
void queues_suspend(void);
void queues_each_suspended(void (*fn)(void *arg, const struct fuse_in_header *request), void *arg);
void queues_resume(void);
/* The mount has gone.  m->ops counts the queues until they have ended. */
void queues_end(void);

#endif
