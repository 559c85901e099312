/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Keeps the records of parents and children true while programs write, rename and remove files (V9).
 *
 * A parent that is removed is kept in another folder until its last child has gone.  That lets rm -r work in any order.
 * A parent is not replaced, because a restore could then leave its children with either file.
 *
 * The records are updated before the caller gets its answer.  If that fails, the call has still succeeded, and the next
 * scan repairs them.
 */
#include "fs/ops/chains.h"

#include <stdio.h>
#include <stdlib.h>

#include "csv/ioctl.h"
#include "fs/handoff/handles.h"
#include "fs/lease/vm.h"
#include "fs/meta/xattr.h"
#include "fs/ops/bodies.h"
#include "fs/request/once.h"
#include "fs/request/steps.h"
#include "lib/base/log.h"
#include "lib/host/program.h"

static void report(struct csv_iref file, enum csv_err err)
{
	if (err != CSV_OK && err != CSV_NOENT && err != CSV_STALE && err != CSV_WITHDRAWN && err != CSV_FENCED)
		csv_warn("inode %llu: cannot update the records of its parent and children: %s",
			 (unsigned long long)file.ino, csv_err_text(err));
}

/* The request has made its change.  It runs `job`, which ends with go_on(). */
static enum csv_err after_change(struct csv_freq *r, freq_body job, freq_body next)
{
	r->relation.next = next;
	return job_offload(r, job) == FREQ_LATER ? FREQ_LATER : freq_continue(r, next);
}

static enum csv_err go_on(struct csv_freq *r, freq_body next)
{
	freq_next(r, next);
	return FREQ_LATER;
}

static enum csv_err done_body(struct csv_freq *r)
{
	return CSV_OK;
}

/* A program may still be writing the file, and its close must then read the headers again. */
static void examine(struct csv_mount *m, struct csv_iref file, struct csv_iref folder, const char *name,
		    enum relation_mode mode)
{
	if (relation_is_child_name(name)) {
		report(file, relation_name(m, file, folder, name));
		csv_handle_each_of_inode(h, m->handles, file.ino)
			h->unplaced = false;
	}
	report(file, relation_update(m, file, mode));
	report(file, relation_offer_name(m, name));
}

/* ---- new files ---- */

static enum csv_err offer_job(struct csv_freq *r)
{
	report(r->ref, relation_offer_name(r->m, r->name));
	return go_on(r, r->relation.next);
}

/* QEMU's programs open a new image several times, and would be refused once it is a backing file. */
static enum csv_err offer_body(struct csv_freq *r)
{
	return freq_role(r) & CSV_PROGRAMS_OF_VM ? freq_continue(r, r->relation.next)
						 : after_change(r, offer_job, r->relation.next);
}

static enum csv_err place_body(struct csv_freq *r)
{
	enum csv_err err;

	TRY(freq_hold_ags(r));
	TRY(freq_hold_inode(r, CSV_EX));
	err = relation_put_place(r, r->ref, r->ref2, r->name);
	if (err == CSV_WAIT || (err == CSV_NOSPC && r->ctx.need.n && !r->groups.last_attempt))
		return err;
	report(r->ref, err);
	return freq_continue(r, offer_body);
}

enum csv_err chains_made(struct csv_freq *r, freq_body next)
{
	r->ref2 = r->ref;
	r->ref = r->attr.ref;
	r->relation.next = next;
	if (!S_ISREG(r->attr.mode) || !csv_name_is_image(r->name))
		return freq_continue(r, next);
	return freq_continue(r, relation_is_child_name(r->name) ? place_body : offer_body);
}

static enum csv_err linked_job(struct csv_freq *r)
{
	examine(r->m, r->relation.file, r->ref2, r->name, RELATION_ARRIVED);
	return go_on(r, r->relation.next);
}

enum csv_err chains_linked(struct csv_freq *r, struct csv_iref file, freq_body next)
{
	r->relation.file = file;
	return csv_name_is_image(r->name) && S_ISREG(r->attr.mode) ? after_change(r, linked_job, next) : next(r);
}

static enum csv_err flushed_job(struct csv_freq *r)
{
	static const enum relation_mode modes[] = { [CSV_WRITER_MAINTAINS] = RELATION_ARRIVED,
						    [CSV_WRITER_REBASES] = RELATION_RELINK,
						    [CSV_WRITER_OTHER] = RELATION_WRITTEN };

	report(r->ref, relation_update(r->m, r->ref, modes[r->relation.writer]));
	kept_sweep(r->m);
	return CSV_OK;
}

