/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Serves the requests again that an earlier process has received and not answered (K2, K5). */
#ifndef CSV_FUSE_REPEAT_H
#define CSV_FUSE_REPEAT_H

#include <stdint.h>

struct fuse_session;
struct repeats;

/*
 * Call it before any new request is received.  `after_fault`: the earlier process has crashed by itself, so one of the
 * requests may be the cause.  `culprit` is freq_running of the thread that has crashed.
 */
struct repeats *repeats_find(struct fuse_session *se, bool after_fault, uint64_t culprit);
/* Calls fn for each handle whose RELEASE will fail. */
void repeats_each_failing_close(const struct repeats *f, void (*fn)(void *arg, uint64_t handle), void *arg);
/* Frees f.  Returns how many requests it has failed, because they crash csvfs. */
unsigned repeats_serve(struct repeats *f);

#endif
