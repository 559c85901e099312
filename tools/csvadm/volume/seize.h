/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Takes a LUN whose slots may show mounts that csvlockd cannot be asked about, as on a replica of another site's LUN. */
#ifndef CSV_TOOLS_SEIZE_H
#define CSV_TOOLS_SEIZE_H

#include "fs/disk/super.h"
#include "tools/csvadm/csvadm.h"

struct csv_seized {
	uint64_t key; /* 0: none is registered */
	int lock;     /* the host's lock on the volume, or -1 */
};

/*
 * After CSV_OK, all mounts of the volume are fenced, so their journals may be replayed.  BUSY: the LUN is being written,
 * or it has reservation keys of mounts and `takeover` is false.  Nothing has been written then.  The caller passes
 * *held to csv_unclaim_repair(), also after an error.
 */
enum csv_err csv_seize(struct csv_call *c, struct csv_bdev *dev, const struct csv_super *sb, bool takeover,
		       struct csv_seized *held);

#endif
