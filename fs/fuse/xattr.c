/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Extended attributes.  Who may read or write which the kernel has checked, by the namespace (xattr(7)); ACLs go
 * another way in the core, for they change the mode (fs/meta/acl.h).
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#include "csv/merged.h"
#include "fs/fuse/attr_cache.h"
#include "fs/fuse/ops.h"
#include "fs/image/immutable.h"
#include "fs/lease/lun.h"
#include "fs/meta/acl.h"
#include "fs/meta/xattr.h"
#include "fs/relation/relation.h"
#include "fs/request/once.h"

static bool starts(const char *name, const char *prefix)
{
	return !strncmp(name, prefix, strlen(prefix)) && name[strlen(prefix)];
}

/* Namespaces that are kept; of "system." the ACLs alone. */
static enum csv_err check_namespace(const char *name)
{
	if (starts(name, "user.") || starts(name, "trusted.") || starts(name, "security.") ||
	    csv_acl_kind_of(name) != CSV_ACL_NONE)
		return CSV_OK;
	return CSV_NOTSUP;
}

/* These belong to csvfs, and must not reach a copy of the file. */
static bool is_hidden(const char *name)
{
	return starts(name, CSV_XATTR_CHAIN) || !strcmp(name, CSV_XATTR_IMMUTABLE);
}

static bool is_computed(const char *name)
{
	return !strcmp(name, CSV_XATTR_DEVICE) || !strcmp(name, CSV_XATTR_PARENT) ||
	       !strcmp(name, CSV_XATTR_CHILDREN) || !strcmp(name, CSV_XATTR_OVERLAYS);
}

/* NULL: answered. */
static struct csv_freq *new_request(fuse_req_t req, fuse_ino_t node, const char *name, freq_body body)
{
	struct csv_freq *r = freq_new(req, body);
	enum csv_err err;

	if (!r)
		return NULL;
	freq_set_node(r, node);
	if (!name)
		return r;
	if (!freq_names(r, name, NULL))
		return NULL;
	err = check_namespace(name);
	if (err == CSV_OK)
		return r;
	freq_end(r, err);
	return NULL;
}

/* ---- get and list ------------------------------------------------------------------ */

static void reply_bytes(struct csv_freq *r)
{
	if (r->u.xattr.size == 0)
		fuse_reply_xattr(freq_req(r), r->mem_len);
	else
		fuse_reply_buf(freq_req(r), r->mem, r->mem_len);
}

static enum csv_err get_body(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_PR));
	if (!r->view.node && csv_acl_kind_of(r->name) != CSV_ACL_NONE)
		TRY(attr_cache_acl(r));
	return csv_xattr_get(&r->ctx, r->ref, r->name, r->mem, r->u.xattr.size, &r->mem_len);
}

/*
 * Of a claim: this node's device for its LUN, the one on which the right to write is taken, so that whoever starts the
 * VM uses no other.  NODATA: no claim, or there is no such device; the log tells why.
 */
static enum csv_err device_body(struct csv_freq *r)
{
	char path[PATH_MAX];
	struct csv_claim claim;
	struct csv_why why;

	TRY(freq_hold_inode(r, CSV_PR));
	TRY(csv_claim_read(&r->m->fs, r->ref, &claim));
	csv_why_init(&why);
	if (csv_lun_find("/sys", claim.lun, path, &why) != CSV_OK) {
		csv_info("inode %llu: %s; %s", (unsigned long long)r->ref.ino, why.text, why.hint);
		return CSV_NODATA;
	}
	r->mem_len = strlen(path);
	if (r->u.xattr.size && r->u.xattr.size < r->mem_len)
		return CSV_RANGE;
	if (r->u.xattr.size)
		memcpy(r->mem, path, r->mem_len);
	return CSV_OK;
}

/* Room for an answer of `size` bytes; 0: only its length is asked for. */
static void start_reading(struct csv_freq *r, size_t size)
{
	size_t most = CSV_XATTR_VALUE_MAX;

	r->u.xattr.size = size < most ? size : most;
	r->reply = reply_bytes;
	if (size && !(r->mem = malloc(r->u.xattr.size)))
		freq_end(r, CSV_NOMEM);
	else
		freq_start(r);
}

