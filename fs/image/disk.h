/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Files become images when a VM uses them as disks, or when they get an image's name. Errors as from a body (request.h). */
#ifndef CSV_IMAGE_DISK_H
#define CSV_IMAGE_DISK_H

#include "fs/request/request.h"

/* Whether this open, of the plain file in r->attr, is that of a VM which opens a disk. */
bool disk_is_opened(struct csv_freq *r);
/* Whether this open is that of swtpm, which maps the file. */
bool disk_is_tpm_state(struct csv_freq *r);
/* Marks r->ref; names its own locks, in a worker.  BUSY: the VM `writes`, and so does another process here. */
enum csv_err disk_mark(struct csv_freq *r, bool writes);
/* The same for such an open.  An open for reading gets OK even if there is no space for the mark. */
enum csv_err disk_mark_opened(struct csv_freq *r);
/* Whether this create makes a log, which does not inherit the flag of its directory. */
bool disk_creates_log(struct csv_freq *r);

/*
 * For a rename (r->name2 is set) or a link of `file` into r->ref2; the inodes and a group are held EX.  hold: *wanted says
 * whether the new name makes the file an image, and takes the lock for that.  mark: after the name has been made.
 * `enters`: the file is new in that directory, so it inherits the directory's mark.
 */
enum csv_err disk_hold_named(struct csv_freq *r, struct csv_iref file, bool enters, bool *wanted);
void disk_mark_named(struct csv_freq *r, struct csv_iref file);

/*
 * Before a write through r->handle, with the inode held.  If the file became an image after the handle was opened, or
 * the handle is idle, it takes the lease now.  LEASED: somebody else has it.
 */
enum csv_err disk_lease_late(struct csv_freq *r);

#endif
