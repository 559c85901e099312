/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a mount does after it has been fenced or has failed.  fs/ctl/mend.c has the steps. */
#ifndef CSV_CTL_MEND_H
#define CSV_CTL_MEND_H

#include "fs/mount.h"

struct csv_mend;

/* For a mount that the kernel has.  The session keeps its /dev/fuse, `fuse_fd`, open.  NULL: no memory. */
struct csv_mend *csv_mend_new(struct csv_mount *m, int fuse_fd);
/* Once a second.  It starts the work when the volume is out, and does not block. */
void csv_mend_tick(struct csv_mend *mend);
void csv_mend_free(struct csv_mend *mend);

/* Whether a new mount is safe and can help after a mount went out in this way. */
bool csv_mend_helps(enum csv_err err, const char *reason, bool path_was_lost);
/* How long all conditions must hold, in ms, if the last `mends` mounts were automatic and ended soon. */
unsigned csv_mend_pause_ms(unsigned mends);

#endif
