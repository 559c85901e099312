/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The kernel may cache an inode's attributes and ACLs while this node has the inode's lock (U1).  The lock records
 * each such grant, and the kernel's copy is invalidated
 *
 *	- before an operation gives up its EX hold, and so before its caller gets the answer;
 *	- before the lock goes to NL;
 *	- when the volume is withdrawn or fenced.
 *
 * An invalidation takes no sleeping lock in the kernel, and makes it discard the replies to all requests that it had
 * begun by then (attr_version in fs/fuse/inode.c of Linux).  So a reply may be sent after its hold has ended.
 */
#ifndef CSV_LOCK_ATTRS_H
#define CSV_LOCK_ATTRS_H

#include "fs/lock/hold.h"

/* False: the kernel does not have the inode. */
typedef bool (*csv_attrs_invalidate_fn)(void *arg, uint64_t node);
/* NULL: there is no kernel any more.  The call then waits until the old function is not in use. */
void csv_attrs_on_invalidate(struct csv_locks *locks, csv_attrs_invalidate_fn fn, void *arg);

enum csv_attrs_request { CSV_ATTRS_GETATTR, CSV_ATTRS_LOOKUP, CSV_ATTRS_ACL };

/*
 * Whether the kernel may cache the reply to this request of `thread`.  The caller holds the inode, which the kernel
 * calls `node`, and reads the content of the reply after this call.  The kernel caches an ACL without asking.
 */
bool csv_attrs_grant(struct csv_locks *locks, uint64_t ino, uint64_t node, enum csv_attrs_request request,
		     uint32_t thread);
/* The kernel has evicted the inode. */
void csv_attrs_evicted(struct csv_locks *locks, uint64_t ino);

#endif
