/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the kernel has under a lock, across a crash of csvfs: open directories (opendir.h) and cached ACLs (attrs.h). */
#ifndef CSV_LOCK_KERNEL_H
#define CSV_LOCK_KERNEL_H

#include "fs/lock/hold.h"

/*
 * For a successor, after csv_attrs_on_invalidate() and before any lock can go down.  It counts the directories again, and
 * invalidates the ACLs, which do not expire as attributes do.
 */
enum csv_err csv_locks_inherit_kernel(struct csv_locks *c);

#endif
