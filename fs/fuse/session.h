/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The mount's FUSE session. */
#ifndef CSV_FUSE_SESSION_H
#define CSV_FUSE_SESSION_H

#include "fs/mount.h"

/* Step 6 of fs/mount.h.  `replaces`: a dead mount on the directory is detached. */
enum csv_err csv_session_open(struct csv_mount *m, bool replaces, struct csv_why *why);
/* The same for a mount that exists; takes its open /dev/fuse. */
enum csv_err csv_session_adopt(struct csv_mount *m, int fd, struct csv_why *why);
int csv_session_fd(const struct csv_mount *m); /* its /dev/fuse */
void csv_session_close(struct csv_mount *m);

#endif