void op_getxattr(fuse_req_t req, fuse_ino_t node, const char *name, size_t size)
{
	bool device = !strcmp(name, CSV_XATTR_DEVICE);
	freq_body body = device				     ? device_body
			 : !strcmp(name, CSV_XATTR_PARENT)   ? relation_parent_body
			 : !strcmp(name, CSV_XATTR_CHILDREN) ? relation_children_body
			 : !strcmp(name, CSV_XATTR_OVERLAYS) ? relation_children_body
							     : get_body;
	struct csv_freq *r = new_request(req, node, name, body);

	if (!r)
		return;
	r->slow = device;
	start_reading(r, size);
}

/* Counts the bytes, and copies them as long as there is room. */
static bool list_name(void *arg, const char *name, size_t len)
{
	struct csv_freq *r = arg;

	/* The last two must not reach a copy of the file. */
	if ((starts(name, "trusted.") && r->ctx.uid != 0) || is_hidden(name) || !strcmp(name, CSV_XATTR_MERGED))
		return true;
	if (r->mem_len + len + 1 <= r->u.xattr.size)
		memcpy((char *)r->mem + r->mem_len, name, len + 1);
	r->mem_len += len + 1;
	return true;
}

static enum csv_err list_body(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_PR));
	r->mem_len = 0;
	TRY(csv_xattr_list(&r->ctx, r->ref, list_name, r));
	if (r->u.xattr.size == 0)
		return CSV_OK;
	if (r->mem_len > CSV_XATTR_VALUE_MAX)
		return CSV_TOOBIG; /* XATTR_LIST_MAX: no caller can ask for more */
	return r->mem_len > r->u.xattr.size ? CSV_RANGE : CSV_OK;
}

void op_listxattr(fuse_req_t req, fuse_ino_t node, size_t size)
{
	struct csv_freq *r = new_request(req, node, NULL, list_body);

	if (r)
		start_reading(r, size);
}

/* ---- set and remove ------------------------------------------------------------------ */

static enum csv_err hold_to_change(struct csv_freq *r)
{
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	/* vm-launch marks a template that a VM has left, as it does any other disk. */
	return starts(r->name, "trusted.csvfs.") ? CSV_OK : immutable_check(r, r->ref);
}

static enum csv_err set_body(struct csv_freq *r)
{
	if (is_computed(r->name))
		return CSV_PERM;
	/* A backup that an older release has made has these, and they mean nothing on a copy. */
	if (is_hidden(r->name))
		return CSV_OK;
	TRY(hold_to_change(r));
	if (csv_acl_kind_of(r->name) != CSV_ACL_NONE)
		return ONCE(r,
			    csv_acl_set(&r->ctx, r->ref, r->name, r->mem, r->mem_len, r->u.xattr.keep_sgid, &r->tid));
	return ONCE(r, csv_xattr_set(&r->ctx, r->ref, r->name, r->mem, r->mem_len, r->u.xattr.flags, &r->tid));
}

static enum csv_err remove_body(struct csv_freq *r)
{
	enum csv_err err;

	if (is_hidden(r->name))
		return CSV_PERM;
	TRY(hold_to_change(r));
	err = ONCE(r, csv_xattr_remove(&r->ctx, r->ref, r->name, &r->tid));
	/* As other filesystems have it: no ACL is what was wanted. */
	return err == CSV_NODATA && csv_acl_kind_of(r->name) != CSV_ACL_NONE ? CSV_OK : err;
}

/* The group of the file is known only in the body: the caller's groups are asked for here, while he waits. */
static enum csv_err note_groups(struct csv_freq *r)
{
	r->u.xattr.keep_sgid = (struct csv_acl_caller){ .any = r->ctx.uid == 0, .gid = r->ctx.gid };
	return csv_acl_kind_of(r->name) == CSV_ACL_ACCESS ? freq_caller(r, &r->u.xattr.keep_sgid) : CSV_OK;
}

void op_setxattr(fuse_req_t req, fuse_ino_t node, const char *name, const char *value, size_t size, int flags)
{
	struct csv_freq *r = new_request(req, node, name, set_body);
	enum csv_err err;

	if (!r)
		return;
	r->slow = true;
	r->u.xattr.flags = flags;
	r->mem_len = size;
	r->mem = malloc(size + 1);
	if (r->mem)
		memcpy(r->mem, value, size);
	err = r->mem ? note_groups(r) : CSV_NOMEM;
	if (err == CSV_OK)
		once_start(r, NULL);
	else
		freq_end(r, err);
}

void op_removexattr(fuse_req_t req, fuse_ino_t node, const char *name)
{
	struct csv_freq *r = new_request(req, node, name, remove_body);

	if (!r)
		return;
	r->slow = true;
	once_start(r, NULL);
}
