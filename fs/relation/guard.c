/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Refuses to let a program write a file if that would ruin a differencing disk or a qcow2 overlay (V9). */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

#include "fs/handoff/handoff.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"
#include "fs/meta/xattr.h"
#include "fs/relation/relation.h"
#include "fs/request/caller.h"
#include "lib/base/log.h"

enum csv_err relation_await_scan(struct csv_freq *r)
{
	size_t len;

	if (!r->m->scan.first)
		return CSV_OK;
	TRY(freq_hold(r, CSV_RES_INODE, r->m->fs.sb.root_inode, CSV_PR));
	TRY(freq_missing(r));
	if (csv_xattr_get(&r->ctx, relation_root(r->m), CSV_RELATION_SCANNED, NULL, 0, &len) != CSV_NODATA) {
		r->m->scan.first = false;
		return CSV_OK;
	}
	if (freq_is_interrupted(r) && csv_caller_is_killed((pid_t)r->pid))
		return CSV_INTR;
	return csv_lease_pause(r->m->leases, &r->op);
}

void relation_expect_scan(struct csv_mount *m, bool expected)
{
	m->scan.first = expected;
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

#define FRESH_SIZE (1u << 20) /* a new qcow2 image is smaller */

/*
 * csvadm vhd merge of release 0.2.0 does not announce itself, but has a child open for writing.  It refuses by itself
 * to ruin another child.
 */
static bool caller_merges(struct csv_freq *r, const struct relation_list *children)
{
	uint32_t pid = csv_process_of(r->pid);
	bool found = false;

	for (size_t i = 0; i < children->count; i++)
		csv_handle_each_of_inode(h, r->m->handles, children->refs[i].ino)
			found |= h->writable && !h->view && h->pid == pid;
	return found && freq_role(r) == CSV_PROGRAM_CSVADM;
}

/*
 * Takes out of the list the overlays that do not stand in the caller's way.  Whether a guest may start on a file is
 * decided by vm-launch and libvirt's hook, because an overlay is of no use after a live commit, and does not say so.
 */
static void excuse_overlays(struct csv_freq *r, struct relation_list *overlays)
{
	size_t others = 0;

	for (size_t i = 0; i < overlays->count; i++) {
		uint32_t pid = csv_process_of(r->pid);
		bool found = false;

		csv_handle_each_of_inode(h, r->m->handles, overlays->refs[i].ino)
			found |= h->pid == pid;
		if (!found)
			overlays->refs[others++] = overlays->refs[i];
	}
	if (freq_role(r) == CSV_PROGRAM_QEMU)
		overlays->count = 0;
	else if (freq_role(r) & CSV_PROGRAMS_MAINTAINING) /* one that has an overlay open commits it */
		overlays->count = others < overlays->count ? others : 0;
}

static enum csv_err check_dependents(struct csv_freq *r, bool with_exceptions)
{
	struct relation_list disks, overlays;
	enum csv_err err = relation_dependents(r->m, r->relation.file, true, &disks, &overlays);

	if (err == CSV_OK && with_exceptions) {
		excuse_overlays(r, &overlays);
		if (caller_merges(r, &disks))
			disks.count = 0;
	}
	if (err == CSV_OK && disks.count + overlays.count)
		err = relation_refuse(r, disks.count ? &disks : &overlays, "change");
	free(disks.refs);
	free(overlays.refs);
	TRY(err);
	r->relation.cleared = r->relation.file.ino;
	freq_again(r);
	return FREQ_LATER;
}

static enum csv_err write_job(struct csv_freq *r)
{
	return check_dependents(r, true);
}

static enum csv_err childless_job(struct csv_freq *r)
{
	return check_dependents(r, false);
}

static enum csv_err outdate_job(struct csv_freq *r)
{
	TRY(relation_outdate(r->m, r->relation.file));
	r->relation.outdated = true;
	freq_again(r);
	return FREQ_LATER;
}

enum csv_err relation_check_childless(struct csv_freq *r)
{
	struct relation_summary s;
	bool may;

	TRY(relation_may_have_children(r, &s, &may));
	r->relation.file = r->attr.ref;
	return may ? job_offload(r, childless_job) : CSV_OK;
}

static bool caller_maintains(struct csv_freq *r)
{
	uint32_t pid = csv_process_of(r->pid);
	bool found = false;

	csv_handle_each_of_inode(h, r->m->handles, r->attr.ref.ino)
		found |= h->maintains && h->pid == pid;
	return found;
}

/* QEMU's drivers ignore the parent, so they read zeros for its data and write those into the child for good. */
static enum csv_err check_not_qemu(struct csv_freq *r)
{
	struct relation rel;

	if (r->view.node || relation_read(r, r->attr.ref, &rel) != CSV_OK || rel.is_overlay ||
	    !(freq_role(r) & CSV_PROGRAMS_OF_QEMU))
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

enum csv_err relation_check_writer(struct csv_freq *r)
{
	struct relation_summary s;
	struct relation_place place;
	bool may, outdates;

	if (r->attr.lease && caller_has_lease(r))
		return CSV_OK;
	TRY(relation_may_have_children(r, &s, &may));
	r->relation.unplaced = !s.placed;
	r->relation.fresh = s.placed && r->attr.size < FRESH_SIZE &&
			    relation_read_place(r, r->attr.ref, &place) == CSV_OK &&
			    relation_is_overlay_name(place.name);
	if (s.is_child)
		TRY(check_not_qemu(r));
	/* An overlay may have been waiting for a file that is only now being copied. */
	may &= r->attr.size > 0;
	outdates = s.has_history && !r->relation.outdated && relation_has_valid_children(r, r->attr.ref);
	if (!(may || outdates) || caller_maintains(r))
		return CSV_OK;
	/* A child that has come while its parent was being written must not keep that VM from migrating. */
	if (r->attr.lease && freq_is_incoming(r) && freq_leased_elsewhere(r))
		return CSV_OK;
	r->relation.file = r->attr.ref;
	return job_offload(r, may ? write_job : outdate_job);
}
