/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Open, create, flush, release. */
#include <fcntl.h>

#include "fs/fuse/ops.h"
#include "fs/fuse/wire.h"
#include "fs/view/view.h"

void op_open(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi)
{
	struct csv_freq *r = freq_new(req, NULL);

	if (!r)
		return;
	r->reply = freq_reply_open;
	image_open(r, freq_ref(r->m, node), view_is_node(node) ? node : 0, fi->flags);
}

void op_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, struct fuse_file_info *fi)
{
	bool unnamed = wire_is_tmpfile();
	struct csv_freq *r = freq_new(req, NULL);

	if (!r || (!unnamed && !freq_names(r, name, NULL)))
		return;
	r->ref = freq_ref(r->m, parent);
	r->ctx.umask = fuse_req_ctx(req)->umask;
	r->u.open.flags = fi->flags | (unnamed ? O_TMPFILE : 0);
	r->u.open.what.mode = (mode & ~(mode_t)S_IFMT) | S_IFREG;
	r->reply = freq_reply_create;
	create_start(r);
}

/*
 * Durability is fsync's.  But whoever reads a container after close(2) must find what was written to its view,
 * and whoever removes a file must find the children that have just been copied.
 */
void op_flush(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi)
{
	struct csv_handle *h = csv_handle_find(freq_mount(req)->handles, fi->fh);
	struct csv_freq *r;

	locks_drop_owner(freq_mount(req), fi->fh, fi->lock_owner);
	if (!h || !(image_needs_settling(h) || chains_wants_flush(h))) {
		fuse_reply_err(req, 0);
		return;
	}
	r = freq_new(req, NULL);
	if (r && h->view)
		image_settle(r, h);
	else if (r)
		chains_flush_start(r, h);
}

void op_release(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi)
{
	struct csv_handle *h = csv_handle_find(freq_mount(req)->handles, fi->fh);
	struct csv_freq *r = freq_new(req, closed_body);

	if (!r)
		return;
	if (h) {
		image_close(r, h);
		return;
	}
	/* A crash has taken the handle, perhaps just before its file was freed. */
	freq_set_node(r, node);
	r->succeeded = true;
	freq_start(r);
}
