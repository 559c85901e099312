/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/meta/acl.h"

#include <string.h>

#include "fs/meta/op.h"
#include "fs/meta/xattr.h"

#define VERSION 2u

/* Tags of entries, in the order in which they must stand. */
#define USER_OBJ 0x01u
#define USER 0x02u
#define GROUP_OBJ 0x04u
#define GROUP 0x08u
#define MASK 0x10u
#define OTHER 0x20u

struct entry {
	csv_le16 tag;
	csv_le16 perm;
	csv_le32 id; /* of USER and GROUP; else all ones, which nobody looks at */
};
static_assert(sizeof(struct entry) == 8, "an entry is 8 bytes");

struct acl {
	csv_le32 version;
	struct entry entry[];
};

enum csv_acl_kind csv_acl_kind_of(const char *name)
{
	if (!strcmp(name, CSV_ACL_ACCESS_NAME))
		return CSV_ACL_ACCESS;
	return strcmp(name, CSV_ACL_DEFAULT_NAME) ? CSV_ACL_NONE : CSV_ACL_DEFAULT;
}

/* ---- one ACL in memory ---------------------------------------------------------- */

static unsigned count_of(size_t len)
{
	return (unsigned)((len - sizeof(struct acl)) / sizeof(struct entry));
}

/* Which tags may follow one. */
static bool may_follow(unsigned tag, unsigned next)
{
	if (tag == USER || tag == GROUP)
		return next >= tag;
	return next > tag;
}

/* Three entries that are always there, once each, in their order; a mask if there are named users or groups. */
static bool is_valid(const struct acl *acl, size_t len)
{
	unsigned n, last = 0, seen = 0;

	if (len < sizeof(*acl) || (len - sizeof(*acl)) % sizeof(struct entry) || csv_le32_get(acl->version) != VERSION)
		return false;
	n = count_of(len);
	for (unsigned i = 0; i < n; i++) {
		unsigned tag = csv_le16_get(acl->entry[i].tag);

		if (!tag || tag & (tag - 1) || tag > OTHER || !may_follow(last, tag) ||
		    csv_le16_get(acl->entry[i].perm) > 7)
			return false;
		seen |= last = tag;
	}
	if ((seen & (USER | GROUP)) && !(seen & MASK))
		return false;
	return (seen & (USER_OBJ | GROUP_OBJ | OTHER)) == (USER_OBJ | GROUP_OBJ | OTHER);
}

/* The entries that the mode's three digits stand for; the group's is the mask where there is one. */
struct corners {
	struct entry *user, *group, *other;
	bool more; /* the ACL says more than a mode can */
};

static struct corners corners_of(struct acl *acl, size_t len)
{
	struct corners c = { .more = count_of(len) > 3 };

	for (unsigned i = 0; i < count_of(len); i++) {
		struct entry *e = &acl->entry[i];

		switch (csv_le16_get(e->tag)) {
		case USER_OBJ:
			c.user = e;
			break;
		case GROUP_OBJ:
		case MASK: /* stands behind */
			c.group = e;
			break;
		case OTHER:
			c.other = e;
			break;
		}
	}
	return c;
}

static uint32_t mode_of(const struct corners *c)
{
	return (uint32_t)csv_le16_get(c->user->perm) << 6 | (uint32_t)csv_le16_get(c->group->perm) << 3 |
	       csv_le16_get(c->other->perm);
}

static void set_mode(const struct corners *c, uint32_t mode)
{
	c->user->perm = csv_le16_of(mode >> 6 & 7);
	c->group->perm = csv_le16_of(mode >> 3 & 7);
	c->other->perm = csv_le16_of(mode & 7);
}

/* An ACL of an inode, checked; *len 0: it has none. */
union space {
	struct acl acl;
	uint8_t bytes[CSV_ACL_SIZE_MAX];
};

static enum csv_err look(struct csv_fs *fs, struct csv_buf *inode, const char *name, union space *s, size_t *len)
{
	enum csv_err err = csv_xattr_any(inode) ? csv_xattr_look(fs, inode, name, s, sizeof(*s), len) : CSV_NODATA;

	if (err == CSV_NODATA) {
		*len = 0;
		return CSV_OK;
	}
	if (err == CSV_RANGE || (!err && !is_valid(&s->acl, *len)))
		return CSV_DAMAGED;
	return err;
}

/* ---- setting ----------------------------------------------------------------------- */

static bool in_group(const struct csv_acl_caller *who, uint32_t gid)
{
	bool in = who->any || who->gid == gid;

	for (unsigned i = 0; i < who->n; i++)
		in |= who->groups[i] == gid;
	return in;
}

/* acl(5), "Access check algorithm".  The group bits of the mode are the mask. */
static bool allows(const struct csv_attr *attr, const struct acl *acl, size_t len, uint32_t uid,
		   const struct csv_acl_caller *who, unsigned want)
{
	bool mask_allows = (attr->mode >> 3 & want) == want, in_some_group = false;

	if (uid == attr->uid)
		return (attr->mode >> 6 & want) == want;
	if (!len && in_group(who, attr->gid))
		return mask_allows;
	for (unsigned i = 0; len && i < count_of(len); i++) {
		unsigned tag = csv_le16_get(acl->entry[i].tag);
		uint32_t id = tag == GROUP_OBJ ? attr->gid : csv_le32_get(acl->entry[i].id);
		bool grants = (csv_le16_get(acl->entry[i].perm) & want) == want;
		bool member = (tag == GROUP || tag == GROUP_OBJ) && in_group(who, id);

		if ((tag == USER && id == uid) || (member && grants))
			return grants && mask_allows;
		in_some_group |= member;
	}
	return !in_some_group && (attr->mode & want) == want;
}

