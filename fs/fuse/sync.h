/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Making the whole volume durable: on request (sync.c), when it goes idle (idle.c), and for sync(2) (sync_listener.c). */
#ifndef CSV_FUSE_SYNC_H
#define CSV_FUSE_SYNC_H

#include "fs/fuse/req.h"

/* Bodies: they make every change durable that this node has acknowledged. Only the second includes times and views. */
enum csv_err sync_commit_body(struct csv_freq *r);
enum csv_err sync_volume_body(struct csv_freq *r);

/* NOMEM. Sets m->idle. */
enum csv_err idle_start(struct csv_mount *m);
/* When no request is left. */
void idle_stop(struct csv_mount *m);
/*
 * A request that may change the volume begins or has ended.  `io`: it is I/O on an open file, as a guest sends it all
 * the time.  Any thread; they never wait for I/O.
 */
void idle_change_begins(struct csv_mount *m, bool io);
void idle_change_ended(struct csv_mount *m, bool io);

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
