/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Releases retired extents in the background (S2), so that a guest's writes need not.  It also clears the flag of shared
 * blocks whose other owners have gone (S3).  A file that is not finished at an unmount, a crash or a handoff is taken up
 * again at its next close.
 */
#ifndef CSV_REQUEST_RETIRED_H
#define CSV_REQUEST_RETIRED_H

#include "fs/request/request.h"

enum csv_err retired_new(struct csv_retired **out);
void retired_free(struct csv_retired *all);

enum retired_reason {
	RETIRED_SOME = 1,    /* the file has retired extents */
	RETIRED_FULL = 2,    /* and a write has found no space */
	RETIRED_DELETED = 4, /* it has no name, and could not be freed */
};
/* Any thread; it does not wait. */
void retired_note(struct csv_mount *m, struct csv_iref file, enum retired_reason reason);
/* The first is called once a second.  After the second, running work ends soon, and continues at the next tick. */
void retired_tick(struct csv_mount *m);
void retired_stop(struct csv_mount *m);
/* Does all of it for one file, and waits.  Not in a worker.  LEASED: by another node.  BUSY: one does not answer. */
enum csv_err retired_settle(struct csv_mount *m, struct csv_iref file);

#endif