static enum csv_err flushed_body(struct csv_freq *r)
{
	return job_offload(r, flushed_job);
}

/* The close of a guest's disk must wait for nothing, unless QEMU may have just created it as an overlay. */
bool chains_wants_flush(const struct csv_handle *h)
{
	return h->writable && h->image && !h->view_node && !h->unplaced && !h->revoked && !h->shared &&
	       (h->fresh || (!csv_vm_is_name(h->vm) && !csv_program_is_qemu((pid_t)h->pid)));
}

void chains_flush_start(struct csv_freq *r, struct csv_handle *h)
{
	r->ref = h->ref;
	r->relation.writer = h->writer;
	r->body = flushed_body;
	r->succeeded = true;
	freq_start(r);
}

/* ---- files that lose a name ---- */

/* Remembers the record of a file that may be about to lose its last name. */
static enum csv_err note_record(struct csv_freq *r, struct csv_iref victim, const struct relation_summary *s)
{
	struct relation rel;

	free(r->mem);
	r->mem = NULL;
	if (!s->is_child || relation_read(r, victim, &rel) != CSV_OK)
		return CSV_OK;
	r->mem = malloc(sizeof(rel));
	if (!r->mem)
		return CSV_NOMEM;
	memcpy(r->mem, &rel, sizeof(rel));
	return CSV_OK;
}

/* Lists the children that would lose their parent with this name.  Another name that is recorded keeps them. */
static enum csv_err list_dependents(struct csv_freq *r, struct csv_iref folder, const char *name,
				    struct relation_list *children)
{
	struct relation_place place;

	TRY(relation_children(r->m, r->relation.file, true, children));
	if (children->count && relation_place(r->m, r->relation.file, &place) == CSV_OK &&
	    (place.folder.ino != folder.ino || strcmp(place.name, name) != 0))
		children->count = 0;
	return CSV_OK;
}

static enum csv_err unlink_job(struct csv_freq *r)
{
	struct relation_list children;
	enum csv_err err = list_dependents(r, r->ref, r->name, &children);

	if (err == CSV_OK && children.count) {
		err = kept_folder(r->m, true, &r->relation.kept);
		if (err == CSV_BUSY || (err == CSV_OK && r->relation.kept.ino == r->ref.ino))
			err = relation_refuse(r, &children, "remove");
	} else {
		r->relation.cleared = r->relation.file.ino;
	}
	free(children.refs);
	return err != CSV_OK ? err : go_on(r, r->body);
}

/* STALE: a sweep has just removed the empty folder. */
static enum csv_err keep(struct csv_freq *r, struct csv_iref victim)
{
	char name[CSV_NAME_MAX + 1];
	struct csv_rename mv = { r->ref, r->relation.kept, victim, { 0 }, r->name, name, RENAME_NOREPLACE };

	TRY(freq_hold(r, CSV_RES_INODE, mv.to_dir.ino, CSV_EX));
	TRY(freq_missing(r));
	TRY(csv_getattr(&r->ctx, mv.to_dir, &r->attr));
	if (!r->attr.nlink)
		return CSV_STALE;
	kept_name(victim, r->name, name);
	TRY(ONCE(r, csv_rename(&r->ctx, &mv, NULL, &r->tid)));
	(void)relation_put_place(r, victim, mv.to_dir, name);
	(void)relation_put(r, victim, CSV_RELATION_ONLY_COPY, freq_role(r) == CSV_PROGRAM_MV ? NULL : "", 0);
	csv_info("inode %llu is kept in " CSV_KEPT_FOLDER ", because another disk depends on it",
		 (unsigned long long)victim.ino);
	return CSV_OK;
}

static enum csv_err is_only_copy_body(struct csv_freq *r)
{
	size_t len;

	TRY(freq_hold_inode(r, CSV_PR));
	return csv_xattr_get(&r->ctx, r->ref, CSV_RELATION_ONLY_COPY, NULL, 0, &len);
}

/* mv has copied a child to another filesystem.  That copy is useless if the kept parent goes with the original. */
static enum csv_err leave_job(struct csv_freq *r)
{
	struct relation rel;

	r->relation.may_leave = true;
	if (relation_get(r->m, r->relation.file, &rel) != CSV_OK || !rel.parent.ino ||
	    !relation_is_kept(r->m, rel.parent) || job_run(r->m, rel.parent, is_only_copy_body, NULL) != CSV_OK)
		return go_on(r, r->body);
	csv_warn("inode %llu: mv may not take it off the volume, because its parent has been removed; first move inode "
		 "%llu out of " CSV_KEPT_FOLDER,
		 (unsigned long long)r->relation.file.ino, (unsigned long long)rel.parent.ino);
	return CSV_BUSY;
}

