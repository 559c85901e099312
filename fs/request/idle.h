/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Making the volume durable when it goes idle.  A front end starts this before its first request. */
#ifndef CSV_REQUEST_IDLE_H
#define CSV_REQUEST_IDLE_H

#include "fs/mount.h"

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

#endif
