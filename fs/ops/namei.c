/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names: make, link, remove, rename. */
#include <errno.h>
#include <stdio.h>

#include "fs/image/disk.h"
#include "fs/image/immutable.h"
#include "fs/image/inuse.h"
#include "fs/image/needed.h"
#include "fs/lock/ahead.h"
#include "fs/lock/opendir.h"
#include "fs/ops/ahead.h"
#include "fs/ops/bodies.h"
#include "fs/ops/chains.h"
#include "fs/request/caller.h"
#include "fs/request/once.h"
#include "fs/view/view.h"
#include "lib/base/log.h"
#include "lib/vm/view_name.h"

#define CANDIDATES_MAX 8u /* blocks whose locks a create holds, because one of them may become its inode */
#define CREATE_BLOCKS 4u  /* metadata blocks that are enough for nearly every create */

enum csv_err name_find(struct csv_freq *r, struct csv_iref dir, const char *name, enum csv_mode mode,
		       struct csv_iref *ref)
{
	TRY(freq_missing(r));
	TRY(csv_lookup(&r->ctx, dir, name, ref));
	TRY(freq_hold(r, CSV_RES_INODE, ref->ino, mode));
	return freq_missing(r);
}

/* ---- making ----------------------------------------------------------------------- */

/* Whether csv_create() will make an image; the directory is held. */
static enum csv_err makes_image(struct csv_freq *r, const struct csv_new *what, bool *image)
{
	*image = false;
	if (!S_ISREG(what->mode) || !r->name)
		return CSV_OK;
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	*image = csv_name_is_image(r->name) || (!what->log && r->attr.flags & CSV_INODE_IMAGE_INHERIT);
	return CSV_OK;
}

/*
 * The node that freed the new inode's block may still have its lock. If that node does not answer, the request starts
 * again in another group (FREQ_LATER).
 */
static enum csv_err hold_new_inode(struct csv_freq *r, uint64_t ino)
{
	uint32_t ag = csv_fs_ag_of(&r->m->fs, ino);
	enum csv_err err;

	if (r->groups.last_attempt)
		return freq_hold(r, CSV_RES_INODE, ino, CSV_EX);
	err = csv_hold_impatient(&r->op, csv_res(CSV_RES_INODE, ino));
	if (err != CSV_BUSY)
		return err == CSV_WAIT ? CSV_OK : err;
	csv_groups_avoid(&r->groups, &r->m->fs, ag);
	r->nup = 0;
	freq_again(r);
	return FREQ_LATER;
}

/* These two are only for r->ctx itself, and not for a copy. */
static bool hold_if_named(struct csv_ctx *ctx, uint64_t ino)
{
	return freq_has_needed(csv_list_entry(ctx, struct csv_freq, ctx), ino);
}

static bool hold_if_cached(struct csv_ctx *ctx, uint64_t ino)
{
	return csv_hold_cached(&csv_list_entry(ctx, struct csv_freq, ctx)->op, csv_res(CSV_RES_INODE, ino), CSV_EX);
}

enum csv_err create_hold(struct csv_freq *r, const struct csv_new *what)
{
	bool image;

	/* Other creates have taken the earlier blocks.  That is progress, so it does not count against this one. */
	if (r->nup > CANDIDATES_MAX) {
		r->up[0] = r->up[r->nup - 1];
		r->nup = r->rounds = 1;
	}
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	TRY(makes_image(r, what, &image));
	/* Creates use up the last metadata blocks, so they first make sure that every open file can be deleted. */
	csv_orphan_reserve(&r->ctx, csv_handle_count(r->m->handles));
	if (r->ctx.ags.n)
		csv_spares_grow(&r->m->fs, r->ctx.ags.ag[0], CREATE_BLOCKS);
	/* Images and files without a name need a second lock, which is never cached. */
	r->ctx.hold_new = image || !r->name ? hold_if_named : hold_if_cached;
	r->ctx.new_ino = r->nup ? r->up[r->nup - 1] : 0;
	/* The new inode's own locks, of which csv_create() has told the number. */
	for (unsigned i = 0; i < r->nup; i++) {
		TRY(hold_new_inode(r, r->up[i]));
		if (image)
			TRY(freq_hold(r, CSV_RES_LEASE, r->up[i], CSV_EX));
	}
	return freq_missing(r);
}

enum csv_err create_named(struct csv_freq *r, const struct csv_new *what)
{
	enum csv_err err;

	TRY(create_hold(r, what));
	err = ONCE(r, csv_create(&r->ctx, r->ref, r->name, what, &r->attr, &r->tid));
	if (err == CSV_WAIT && r->ctx.need_ino)
		ahead_spread(r);
	TRY(err);
	csv_inode_created(r->m->locks, r->attr.ref.ino);
	ahead_created(r);
	return CSV_OK;
}

/* The last body of a request that answers with the entry of r->ref. */
static enum csv_err entry_body(struct csv_freq *r)
{
	TRY(freq_hold_inode(r, CSV_PR));
	return freq_getattr(r, r->ref);
}