enum csv_err chains_check_unlink(struct csv_freq *r, struct csv_iref victim, bool *kept)
{
	struct relation_summary s;
	enum csv_err err = CSV_STALE;

	TRY(csv_getattr(&r->ctx, victim, &r->attr));
	TRY(relation_may_have_children(r, &s, kept));
	if (s.is_child && r->front && !r->relation.may_leave && freq_role(r) == CSV_PROGRAM_MV) {
		r->relation.file = victim;
		return job_offload(r, leave_job);
	}
	if (!*kept)
		return note_record(r, victim, &s);
	if (!r->front)
		return CSV_BUSY; /* it has got a child since the sweep asked */
	if (r->relation.kept.ino && r->relation.file.ino == victim.ino)
		err = keep(r, victim);
	if (err != CSV_STALE && err != CSV_NOENT)
		return err;
	r->relation.file = victim;
	r->relation.kept = (struct csv_iref){ 0 };
	return job_offload(r, unlink_job);
}

static enum csv_err reap_victim_body(struct csv_freq *r)
{
	return reap_then_reply(r, r->victim);
}

/* The last child may have gone meanwhile, as under two rm at once. */
static enum csv_err kept_job(struct csv_freq *r)
{
	char name[CSV_NAME_MAX + 1];

	kept_name(r->victim, r->name, name);
	report(r->victim, relation_name(r->m, r->victim, r->relation.kept, name));
	kept_sweep(r->m);
	return CSV_OK;
}

static enum csv_err removed_job(struct csv_freq *r)
{
	report(r->victim, relation_forget(r->m, r->victim, r->mem));
	if (r->front)
		kept_sweep(r->m);
	return go_on(r, r->relation.next);
}

enum csv_err chains_removed(struct csv_freq *r, struct csv_iref victim, uint32_t nlink)
{
	r->victim = victim;
	r->succeeded = true;
	if (nlink)
		return r->relation.kept.ino ? after_change(r, kept_job, done_body) : CSV_OK;
	return r->mem ? after_change(r, removed_job, reap_victim_body) : reap_victim_body(r);
}

/* ---- rename ---- */

/* csvadm vhd compact replaces a file that it has open for writing by a copy with the same identity. */
static bool is_compacted_copy(struct csv_freq *r)
{
	return csv_mount_is_writer(r->m, r->relation.file, csv_process_of(r->pid));
}

/* After a commit, the backing file may take the name of its overlay. */
static bool is_backing_file(struct csv_freq *r)
{
	struct relation rel;

	return relation_get(r->m, r->relation.file, &rel) == CSV_OK && rel.is_overlay &&
	       rel.parent.ino == r->relation.moved.ino;
}

static enum csv_err pass_children(struct csv_freq *r, const struct relation_list *children)
{
	struct relation rel;

	TRY(relation_name(r->m, r->relation.moved, r->ref, r->name));
	for (size_t i = 0; i < children->count; i++) {
		TRY(relation_get(r->m, children->refs[i], &rel));
		rel.parent = r->relation.moved;
		if (rel.parent.ino == children->refs[i].ino)
			return CSV_BUSY;
		TRY(relation_set(r->m, children->refs[i], &rel));
	}
	return CSV_OK;
}

static enum csv_err replace_job(struct csv_freq *r)
{
	struct relation_list children;
	enum csv_err err = list_dependents(r, r->ref2, r->name2, &children);

	if (err == CSV_OK && children.count)
		err = is_compacted_copy(r) || is_backing_file(r) ? pass_children(r, &children)
								 : relation_refuse(r, &children, "replace");
	free(children.refs);
	r->relation.cleared = r->relation.file.ino;
	return err != CSV_OK ? err : go_on(r, r->body);
}

enum csv_err chains_check_rename(struct csv_freq *r, const struct csv_rename *mv)
{
	struct relation_summary s;
	bool may;

	free(r->mem);
	r->mem = NULL;
	if (!mv->replaced.ino || mv->replaced.ino == mv->moved.ino || mv->flags)
		return CSV_OK;
	TRY(csv_getattr(&r->ctx, mv->replaced, &r->attr));
	TRY(relation_may_have_children(r, &s, &may));
	if (!may)
		return r->attr.nlink == 1 ? note_record(r, mv->replaced, &s) : CSV_OK;
	r->relation.file = mv->replaced;
	r->relation.moved = mv->moved;
	return job_offload(r, replace_job);
}

