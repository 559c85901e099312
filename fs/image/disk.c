/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Which files become images without `csvadm vhd mark`: those that a VM opens as disks, and those that a rename or link
 * gives an image's name (docs/internals/LOCKING.md, "Which files have leases").
 *
 * Such a file may be open already, here or on another node.  Readers need no lease.  A handle that was opened for
 * writing before the mark takes the lease at its next write, and that write fails if somebody else has it.
 */
#include "fs/image/disk.h"

#include <fcntl.h>
#include <string.h>

#include "fs/handoff/handles.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"
#include "fs/lock/opendir.h"

#define SECTOR 512u
#define SMALL_FILE (64u << 10) /* an empty qcow2 image is larger, and need not end on a sector boundary */
#define CLOSE_PAUSES 10u       /* how long the VM waits for a writer whose RELEASE may be on its way */

/* ---- marking ------------------------------------------------------------------------ */

/* The file in *attr becomes an image; its inode, lease.I and a group are held EX. */
static enum csv_err mark(struct csv_freq *r, const struct csv_attr *attr)
{
	struct csv_attr to = { .flags = attr->flags | CSV_INODE_IMAGE, .ctime = attr->ctime };

	TRY(csv_setattr(&r->ctx, attr->ref, CSV_SET_FLAGS | CSV_SET_CTIME, &to, &r->tid));
	csv_plain_publish(r->m->locks, attr->ref.ino);
	/* An open that cannot get lease.I reads the new block from the LUN (csv_lease_peek). */
	return csv_journal_sync_res(&r->m->fs, csv_res(CSV_RES_LEASE, attr->ref.ino));
}

/* ---- by use --------------------------------------------------------------------------- */

static bool caller_is_named(const struct csv_freq *r)
{
	char vm[CSV_VMNAME_MAX + 1];

	return csv_vm_registered(r->m->vms, r->pid, vm);
}

bool disk_creates_log(struct csv_freq *r)
{
	int flags = r->u.open.flags;

	return flags & O_APPEND ||
	       ((flags & O_ACCMODE) == O_WRONLY && (caller_is_named(r) || freq_role(r) == CSV_PROGRAM_QEMU));
}

/* swtpm opens only the file that it maps with O_RDWR.  That file is empty if swtpm has just created it. */
bool disk_is_tpm_state(struct csv_freq *r)
{
	return (r->u.open.flags & O_ACCMODE) == O_RDWR && freq_role(r) == CSV_PROGRAM_SWTPM;
}

bool disk_is_opened(struct csv_freq *r)
{
	int flags = r->u.open.flags, access = flags & O_ACCMODE;
	uint64_t size = r->attr.size;

	if (r->view.node)
		return !freq_is_readonly(r->m);
	/* Logs, pid files and swtpm's state are written through O_WRONLY or O_APPEND. A disk has to be readable. */
	if (r->m->fs.readonly || access == O_WRONLY || flags & O_APPEND)
		return false;
	/* Definitions, scripts and keys are small and have odd sizes. */
	if (access == O_RDONLY && size < SMALL_FILE && (!size || size % SECTOR))
		return false;
	/* QEMU uses O_NOFOLLOW for the files of a directory that it shares with its guest (9p), never for disks. */
	if (caller_is_named(r))
		return !(flags & O_NOFOLLOW && freq_role(r) == CSV_PROGRAM_QEMU);
	/* Any user can run QEMU, so it marks only what the kernel lets it write. */
	return disk_is_tpm_state(r) || (access == O_RDWR && !(flags & O_NOFOLLOW) && freq_role(r) == CSV_PROGRAM_QEMU);
}

/* BUSY: another process of this node is writing the file, for example a copy that has not finished. */
static enum csv_err check_no_writer(struct csv_freq *r)
{
	uint32_t caller = r->handle ? r->handle->pid : csv_process_of(r->pid), other = 0;

