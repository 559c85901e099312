/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Refuses to let a program write a file if that would ruin a differencing disk (V9). */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

#include "fs/handoff/handoff.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"
#include "fs/meta/xattr.h"
#include "fs/request/caller.h"
#include "fs/view/relation.h"
#include "fs/view/view_int.h"
#include "lib/base/log.h"
#include "lib/host/program.h"

enum csv_err relation_await_scan(struct csv_freq *r)
{
	struct csv_views *views = r->m->views;
	size_t len;

	if (!views->first_scan)
		return CSV_OK;
	TRY(freq_hold(r, CSV_RES_INODE, r->m->fs.sb.root_inode, CSV_PR));
	TRY(freq_missing(r));
	if (csv_xattr_get(&r->ctx, relation_root(r->m), CSV_RELATION_SCANNED, NULL, 0, &len) != CSV_NODATA) {
		views->first_scan = false;
		return CSV_OK;
	}
	if (freq_is_interrupted(r) && csv_caller_is_killed((pid_t)r->pid))
		return CSV_INTR;
	return csv_lease_pause(r->m->leases, &r->op);
}

void relation_expect_scan(struct csv_mount *m, bool expected)
{
	m->views->first_scan = expected;
}

enum csv_err relation_may_have_children(struct csv_freq *r, struct relation_summary *s, bool *may)
{
	*s = (struct relation_summary){ 0 };
	*may = false;
	if (!S_ISREG(r->attr.mode))
		return CSV_OK;
	if (r->attr.lease && r->front)
		TRY(relation_await_scan(r));
	TRY(relation_summarize(r, r->attr.ref, s));
	*may = s->is_parent && r->relation.cleared != r->attr.ref.ino;
	return CSV_OK;
}

enum csv_err relation_refuse(struct csv_freq *r, const struct relation_list *children, const char *action)
{
	char path[CSV_VHD_PATH_MAX];

	if (relation_path(r->m, NULL, children->refs[0], path) != CSV_OK)
		snprintf(path, sizeof(path), "inode %llu", (unsigned long long)children->refs[0].ino);
	csv_warn(
	    "inode %llu: process %u may not %s it, because %.200s depends on it; csvadm vhd info lists its children",
	    (unsigned long long)r->relation.file.ino, r->pid, action, path);
	return CSV_BUSY;
}

struct maintainer {
	uint32_t pid;
	bool found;
};

static void find_plain_writer(void *arg, struct csv_handle *h)
{
	struct maintainer *w = arg;

	w->found |= h->writable && !h->view && h->pid == w->pid;
}

/*
 * csvadm vhd merge of release 0.2.0 does not announce itself, but has a child open for writing.  It refuses by itself
 * to ruin another child.
 */
static bool caller_merges(struct csv_freq *r, const struct relation_list *children)
{
	struct maintainer w = { .pid = csv_process_of(r->pid) };

	for (size_t i = 0; i < children->count; i++)
		csv_handle_each_of_inode(r->m->handles, children->refs[i].ino, find_plain_writer, &w);
	return w.found && csv_program_is_csvadm((pid_t)r->pid);
}

static enum csv_err write_job(struct csv_freq *r)
{
	struct relation_list children;
	enum csv_err err = relation_children(r->m, r->relation.file, true, &children);

	if (err == CSV_OK && children.count && !caller_merges(r, &children))
		err = relation_refuse(r, &children, "change");
	free(children.refs);
	TRY(err);
	r->relation.cleared = r->relation.file.ino;
	freq_again(r);
	return FREQ_LATER;
}

enum csv_err relation_check_childless(struct csv_freq *r)
{
	struct relation_summary s;
	bool may;

	TRY(relation_may_have_children(r, &s, &may));
	r->relation.file = r->attr.ref;
	return may ? view_offload(r, write_job) : CSV_OK;
}

static void find_maintainer(void *arg, struct csv_handle *h)
{
	struct maintainer *w = arg;

	w->found |= h->maintains && h->pid == w->pid;
}

static bool caller_maintains(struct csv_freq *r)
{
	struct maintainer w = { .pid = csv_process_of(r->pid) };

	csv_handle_each_of_inode(r->m->handles, r->attr.ref.ino, find_maintainer, &w);
	return w.found;
}

/* QEMU's drivers ignore the parent, so they read zeros for its data and write those into the child for good. */
static enum csv_err check_not_qemu(struct csv_freq *r)
{
	struct relation rel;

	if (r->view.node || relation_read(r, r->attr.ref, &rel) != CSV_OK ||
	    !(csv_program_is_qemu((pid_t)r->pid) || csv_program_is_qemu_tool((pid_t)r->pid)))
		return CSV_OK;
	csv_warn(
	    "inode %llu: process %u may not write it, because QEMU cannot read a differencing disk; append @raw to "
	    "its name, and use the raw driver",
	    (unsigned long long)r->attr.ref.ino, r->pid);
	return CSV_BUSY;
}

/* A VM that writes the file already may open it again.  During a handoff, only that VM can get the lease. */
static bool caller_has_lease(struct csv_freq *r)
{
	char vm[CSV_VMNAME_MAX + 1];
	struct csv_lease l;

	if (r->lease || r->leasing || (r->m->handoffs && !csv_handoffs_may_take(r->m->handoffs, r->attr.ref.ino)))
		return true;
	if (!csv_lease_held(r->m->leases, r->attr.ref, &l))
		return false;
	csv_vm_of(r->m->vms, r->pid, vm);
	return !strcmp(l.vm, vm);
}

enum csv_err view_check_writer(struct csv_freq *r)
{
	struct relation_summary s;
	bool may;

	if (r->attr.lease && caller_has_lease(r))
		return CSV_OK;
	TRY(relation_may_have_children(r, &s, &may));
	r->relation.unplaced = !s.placed;
	if (s.is_child)
		TRY(check_not_qemu(r));
	if (!may || caller_maintains(r))
		return CSV_OK;
	/* A child that has come while its parent was being written must not keep that VM from migrating. */
	if (r->attr.lease && csv_program_is_incoming((pid_t)r->pid) && freq_leased_elsewhere(r))
		return CSV_OK;
	r->relation.file = r->attr.ref;
	return view_offload(r, write_job);
}
