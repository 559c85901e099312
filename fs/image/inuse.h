/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Images that a named VM uses cannot be removed, renamed, replaced or changed from outside that VM (LOCKING.md,
 * "Files that a VM uses").  Errors are as from a body (request.h).
 */
#ifndef CSV_IMAGE_INUSE_H
#define CSV_IMAGE_INUSE_H

#include "fs/request/request.h"
#include "lib/lock/lock_use.h"

/*
 * Before `file` loses a name; its inode is held EX.  BUSY: a named VM other than the caller's reads or writes it.
 * One request may check two files.
 */
enum csv_err inuse_check_name(struct csv_freq *r, struct csv_iref file);
/* Before the image in r->attr is changed; its inode is held.  LEASED: a named VM other than the caller's reads it. */
enum csv_err inuse_check_data(struct csv_freq *r);
/* The same before r->handle, which may have had the lease before that VM came, discards data. */
enum csv_err inuse_check_handle(struct csv_freq *r);

#endif