	csv_handle_each_of_inode(h, r->m->handles, r->attr.ref.ino)
		if (h->writable && h->pid != caller)
			other = h->pid;
	if (!other)
		return CSV_OK;
	if (r->pauses < CLOSE_PAUSES)
		return freq_pause(r);
	csv_warn("inode %llu cannot become a disk of process %u: process %u has it open for writing",
		 (unsigned long long)r->attr.ref.ino, caller, other);
	return CSV_BUSY;
}

enum csv_err disk_mark(struct csv_freq *r, bool writes)
{
	TRY(freq_hold_attr(r, CSV_EX));
	if (r->attr.lease)
		return CSV_OK;
	if (writes)
		TRY(check_no_writer(r));
	TRY(freq_hold(r, CSV_RES_LEASE, r->ref.ino, CSV_EX));
	TRY(freq_hold_ags(r));
	TRY(freq_missing(r));
	return mark(r, &r->attr);
}

enum csv_err disk_mark_opened(struct csv_freq *r)
{
	bool writes = (r->u.open.flags & O_ACCMODE) != O_RDONLY;
	enum csv_err err = disk_mark(r, writes);

	/* On a full volume a reader can do without the mark. A writer cannot: it would have no lease. */
	return !writes && err == CSV_NOSPC && !r->ctx.need.n ? CSV_OK : err;
}

/* ---- by name -------------------------------------------------------------------------- */

enum csv_err disk_hold_named(struct csv_freq *r, struct csv_iref file, bool enters, bool *wanted)
{
	struct csv_attr attr;

	*wanted = csv_name_is_image(r->name2 ? r->name2 : r->name) && !(r->name2 && csv_name_is_image(r->name));
	if (!*wanted && enters) {
		TRY(csv_getattr(&r->ctx, r->ref2, &attr));
		*wanted = attr.flags & CSV_INODE_IMAGE_INHERIT;
	}
	if (!*wanted)
		return CSV_OK;
	TRY(csv_getattr(&r->ctx, file, &attr));
	*wanted = S_ISREG(attr.mode) && !attr.lease;
	if (*wanted)
		TRY(freq_hold(r, CSV_RES_LEASE, file.ino, CSV_EX));
	return freq_missing(r);
}

void disk_mark_named(struct csv_freq *r, struct csv_iref file)
{
	struct csv_attr attr;
	enum csv_err err = csv_getattr(&r->ctx, file, &attr);

	if (err == CSV_OK)
		err = mark(r, &attr);
	if (err != CSV_OK)
		csv_warn("inode %llu has an image's name but cannot be marked until a VM opens it: %s",
			 (unsigned long long)file.ino, csv_err_text(err));
}

/* ---- write handles without a share ----------------------------------------------------- */

/* If two writes of the handle have each taken a share, the second one stays with its request. */
static void give_share(struct csv_freq *r, struct csv_handle *h, const char vm[CSV_VMNAME_MAX + 1])
{
	if (!h->lease) {
		memcpy(h->vm, vm, sizeof(h->vm));
		h->lease = r->lease;
		r->lease = NULL;
	}
	h->idle = false;
	h->image = true;
}

enum csv_err disk_lease_late(struct csv_freq *r)
{
	char vm[CSV_VMNAME_MAX + 1] = "";

	if (r->view.admitted || (r->handle->image && !r->handle->idle && !r->leasing))
		return CSV_OK;
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	if (!r->attr.lease)
		return CSV_OK;
	if (!r->slow) {
		r->slow = true;
		freq_again(r);
		return FREQ_LATER;
	}
	TRY(freq_lease(r));
	csv_vm_of(r->m->vms, r->pid, vm);
	csv_handle_with(r->handle, r->m->handles)
		give_share(r, r->handle, vm);
	csv_stats_open(&r->m->stats, &r->handle->stats, vm, r->handle->pid, r->ref.ino);
	csv_handle_with(r->handle, r->m->handles)
		csv_mount_handle_tell(r->m, r->handle);
	return CSV_OK;
}
