/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_FUSE_WIRE_H
#define CSV_FUSE_WIRE_H

#include <fuse_lowlevel.h>
#include <stdbool.h>

/* After the mount, before anything is received: completes what libfuse answers to INIT. 0, or an errno, negative. */
int wire_watch(struct fuse_session *se);
/*
 * While a WRITE is decoded in this thread: whether it takes the set-user-id bits away, as its writer is not privileged to
 * keep them.
 */
bool wire_write_kills_suid(void);
/* While INIT is decoded in this thread: whether the kernel will send SYNCFS to this mount. */
bool wire_offers_syncfs(void);
/* While a CREATE is decoded in this thread: whether it stands for open(O_TMPFILE). */
bool wire_is_tmpfile(void);

#endif
