/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * POSIX ACLs (POSIX 1003.1e draft 17, acl(5)).  The kernel enforces them and asks for them as attributes; what changes
 * with the mode, and what a new inode inherits, is done here.
 *
 * The value is the kernel's own (linux/posix_acl_xattr.h), little-endian: version 2, then entries of 8 bytes: tag,
 * permissions, id.  An access ACL is kept only if it says more than the mode does.
 */
#ifndef CSV_META_ACL_H
#define CSV_META_ACL_H

#include "fs/meta/inode.h"

enum csv_acl_kind { CSV_ACL_NONE, CSV_ACL_ACCESS, CSV_ACL_DEFAULT };

#define CSV_ACL_ACCESS_NAME "system.posix_acl_access"
#define CSV_ACL_DEFAULT_NAME "system.posix_acl_default"
/* Longest value: 511 entries. A new inode gets two of them in one transaction. */
#define CSV_ACL_SIZE_MAX 4096u

enum csv_acl_kind csv_acl_kind_of(const char *name);

/* Who sets an ACL: the setgid bit stays if he is any (privileged), or in the file's group. groups: n of them, or NULL. */
struct csv_acl_caller {
	bool any;
	uint32_t gid;
	const uint32_t *groups;
	unsigned n;
};

/*
 * inode EX and ctx->ags EX. Sets one of the two ACLs; the mode follows an access ACL, ctime is set.
 * INVAL: it is none.  ACCESS: a default ACL of what is no directory.  NOTSUP: a symbolic link's.  NOSPC: too long, or the
 * volume is full; WAIT: see struct csv_ctx.
 */
enum csv_err csv_acl_set(struct csv_ctx *ctx, struct csv_iref ref, const char *name, const void *value, size_t len,
			 struct csv_acl_caller who, uint64_t *tid);

/*
 * inode PR.  Whether the mode and the access ACL give a user the permissions `want` (4 read, 2 write, 1 search), for
 * files that csvfs opens on his behalf.  ACCESS if not.  User 0 may do anything.
 */
enum csv_err csv_acl_check(struct csv_ctx *ctx, struct csv_iref ref, uint32_t uid, const struct csv_acl_caller *who,
			   unsigned want);

/* ---- within a transaction, for the operations that change or make inodes ---- */
/* The mode of a dirty inode has been changed: the access ACL, if there is one, follows. */
enum csv_err csv_acl_chmod(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode);
/*
 * A new, dirty inode, its mode as it was asked for, gets what it inherits from dir's default ACL: permissions, ACLs.
 * Without one ctx->umask counts.  Not for symbolic links.
 */
enum csv_err csv_acl_inherit(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *dir, struct csv_buf *inode);

#endif
