/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/fuse/attr_cache.h"

#include <errno.h>
#include <linux/fuse.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "fs/fuse/ops.h"

/* The negative offset leaves the pages alone.  Waiting for them could deadlock. */
static bool invalidate(void *arg, uint64_t node)
{
	struct csv_mount *m = arg;
	struct {
		struct fuse_out_header head;
		struct fuse_notify_inval_inode_out inode;
	} out = { { .len = sizeof(out), .error = FUSE_NOTIFY_INVAL_INODE }, { .ino = node, .off = -1 } };

	return write(fuse_session_fd(m->se), &out, sizeof(out)) >= 0 || errno != ENOENT;
}

void attr_cache_start(struct csv_mount *m)
{
	csv_attrs_on_invalidate(m->locks, invalidate, m);
}

void attr_cache_stop(struct csv_mount *m)
{
	csv_attrs_on_invalidate(m->locks, NULL, NULL);
}

static bool grant(struct csv_freq *r, enum csv_attrs_request request)
{
	return csv_attrs_grant(r->m->locks, r->attr.ref.ino, freq_node(r->m, r->attr.ref), request, r->pid);
}

/* Images are never cached, because writes and handoffs change their times without the inode's lock in EX. */
enum csv_err attr_cache_get(struct csv_freq *r, struct csv_iref ref, enum csv_attrs_request request)
{
	r->attr_timeout = 0;
	TRY(freq_getattr(r, ref));
	if (r->attr.lease || !grant(r, request))
		return CSV_OK;
	r->attr_timeout = CSV_ATTR_CACHE_MS / 1000.0;
	return freq_getattr(r, ref); /* a change before the grant has invalidated nothing */
}

enum csv_err attr_cache_acl(struct csv_freq *r)
{
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	grant(r, CSV_ATTRS_ACL);
	return CSV_OK;
}