static enum csv_err make(struct csv_freq *r)
{
	TRY(create_named(r, &r->u.mk.what));
	return S_ISREG(r->attr.mode) && r->attr.lease ? chains_made(r, entry_body) : CSV_OK;
}

static enum csv_err entry_of_receipt(struct csv_freq *r)
{
	r->ref = once_file(r);
	return entry_body(r);
}

void make_start(struct csv_freq *r)
{
	r->body = make;
	r->slow = true;
	once_start(r, entry_of_receipt);
}

static void note_named(struct csv_freq *r, struct csv_iref file, bool image)
{
	if (r->receipt) {
		r->receipt->ino = file.ino;
		r->receipt->gen = file.gen;
		r->receipt->image = image;
	}
}

/* The predecessor may not have come to disk_mark_named().  As there, a failure leaves the mark to a VM's first open. */
static enum csv_err mark_of_receipt(struct csv_freq *r)
{
	r->ref = once_file(r);
	return r->receipt->image && disk_mark(r, false) == CSV_WAIT ? CSV_WAIT : CSV_OK;
}

static enum csv_err link_rest(struct csv_freq *r)
{
	TRY(mark_of_receipt(r));
	return freq_continue(r, entry_of_receipt);
}

static enum csv_err link_body(struct csv_freq *r)
{
	bool unnamed, image;

	if (r->view.node)
		return CSV_PERM;
	TRY(freq_hold(r, CSV_RES_INODE, r->ref2.ino, CSV_EX));
	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	TRY(immutable_check(r, r->ref));
	TRY(tmpfile_hold_unnamed(r, &unnamed));
	TRY(disk_hold_named(r, r->ref, unnamed, &image));
	note_named(r, r->ref, image);
	TRY(ONCE(r, (unnamed ? csv_link_orphan : csv_link)(&r->ctx, r->ref, r->ref2, r->name, &r->attr, &r->tid)));
	if (image)
		disk_mark_named(r, r->ref);
	return chains_linked(r, r->attr.ref, entry_body);
}

void link_start(struct csv_freq *r)
{
	r->body = link_body;
	r->slow = true;
	once_start(r, link_rest);
}

/*
 * After a refusal for a sticky bit: true, once, if the caller is privileged without being root, which FUSE does not
 * tell. The kernel has asked before; only a name that has come to mean another file is refused after that.
 */
static bool may_after_all(struct csv_freq *r, enum csv_err err)
{
	if (err != CSV_PERM || r->ctx.fowner || !csv_caller_is_fowner((pid_t)r->pid))
		return false;
	r->ctx.fowner = true;
	return true;
}

/* ---- removing ---------------------------------------------------------------------- */

/* The argument of the functions that reap_remove_name() calls. */
struct removal {
	struct csv_iref victim;
	const struct csv_rename *mv;
	uint32_t nlink; /* of the victim, afterwards */
};

static enum csv_err do_unlink(struct csv_freq *r, void *arg)
{
	struct removal *rm = arg;

	return ONCE(r, csv_unlink(&r->ctx, r->ref, r->name, rm->victim, &rm->nlink, &r->tid));
}

static enum csv_err do_rmdir(struct csv_freq *r, void *arg)
{
	struct removal *rm = arg;

	return ONCE(r, csv_rmdir(&r->ctx, r->ref, r->name, rm->victim, &r->tid));
}

static enum csv_err do_rename(struct csv_freq *r, void *arg)
{
	struct removal *rm = arg;

	return ONCE(r, csv_rename(&r->ctx, rm->mv, &rm->nlink, &r->tid));
}

static enum csv_err remove_name(struct csv_freq *r, reap_remover remove, struct removal *rm)
{
	enum csv_err err;

	do
		err = reap_remove_name(r, rm->victim, remove, rm);
	while (may_after_all(r, err));
	return err;
}

enum csv_err unlink_body(struct csv_freq *r)
{
	struct removal rm = { .nlink = 1 };
	bool kept;

	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(name_find(r, r->ref, r->name, CSV_EX, &rm.victim));
	TRY(immutable_check(r, rm.victim));
	TRY(inuse_check_name(r, rm.victim));
	TRY(needed_check_name(r, r->ref, r->name, false));
	TRY(chains_check_unlink(r, rm.victim, &kept));
	if (!kept)
		TRY(remove_name(r, do_unlink, &rm));
	if (!rm.nlink)
		ahead_unlinked(r, rm.victim.ino);
	return chains_removed(r, rm.victim, rm.nlink);
}

enum csv_err rmdir_body(struct csv_freq *r)
{
	struct removal rm = { 0 };

