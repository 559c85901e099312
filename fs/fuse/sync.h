/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Making the whole volume durable for sync(2) (sync_listener.c). */
#ifndef CSV_FUSE_SYNC_H
#define CSV_FUSE_SYNC_H

#include "fs/ops/bodies.h"

/* Sets m->sync_listener. If the host does not allow it, that stays NULL and the log says why. */
void sync_listener_start(struct csv_mount *m);
/* Waits for the sync that is being served. */
void sync_listener_stop(struct csv_mount *m);
/* For a reload, in the main thread.  An adopted listener is paused.  pause is false if a sync has not ended in time. */
bool sync_listener_pause(struct csv_mount *m, uint64_t until_ns);
void sync_listener_continue(struct csv_mount *m);
void sync_listener_descriptors(const struct csv_mount *m, int fd[2]);
enum csv_err sync_listener_adopt(struct csv_mount *m, int fuse, int mount);

#endif
