/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Open directories: reading keeps no state between calls, the cookie says where to go on. */
#include <stdlib.h>
#include <string.h>

#include "fs/fuse/ops.h"
#include "fs/lock/opendir.h"
#include "fs/ops/readahead.h"

/* ---- open and close ---------------------------------------------------------------- */

static enum csv_err opendir_body(struct csv_freq *r)
{
	enum csv_err err;

	TRY(freq_hold_inode(r, CSV_PR));
	TRY(csv_dir_open(&r->op, r->ref.ino));
	err = csv_getattr(&r->ctx, r->ref, &r->attr);
	if (err != CSV_OK)
		csv_dir_close(r->m->locks, r->ref.ino); /* it was freed before we came */
	return err;
}

/* r: frees it if it was removed; NULL: no memory for that, the next mount of the slot will do it. */
static void after_close(struct csv_freq *r, struct csv_iref ref)
{
	if (!r)
		return;
	r->ref = ref;
	r->succeeded = true;
	freq_start(r);
}

static void dir_close(struct csv_mount *m, struct csv_iref ref, struct csv_freq *r)
{
	csv_dir_close(m->locks, ref.ino);
	after_close(r, ref);
}

/* If the kernel does not take the answer (the caller was interrupted), nobody will close it. */
static void reply_opendir(struct csv_freq *r)
{
	struct fuse_file_info fi = { 0 };

	if (fuse_reply_open(freq_req(r), &fi) != 0)
		dir_close(r->m, r->ref, freq_new_own(r->m, closed_body));
}

void op_opendir(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi)
{
	struct csv_freq *r = freq_new(req, opendir_body);

	if (!r)
		return;
	r->ref = freq_ref(r->m, node);
	r->reply = reply_opendir;
	freq_start(r);
}

void op_releasedir(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi)
{
	struct csv_mount *m = freq_mount(req);
	struct csv_freq *r = freq_new(req, closed_body);

	/* It may have been counted already.  A count that is too high only delays freeing the directory. */
	if (r && r->repeated)
		after_close(r, freq_ref(m, node));
	else
		dir_close(m, freq_ref(m, node), r);
}

void dir_forgotten(struct csv_mount *m, fuse_ino_t node)
{
	struct csv_iref ref = freq_ref(m, node);

	if (csv_dir_forget(m->locks, ref.ino))
		after_close(freq_new_own(m, closed_body), ref);
}

/* ---- read ---------------------------------------------------------------------------- */

static bool add(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	struct csv_freq *r = arg;
	struct stat st = { .st_ino = ref.ino, .st_mode = DTTOIF(type) };
	size_t room = r->u.dir.size - r->mem_len;
	size_t need = fuse_add_direntry(freq_req(r), (char *)r->mem + r->mem_len, room, name, &st, (off_t)cookie);

	if (need > room)
		return false;
	r->mem_len += need;
	return true;
}

static enum csv_err readdir_body(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_PR));
	r->mem_len = 0;
	return csv_readdir(&r->ctx, r->ref, r->u.dir.cookie, add, r);
}

static void reply_buf(struct csv_freq *r)
{
	fuse_reply_buf(freq_req(r), r->mem, r->mem_len);
}

void op_readdir(fuse_req_t req, fuse_ino_t node, size_t size, off_t off, struct fuse_file_info *fi)
{
	struct csv_freq *r = freq_new(req, readdir_body);

	if (!r)
		return;
	r->ref = freq_ref(r->m, node);
	r->reply = reply_buf;
	r->u.dir.size = size;
	r->u.dir.cookie = (uint64_t)off;
	if (off == 0)
		readahead_listing(r);
	r->mem = malloc(size);
	if (!r->mem)
		freq_end(r, CSV_NOMEM);
	else
		freq_start(r);
}

/*
 * Which transactions touched a directory is not kept, so its fsync covers the whole volume.  That of the root also
 * covers the times of open files: `csvadm volume sync` and syncfs(2) come this way.
 */
void op_fsyncdir(fuse_req_t req, fuse_ino_t node, int datasync, struct fuse_file_info *fi)
{
	struct csv_freq *r = freq_new(req, node == FUSE_ROOT_ID ? sync_volume_body : sync_commit_body);

	if (r)
		freq_start(r);
}
