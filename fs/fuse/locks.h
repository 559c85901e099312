/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What other files need of the requests for byte-range locks. */
#ifndef CSV_FUSE_LOCKS_H
#define CSV_FUSE_LOCKS_H

#include "fs/mount.h"

/* FLUSH: the POSIX locks of one owner on one file. */
void locks_drop_owner(struct csv_mount *m, uint64_t handle, uint64_t owner);
/* For a reload: ends the waits for locks without answering them.  Call it until m->ops is 0.  resume starts them again. */
struct fuse_in_header;
void locks_suspend_waiters(struct csv_mount *m);
void locks_each_suspended(void (*fn)(void *arg, const struct fuse_in_header *request), void *arg);
void locks_resume_waiters(struct csv_mount *m);

#endif
