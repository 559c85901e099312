/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Inodes as the kernel sees them: node ids, attributes and entries. */
#include <sys/sysmacros.h>

#include "fs/fuse/front.h"
#include "fs/view/view.h"

#define IMAGE_IO_SIZE                                                                                                  \
	(1 << 20) /* Without a page cache, each piece that a program writes goes to the LUN by itself.                 \
		   */

struct csv_iref freq_ref(struct csv_mount *m, fuse_ino_t node)
{
	if (node == FUSE_ROOT_ID)
		return (struct csv_iref){ m->fs.sb.root_inode, 0 };
	if (view_is_node(node))
		return view_node_ref(m, node);
	return (struct csv_iref){ node & ((1ull << FREQ_NODE_BITS) - 1), (uint32_t)(node >> FREQ_NODE_BITS) };
}

void freq_set_node(struct csv_freq *r, fuse_ino_t node)
{
	r->ref = freq_ref(r->m, node);
	r->view.node = view_is_node(node) ? node : 0;
}

fuse_ino_t freq_node(const struct csv_mount *m, struct csv_iref ref)
{
	if (ref.ino == m->fs.sb.root_inode)
		return FUSE_ROOT_ID;
	return ref.ino | (fuse_ino_t)ref.gen << FREQ_NODE_BITS;
}

static void freq_stat(const struct csv_mount *m, const struct csv_attr *attr, struct stat *st)
{
	*st = (struct stat){
		.st_ino = attr->ref.ino,
		.st_mode = attr->mode,
		.st_nlink = attr->nlink,
		.st_uid = attr->uid,
		.st_gid = attr->gid,
		.st_rdev = makedev(attr->rdev_major, attr->rdev_minor),
		.st_size = S_ISDIR(attr->mode) ? CSV_BLOCK_SIZE : (off_t)attr->size,
		.st_blksize = attr->lease ? IMAGE_IO_SIZE : CSV_BLOCK_SIZE,
		.st_blocks = (blkcnt_t)(attr->blocks * (CSV_BLOCK_SIZE / 512)),
		.st_atim = attr->atime,
		.st_mtim = attr->mtime,
		.st_ctim = attr->ctime,
	};
}

void freq_entry(const struct csv_mount *m, const struct csv_attr *attr, struct fuse_entry_param *e)
{
	/* Time-outs 0: other nodes change things (U1). */
	*e = (struct fuse_entry_param){ .ino = freq_node(m, attr->ref) };
	/* The kernel's root has generation 0, and a lookup of ".." must not contradict that. */
	e->generation = e->ino == FUSE_ROOT_ID ? 0 : attr->ref.gen;
	freq_stat(m, attr, &e->attr);
}

void freq_reply_entry(struct csv_freq *r)
{
	struct fuse_entry_param e;

	freq_entry(r->m, &r->attr, &e);
	e.attr_timeout = r->attr_timeout;
	fuse_reply_entry(freq_req(r), &e);
}

void freq_reply_attr(struct csv_freq *r)
{
	struct stat st;

	freq_stat(r->m, &r->attr, &st);
	fuse_reply_attr(freq_req(r), &st, r->attr_timeout);
}

void freq_reply_view(struct csv_freq *r)
{
	struct fuse_entry_param e;
	uint32_t generation = 0;

	freq_entry(r->m, &r->attr, &e);
	e.ino = view_node_get(r->m, r->attr.ref, r->ref, r->name, &generation);
	e.generation = generation;
	if (!e.ino)
		fuse_reply_err(freq_req(r), csv_err_errno(CSV_NOMEM));
	else if (fuse_reply_entry(freq_req(r), &e) < 0)
		view_forget(r->m, e.ino, 1);
}
