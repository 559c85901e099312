/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Opens and closes a mount, in the steps of fs/mount.h. */
#ifndef CSV_MOUNT_OPEN_H
#define CSV_MOUNT_OPEN_H

#include "fs/mount.h"

/* Steps 1 to 5. On failure all is undone and *why says what to tell. */
enum csv_err csv_mount_open(struct csv_mount *m, const struct csv_mount_opts *opts, const struct csv_keeper_ops *keeper,
			    struct csv_why *why);
/*
 * Steps 1 to 3 for the successor of a reload.  rejoin() stands in for kind->join, with the slot that the mount has.
 * Nothing is undone after a failure, because the mount lives on in another program.
 */
enum csv_err csv_mount_resume(struct csv_mount *m, const struct csv_mount_opts *opts,
			      const struct csv_keeper_ops *keeper, int host_lock,
			      enum csv_err (*rejoin)(struct csv_mount *m, void *arg, struct csv_why *why), void *arg,
			      struct csv_why *why);
/* After the session: backwards through the steps. Returns the error of the clean close, if any. */
enum csv_err csv_mount_close(struct csv_mount *m);

#endif
