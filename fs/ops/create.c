/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Making a file and opening it in one request, with a name or without (O_TMPFILE). */
#include <fcntl.h>

#include "fs/image/disk.h"
#include "fs/image/steps.h"
#include "fs/ops/bodies.h"
#include "fs/ops/chains.h"
#include "fs/request/once.h"
#include "lib/base/bug.h"

/* Whether the caller's open of this file takes no look of the kernel: a plain file, his own, whose mode lets him. */
static bool opens_at_once(const struct csv_freq *r)
{
	int acc = r->u.open.flags & O_ACCMODE;
	uint32_t want = acc == O_RDONLY ? S_IRUSR : acc == O_WRONLY ? S_IWUSR : S_IRUSR | S_IWUSR;

	return S_ISREG(r->attr.mode) && r->attr.uid == r->ctx.uid && (r->attr.mode & want) == want &&
	       !(r->u.open.flags & O_TRUNC);
}

/*
 * The kernel has found no such name, and another node has made it since.  To answer with what is there would pass it
 * for a file of our caller's making: open for him whatever its mode, not truncated, and a symlink not followed.  ESTALE
 * has the kernel walk the path once more, which finds the name and treats it as any other (do_filp_open, LOOKUP_REVAL).
 * But only once: nodes that make and remove a name all the time would meet ESTALE, so where nothing is left to ask or
 * to do the file is opened.
 */
static enum csv_err came_between(struct csv_freq *r)
{
	struct csv_iref ref;

	if (r->u.open.flags & O_EXCL)
		return CSV_EXIST;
	TRY(csv_lookup(&r->ctx, r->ref, r->name, &ref));
	TRY(freq_hold(r, CSV_RES_INODE, ref.ino, CSV_PR));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, ref, &r->attr));
	if (!opens_at_once(r))
		return CSV_STALE;
	r->ref = ref;
	freq_next(r, open_body);
	return FREQ_LATER;
}

static enum csv_err create_body(struct csv_freq *r)
{
	enum csv_err err;

	TRY(freq_hold_attr(r, CSV_EX));
	/* The answer takes a read of procfs, and matters only in a marked directory. */
	r->u.open.what.log = r->attr.flags & CSV_INODE_IMAGE_INHERIT && disk_creates_log(r);
	err = create_named(r, &r->u.open.what);
	if (err == CSV_EXIST)
		return came_between(r);
	if (err != CSV_OK)
		return err;
	CSV_STOP("CREATE", "made");
	/* From here on it is an open like any other; it must not be made twice. */
	return chains_made(r, open_body);
}

static enum csv_err create_rest(struct csv_freq *r)
{
	r->ref = once_file(r);
	return freq_continue(r, open_body);
}

/* The file is an orphan from the start. open.I is held before it exists, or a scan of the orphans could free it. */
static enum csv_err tmpfile_body(struct csv_freq *r)
{
	TRY(create_hold(r, &r->u.open.what));
	for (unsigned i = 0; i < r->nup; i++)
		TRY(freq_hold(r, CSV_RES_OPEN, r->up[i], CSV_PR));
	TRY(freq_missing(r));
	TRY(csv_create_orphan(&r->ctx, r->ref, &r->u.open.what, &r->attr, &r->tid));
	return handle_make(r, r->attr.ref, false);
}

/*
 * The kernel's link count can be out of date, so it may also ask to link a file that was removed, and perhaps half
 * freed.  Only a handle from O_TMPFILE shows that the file is whole, and open.I keeps it so.
 */
enum csv_err tmpfile_hold_unnamed(struct csv_freq *r, bool *unnamed)
{
	*unnamed = false;
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	if (r->attr.nlink)
		return CSV_OK;
	TRY(freq_hold(r, CSV_RES_OPEN, r->ref.ino, CSV_PR));
	TRY(freq_missing(r));
	csv_handle_each_of_inode(h, r->m->handles, r->ref.ino)
		*unnamed |= h->ref.gen == r->ref.gen && (h->flags & O_TMPFILE) == O_TMPFILE;
	return CSV_OK;
}

void create_start(struct csv_freq *r)
{
	r->body = r->name ? create_body : tmpfile_body;
	r->slow = true;
	once_start(r, create_rest);
}