	TRY(freq_hold(r, CSV_RES_INODE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(name_find(r, r->ref, r->name, CSV_EX, &rm.victim));
	TRY(remove_name(r, do_rmdir, &rm));
	if (csv_dir_keep(r->m->locks, rm.victim.ino))
		return CSV_OK;
	return reap_then_reply(r, rm.victim);
}

/* The kernel has just found the name.  If the directory lacks it, it is a view, which goes only with its container. */
static int errno_if_missing(const char *name)
{
	return csv_view_stem(name) ? EPERM : 0;
}

void remove_start(struct csv_freq *r, bool directory)
{
	r->body = directory ? rmdir_body : unlink_body;
	r->noent = errno_if_missing(r->name);
	r->slow = true;
	once_start(r, NULL); /* a successor frees all orphans */
}

/* ---- rename -------------------------------------------------------------------------- */

/* Looks both names up and takes what they mean; the directories are held. */
static enum csv_err rename_find(struct csv_freq *r, struct csv_rename *mv)
{
	enum csv_err err;

	TRY(freq_missing(r));
	TRY(csv_lookup(&r->ctx, mv->from_dir, mv->from, &mv->moved));
	TRY(freq_hold(r, CSV_RES_INODE, mv->moved.ino, CSV_EX));
	err = csv_lookup(&r->ctx, mv->to_dir, mv->to, &mv->replaced);
	if (err == CSV_NOENT)
		mv->replaced = (struct csv_iref){ 0 };
	else if (err != CSV_OK)
		return err;
	else
		TRY(freq_hold(r, CSV_RES_INODE, mv->replaced.ino, CSV_EX));
	return freq_missing(r);
}

/* QEMU opens its files again by name, so a disk that is renamed is as lost to it as one that is replaced. */
static enum csv_err rename_check_use(struct csv_freq *r, const struct csv_rename *mv)
{
	bool moved_first = mv->moved.ino < mv->replaced.ino; /* lock order */

	if (mv->replaced.ino == mv->moved.ino || (mv->replaced.ino && mv->flags & RENAME_NOREPLACE))
		return CSV_OK; /* nothing will change */
	if (!mv->replaced.ino)
		return inuse_check_name(r, mv->moved);
	TRY(inuse_check_name(r, moved_first ? mv->moved : mv->replaced));
	return inuse_check_name(r, moved_first ? mv->replaced : mv->moved);
}

/* A file there would hide the view, and a VM's next start would leave its disk unnoticed. */
static enum csv_err check_not_a_view(struct csv_freq *r, const struct csv_rename *mv)
{
	struct csv_iref container;
	enum csv_err err = mv->replaced.ino ? CSV_NOENT : view_lookup(r, mv->to_dir, mv->to, &container);

	if (err != CSV_OK)
		return err == CSV_NOENT ? CSV_OK : err;
	csv_warn("inode %llu: process %u may not rename a file onto its raw view; write into the view instead",
		 (unsigned long long)container.ino, r->pid);
	return CSV_PERM;
}

static enum csv_err rename_body(struct csv_freq *r)
{
	struct csv_rename mv = {
		.from_dir = r->ref, .to_dir = r->ref2, .from = r->name, .to = r->name2, .flags = r->u.rename.flags
	};
	struct removal rm = { .mv = &mv, .nlink = 1 };
	bool image;

	/*
	 * Two directories: it might be one that moves, which is known only once they are held, and then rename would
	 * come too late in lock order.  So always, they are rare.
	 */
	if (mv.from_dir.ino != mv.to_dir.ino)
		TRY(freq_hold(r, CSV_RES_RENAME, 0, CSV_EX));
	TRY(freq_hold(r, CSV_RES_INODE, mv.from_dir.ino, CSV_EX));
	TRY(freq_hold(r, CSV_RES_INODE, mv.to_dir.ino, CSV_EX));
	for (unsigned i = 0; i < r->nup; i++)
		TRY(freq_hold(r, CSV_RES_INODE, r->up[i], CSV_PR));
	TRY(freq_hold_ags(r));
	TRY(rename_find(r, &mv));
	TRY(immutable_check(r, mv.moved));
	if (mv.replaced.ino)
		TRY(immutable_check(r, mv.replaced));
	TRY(check_not_a_view(r, &mv));
	TRY(rename_check_use(r, &mv));
	TRY(needed_check_name(r, mv.from_dir, mv.from, mv.flags & RENAME_EXCHANGE));
	if (mv.replaced.ino)
		TRY(needed_check_name(r, mv.to_dir, mv.to, true));
	TRY(needed_check_folder(r, mv.moved));
	TRY(chains_check_rename(r, &mv));
	TRY(disk_hold_named(r, mv.moved, r->ref.ino != r->ref2.ino, &image));
	note_named(r, mv.moved, image);
	rm.victim = mv.replaced;
	TRY(remove_name(r, do_rename, &rm));
	if (image)
		disk_mark_named(r, mv.moved);
	/* The kernel may hold a replaced directory, which must be noted before its lock can go. */
	if (mv.replaced.ino && !rm.nlink && csv_getattr(&r->ctx, mv.replaced, &r->attr) == CSV_OK &&
	    S_ISDIR(r->attr.mode) && csv_dir_keep(r->m->locks, mv.replaced.ino))
		rm.nlink = 1;
	return chains_renamed(r, &mv, mv.replaced.ino && !rm.nlink);
}

void rename_start(struct csv_freq *r)
{
	r->body = rename_body;
	r->noent = errno_if_missing(r->name);
	r->slow = true;
	once_start(r, mark_of_receipt);
}