enum csv_err csv_acl_check(struct csv_ctx *ctx, struct csv_iref ref, uint32_t uid, const struct csv_acl_caller *who,
			   unsigned want)
{
	struct csv_attr attr;
	struct csv_buf *inode;
	enum csv_err err;
	union space s;
	size_t len = 0;

	csv_fs_lock_shared(ctx->fs);
	err = csv_inode_get(ctx->fs, ref, &inode);
	if (!err) {
		csv_inode_attr(inode, &attr);
		err = look(ctx->fs, inode, CSV_ACL_ACCESS_NAME, &s, &len);
		csv_buf_put(ctx->fs, inode);
	}
	csv_fs_unlock(ctx->fs);
	return err || !uid || allows(&attr, &s.acl, len, uid, who, want) ? err : CSV_ACCESS;
}

static enum csv_err set_access(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode, union space *s,
			       size_t len, const struct csv_acl_caller *who)
{
	struct csv_disk_inode *di = csv_inode_of(inode);
	struct corners c = corners_of(&s->acl, len);
	uint32_t mode = (csv_le32_get(di->mode) & ~0777u) | mode_of(&c);

	if (!in_group(who, csv_le32_get(di->gid)))
		mode &= ~(uint32_t)S_ISGID;
	di->mode = csv_le32_of(mode);
	if (c.more)
		return csv_xattr_put(txn, ctx, inode, CSV_ACL_ACCESS_NAME, s, len);
	return csv_xattr_drop(txn, ctx, inode, CSV_ACL_ACCESS_NAME);
}

static enum csv_err set_in(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode, enum csv_acl_kind kind,
			   union space *s, size_t len, const struct csv_acl_caller *who)
{
	uint32_t mode = csv_le32_get(csv_inode_of(inode)->mode);
	enum csv_err err;

	if (S_ISLNK(mode))
		return CSV_NOTSUP;
	if (kind == CSV_ACL_DEFAULT && !S_ISDIR(mode))
		return CSV_ACCESS;
	err = csv_txn_dirty(txn, inode);
	if (!err && kind == CSV_ACL_DEFAULT)
		err = csv_xattr_put(txn, ctx, inode, CSV_ACL_DEFAULT_NAME, s, len);
	else if (!err)
		err = set_access(txn, ctx, inode, s, len, who);
	if (!err)
		csv_inode_touch(ctx->fs, inode, CSV_TOUCH_C);
	return err;
}

enum csv_err csv_acl_set(struct csv_ctx *ctx, struct csv_iref ref, const char *name, const void *value, size_t len,
			 struct csv_acl_caller who, uint64_t *tid)
{
	enum csv_acl_kind kind = csv_acl_kind_of(name);
	struct csv_buf *inode;
	struct csv_txn *txn;
	union space s;
	enum csv_err err;

	csv_fs_assert_lock(ctx->fs, csv_res(CSV_RES_INODE, ref.ino), CSV_EX);
	if (len > sizeof(s))
		return CSV_NOSPC;
	memcpy(&s, value, len);
	if (!is_valid(&s.acl, len))
		return CSV_INVAL;
	err = csv_op_begin(ctx, &txn);
	if (err)
		return err;
	err = csv_inode_get(ctx->fs, ref, &inode);
	if (!err) {
		err = set_in(txn, ctx, inode, kind, &s, len, &who);
		csv_buf_put(ctx->fs, inode);
	}
	return csv_op_end(ctx, txn, err, 1, tid);
}

/* ---- following the mode -------------------------------------------------------------- */

enum csv_err csv_acl_chmod(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode)
{
	uint32_t mode = csv_le32_get(csv_inode_of(inode)->mode);
	struct corners c;
	union space s;
	size_t len;
	enum csv_err err = look(ctx->fs, inode, CSV_ACL_ACCESS_NAME, &s, &len);

	if (err || !len)
		return err;
	c = corners_of(&s.acl, len);
	if (mode_of(&c) == (mode & 0777))
		return CSV_OK;
	set_mode(&c, mode);
	return csv_xattr_put(txn, ctx, inode, CSV_ACL_ACCESS_NAME, &s, len); /* in place: it is as long as before */
}

/* What was asked for and what the default ACL allows, both. */
static enum csv_err inherit_access(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *inode, union space *s,
				   size_t len)
{
	struct csv_disk_inode *di = csv_inode_of(inode);
	struct corners c = corners_of(&s->acl, len);
	uint32_t mode = csv_le32_get(di->mode), both = mode & mode_of(&c) & 0777;

	set_mode(&c, both);
	di->mode = csv_le32_of((mode & ~0777u) | both);
	return c.more ? csv_xattr_put(txn, ctx, inode, CSV_ACL_ACCESS_NAME, s, len) : CSV_OK;
}

enum csv_err csv_acl_inherit(struct csv_txn *txn, struct csv_ctx *ctx, struct csv_buf *dir, struct csv_buf *inode)
{
	struct csv_disk_inode *di = csv_inode_of(inode);
	uint32_t mode = csv_le32_get(di->mode);
	union space s;
	size_t len;
	enum csv_err err = look(ctx->fs, dir, CSV_ACL_DEFAULT_NAME, &s, &len);

	if (err)
		return err;
	if (!len) {
		di->mode = csv_le32_of(mode & ~(ctx->umask & 0777));
		return CSV_OK;
	}
	if (S_ISDIR(mode))
		err = csv_xattr_put(txn, ctx, inode, CSV_ACL_DEFAULT_NAME, &s, len);
	return err ? err : inherit_access(txn, ctx, inode, &s, len);
}
