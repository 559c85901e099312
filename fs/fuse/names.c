/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names: lookup, forget, make, link, remove, rename. */
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>

#include "fs/fuse/attr_cache.h"
#include "fs/fuse/ops.h"
#include "fs/ops/readahead.h"
#include "fs/view/view.h"
#include "lib/base/bug.h"

static enum csv_err lookup(struct csv_freq *r)
{
	struct csv_iref ref;
	enum csv_err err;

	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_PR));
	err = name_find(r, r->ref, r->name, CSV_PR, &ref);
	if (err == CSV_NOENT) {
		TRY(view_lookup(r, r->ref, r->name, &ref));
		r->reply = freq_reply_view;
		return view_stat(r);
	}
	TRY(err);
	if (CSV_LIE("LOOKUP", r->name))
		return CSV_NOENT;
	readahead_lookup(r, ref.ino);
	return attr_cache_get(r, ref, CSV_ATTRS_LOOKUP);
}

/* The kernel looks up "." to open a file handle whose inode it no longer caches. The inode may be of any type. */
static enum csv_err lookup_self(struct csv_freq *r)
{
	if (r->view.node)
		return CSV_STALE;
	TRY(freq_hold_inode(r, CSV_PR));
	TRY(freq_getattr(r, r->ref));
	return r->attr.nlink ? CSV_OK : CSV_STALE;
}

void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	struct csv_freq *r = freq_new(req, strcmp(name, ".") ? lookup : lookup_self);

	if (!r || !freq_names(r, name, NULL))
		return;
	freq_set_node(r, parent);
	r->reply = freq_reply_entry;
	freq_start(r);
}

/* Node ids are inode numbers, so there is no table of them, except for views. */
static void forget(struct csv_mount *m, fuse_ino_t node, uint64_t nlookup)
{
	if (view_is_node(node)) {
		view_forget(m, node, nlookup);
		return;
	}
	csv_attrs_evicted(m->locks, freq_ref(m, node).ino);
	dir_forgotten(m, node);
}

void op_forget(fuse_req_t req, fuse_ino_t node, uint64_t nlookup)
{
	forget(freq_mount(req), node, nlookup);
	fuse_reply_none(req);
}

void op_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets)
{
	for (size_t i = 0; i < count; i++)
		forget(freq_mount(req), forgets[i].ino, forgets[i].nlookup);
	fuse_reply_none(req);
}

static void start_make(struct csv_freq *r, fuse_ino_t parent, mode_t mode)
{
	r->ref = freq_ref(r->m, parent);
	r->ctx.umask = fuse_req_ctx(freq_req(r))->umask;
	r->u.mk.what.mode = mode;
	r->reply = freq_reply_entry;
	make_start(r);
}

void op_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t rdev)
{
	struct csv_freq *r = freq_new(req, NULL);

	if (!r || !freq_names(r, name, NULL))
		return;
	r->u.mk.what.rdev_major = major(rdev);
	r->u.mk.what.rdev_minor = minor(rdev);
	start_make(r, parent, mode & S_IFMT ? mode : mode | S_IFREG);
}

void op_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
	struct csv_freq *r = freq_new(req, NULL);

	if (!r || !freq_names(r, name, NULL))
		return;
	start_make(r, parent, (mode & ~(mode_t)S_IFMT) | S_IFDIR);
}

void op_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name)
{
	struct csv_freq *r = freq_new(req, NULL);

	if (!r || !freq_names(r, name, NULL))
		return;
	r->mem = strdup(target);
	if (!r->mem) {
		freq_end(r, CSV_NOMEM);
		return;
	}
	r->u.mk.what.target = r->mem;
	start_make(r, parent, S_IFLNK | 0777);
}

static enum csv_err readlink_body(struct csv_freq *r)
{
	char *target;

	TRY(freq_hold_inode(r, CSV_PR));
	TRY(csv_readlink(&r->ctx, r->ref, &target));
	r->mem = target;
	return CSV_OK;
}

static void reply_readlink(struct csv_freq *r)
{
	fuse_reply_readlink(freq_req(r), r->mem);
}

void op_readlink(fuse_req_t req, fuse_ino_t node)
{
	struct csv_freq *r = freq_new(req, readlink_body);

	if (!r)
		return;
	r->ref = freq_ref(r->m, node);
	r->reply = reply_readlink;
	freq_start(r);
}

void op_link(fuse_req_t req, fuse_ino_t node, fuse_ino_t parent, const char *name)
{
	struct csv_freq *r = freq_new(req, NULL);

	if (!r || !freq_names(r, name, NULL))
		return;
	freq_set_node(r, node);
	r->ref2 = freq_ref(r->m, parent);
	r->reply = freq_reply_entry;
	link_start(r);
}

static void start_remove(fuse_req_t req, fuse_ino_t parent, const char *name, bool directory)
{
	struct csv_freq *r = freq_new(req, NULL);

	if (!r || !freq_names(r, name, NULL))
		return;
	r->ref = freq_ref(r->m, parent);
	remove_start(r, directory);
}

void op_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	start_remove(req, parent, name, false);
}

void op_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	start_remove(req, parent, name, true);
}

void op_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t newparent, const char *newname,
	       unsigned flags)
{
	struct csv_freq *r = freq_new(req, NULL);

	if (!r || !freq_names(r, name, newname))
		return;
	r->ref = freq_ref(r->m, parent);
	r->ref2 = freq_ref(r->m, newparent);
	r->u.rename.flags = flags;
	rename_start(r);
}