/* A new copy of a child gets the old one's parent, unless its header names another. */
static void inherit_record(struct csv_freq *r)
{
	const struct relation *old = r->mem;
	struct relation own;

	if (relation_get(r->m, r->relation.moved, &own) == CSV_NODATA && old->parent.ino != r->relation.moved.ino)
		report(r->relation.moved, relation_set(r->m, r->relation.moved, old));
	report(r->victim, relation_forget(r->m, r->victim, old));
}

static enum csv_err renamed_job(struct csv_freq *r)
{
	struct csv_attr attr;

	if (r->mem)
		inherit_record(r);
	if (r->relation.moved.ino)
		examine(r->m, r->relation.moved, r->ref2, r->name2,
			r->mem && freq_role(r) != CSV_PROGRAM_CSVADM ? RELATION_WRITTEN : RELATION_ARRIVED);
	else /* A waiting child or its parent may have moved with a folder. */
		report(r->ref2, relation_retry(r->m, NULL));
	if (r->u.rename.flags & RENAME_EXCHANGE && relation_look_up(r->m, r->ref, r->name, &attr) == CSV_OK &&
	    S_ISREG(attr.mode))
		examine(r->m, attr.ref, r->ref, r->name, RELATION_ARRIVED);
	kept_sweep(r->m);
	return go_on(r, r->relation.next);
}

/* The place follows at once, so that a child which is being opened does not miss its parent.  False: it needs no job.
 */
static bool follow(struct csv_freq *r, struct csv_iref file, struct csv_iref from, const char *old_name,
		   struct csv_iref to, const char *name)
{
	struct relation_place place;

	if (relation_read_place(r, file, &place) != CSV_OK)
		return csv_name_is_image(name);
	if (place.folder.ino == from.ino && !strcmp(place.name, old_name))
		(void)relation_put_place(r, file, to, name);
	return true;
}

enum csv_err chains_renamed(struct csv_freq *r, const struct csv_rename *mv, bool frees)
{
	freq_body next = frees ? reap_victim_body : done_body;
	bool wanted = r->mem != NULL;
	struct csv_attr moved;

	r->succeeded = true;
	r->victim = mv->replaced;
	r->relation.moved = (struct csv_iref){ 0 };
	if (mv->moved.ino == mv->replaced.ino || csv_getattr(&r->ctx, mv->moved, &moved) != CSV_OK)
		return next(r);
	if (S_ISREG(moved.mode)) {
		r->relation.moved = mv->moved;
		wanted |= follow(r, mv->moved, mv->from_dir, mv->from, mv->to_dir, mv->to);
	}
	if (mv->flags & RENAME_EXCHANGE)
		wanted |= follow(r, mv->replaced, mv->to_dir, mv->to, mv->from_dir, mv->from);
	return wanted || S_ISDIR(moved.mode) ? after_change(r, renamed_job, next) : next(r);
}

/* ---- CSV_IOC_CHAIN ---- */

static enum csv_err relink_job(struct csv_freq *r)
{
	enum csv_err err = relation_update(r->m, r->ref, RELATION_RELINK);

	kept_sweep(r->m);
	return err;
}

static enum csv_err relink_body(struct csv_freq *r)
{
	TRY(freq_hold_attr(r, CSV_PR));
	if (r->ctx.uid && r->ctx.uid != r->attr.uid && !r->handle->writable)
		return CSV_PERM;
	return freq_is_readonly(r->m) ? CSV_ROFS : job_offload(r, relink_job);
}

static enum csv_err merge_job(struct csv_freq *r)
{
	struct relation_list disks, overlays;
	enum csv_err err = relation_dependents(r->m, r->ref, true, &disks, &overlays);

	r->relation.file = r->ref;
	if (err == CSV_OK)
		err = overlays.count ? relation_refuse(r, &overlays, "change") : relation_outdate(r->m, r->ref);
	free(disks.refs);
	free(overlays.refs);
	return err;
}

static enum csv_err merge_body(struct csv_freq *r)
{
	return r->handle->writable ? job_offload(r, merge_job) : CSV_PERM;
}

void chains_ioctl_start(struct csv_freq *r, struct csv_handle *h, uint32_t op)
{
	freq_set_handle(r, h);
	if (op == CSV_CHAIN_MAINTAIN)
		csv_handle_with(h, r->m->handles)
			h->maintains = true;
	r->body = op == CSV_CHAIN_RELINK ? relink_body : op == CSV_CHAIN_CHANGE ? merge_body : done_body;
	freq_start(r);
}
