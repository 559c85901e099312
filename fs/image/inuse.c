/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Whether a named VM, on any node, uses an image.  A VM that writes it has the lease, which bears its name.  A VM that
 * reads it holds use.I in PR, so use.I cannot be had in EX without queueing.
 *
 * QEMU changes between the two by opening the file again before it closes the old descriptor.  The check takes use.I
 * first and reads the lease afterwards: while use.I is held no VM can open the file for reading, so one that is
 * changing over is seen on at least one side.
 *
 * The kernel sends RELEASE after close(2) has returned, and after a process has ended.  So a file that seems to be in
 * use is checked again for a short time before the request is refused.
 */
#include "fs/image/inuse.h"

#include <string.h>

#include "fs/image/declared.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"

/* Pauses of 50 ms.  On the VM's own node the kernel locks the file meanwhile, and the guest's writes wait. */
#define PAUSES_OPEN_HERE 5u
#define PAUSES_ELSEWHERE 20u

/* What this node's handles say about one image. */
struct users {
	struct csv_iref file;
	char caller[CSV_VMNAME_MAX + 1]; /* VM of the request */
	bool inside;			 /* the caller's VM uses it */
	char other[CSV_VMNAME_MAX + 1];	 /* another named VM whose RELEASE has not come; empty: none */
	uint32_t other_pid;		 /* its process */
	bool several;			 /* there is more than one such VM */
};

static void find_users(struct csv_freq *r, struct csv_iref file, struct users *u)
{
	*u = (struct users){ .file = file };
	csv_vm_of(r->m->vms, r->pid, u->caller);
	csv_handle_each_of_inode(h, r->m->handles, file.ino) {
		if (!h->image || h->revoked || h->closing || !csv_vm_is_name(h->vm))
			continue;
		if (!strcmp(h->vm, u->caller)) {
			u->inside = true;
			continue;
		}
		u->several |= *u->other && strcmp(u->other, h->vm) != 0;
		memcpy(u->other, h->vm, sizeof(u->other));
		u->other_pid = h->pid;
	}
}

/* vm and node may be empty. */
static enum csv_err refuse(struct csv_freq *r, const struct users *u, const char *vm, const char *node)
{
	r->not_leased = 0;
	if (r->pauses < (*u->other ? PAUSES_OPEN_HERE : PAUSES_ELSEWHERE))
		return freq_pause(r);
	csv_warn("inode %llu: process %u may not remove, rename or change it: %s%s on node %s uses it",
		 (unsigned long long)u->file.ino, r->pid, *vm ? "VM " : "a VM or a differencing disk", vm,
		 *node ? node : r->m->opts.node);
	return CSV_BUSY;
}

static enum csv_err check_readers(struct csv_freq *r, const struct users *u)
{
	enum csv_err err = csv_hold_noqueue(&r->op, csv_res_use(u->file.ino), CSV_EX);

	return err == CSV_BUSY ? refuse(r, u, u->other, csv_hold_busy_node(&r->op)) : err;
}

/* The file is in r->attr. */
static enum csv_err check_writer(struct csv_freq *r, const struct users *u)
{
	struct csv_lease l;

	TRY(image_lease_now(r, &l));
	if (csv_lease_alive(r->m->leases, &l) && csv_vm_is_name(l.vm) && strcmp(l.vm, u->caller) != 0)
		return refuse(r, u, l.vm, l.node);
	return CSV_OK;
}

enum csv_err inuse_check_name(struct csv_freq *r, struct csv_iref file)
{
	struct users u;

	TRY(csv_getattr(&r->ctx, file, &r->attr));
	if (!r->attr.lease)
		return CSV_OK;
	find_users(r, file, &u);
	if (u.inside)
		return *u.other ? refuse(r, &u, u.other, "") : CSV_OK;
	TRY(check_readers(r, &u));
	/* A lock that is refused is asked for anew in each run: two files would take turns at waiting for ever. */
	if (r->not_leased == file.ino)
		return CSV_OK;
	TRY(check_writer(r, &u));
	if (!r->not_leased)
		r->not_leased = file.ino;
	return CSV_OK;
}

enum csv_err inuse_check_data(struct csv_freq *r)
{
	struct users u;
	enum csv_err err;

	find_users(r, r->attr.ref, &u);
	/* Proxmox VE rewrites that medium on the VM's node, and then has QEMU open it again. */
	if (u.inside || (*u.other && !u.several && declared_is_cloudinit(r, u.other, u.other_pid)))
		return CSV_OK;
	err = check_readers(r, &u);
	return err == CSV_BUSY ? CSV_LEASED : err;
}

/* A guest's discards do not wait for a message: the locks of its QEMU have kept other VMs away. */
enum csv_err inuse_check_handle(struct csv_freq *r)
{
	const struct csv_handle *h = r->handle;

	if (!h->image || csv_vm_is_name(h->vm) || freq_role(r) == CSV_PROGRAM_QEMU)
		return CSV_OK;
	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	return inuse_check_data(r);
}
