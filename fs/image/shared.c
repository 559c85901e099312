/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Each write handle of a shared image pins lease.I in PR.  That keeps out the exclusive lease, which is all that a node
 * of release 644b06f can ask for.  The lease block is not written, so a node that dies leaves nothing to clean up.
 *
 * Writes are overwrites under the inode's lock in PR, so nodes do not wait for each other.  Each one is durable when it
 * is answered, because a kept copy could be sent again over another node's newer write (J4).  A write that needs more
 * than that takes the inode in PW, which stops the other nodes' writes to the image until the write is durable.
 *
 * A shared image takes no part in a handoff.  But a guest must write it only where and when it may write its own disks,
 * or two copies of the guest could both write.  So each write passes the gate of a private disk of its process, called
 * its escort, and counts as that disk's I/O when the source drains.
 */
#include "fs/image/shared.h"

#include <linux/falloc.h>
#include <unistd.h>

#include "fs/handoff/handoff.h"
#include "fs/image/inuse.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"

/* Pauses of 50 ms. */
#define PAUSES_RIVAL 20u   /* for a writer that uses the other name, whose RELEASE may be on its way */
#define PAUSES_NOBODY 100u /* for a lock that another node only tests, or is just taking */

/* ---- opening ------------------------------------------------------------------------------ */

/* A handoff from a node of release 644b06f brings the exclusive lease, which then stays until the VM closes it. */
bool shared_is_wanted(struct csv_freq *r)
{
	return r->attr.flags & CSV_INODE_SHARED && !r->lease && !r->leasing &&
	       !csv_lease_held(r->m->leases, r->attr.ref, NULL);
}

static enum csv_err refuse(struct csv_freq *r, const struct csv_lease *l)
{
	if (r->pauses < FREQ_PAUSES_HOLDER)
		return freq_pause(r);
	csv_warn("inode %llu, process %u: cannot share the image, because VM %s on node %s has its exclusive lease",
		 (unsigned long long)r->attr.ref.ino, r->pid, l->vm, l->node);
	return CSV_LEASED;
}

static enum csv_err wait_for_lock(struct csv_freq *r)
{
	struct csv_lease l;

	TRY(csv_lease_peek(&r->m->fs, r->attr.ref, r->attr.lease, &l));
	if (csv_lease_alive(r->m->leases, &l))
		return refuse(r, &l);
	/* A dead holder keeps the lock until it has been recovered. */
	return l.mode != CSV_LEASE_NONE || r->pauses < PAUSES_NOBODY ? freq_pause(r) : CSV_BUSY;
}

static bool caller_is_vm(struct csv_freq *r)
{
	char vm[CSV_VMNAME_MAX + 1];

	return csv_vm_registered(r->m->vms, r->pid, vm) || freq_role(r) == CSV_PROGRAM_QEMU;
}

/* V6: a container and its view are never both written.  Of two rivals, at least one finds the other's lock. */
static enum csv_err hold_name(struct csv_freq *r)
{
	uint64_t ino = r->attr.ref.ino;
	bool of_view = r->view.node != 0;
	enum csv_err err;

	TRY(csv_hold(&r->op, csv_res_share(ino, of_view), CSV_PR));
	err = csv_hold_noqueue(&r->op, csv_res_share(ino, !of_view), CSV_EX);
	if (err != CSV_BUSY)
		return err;
	if (r->pauses < PAUSES_RIVAL)
		return freq_pause(r);
	csv_warn("inode %llu: process %u may not write the shared %s while another one writes its %s",
		 (unsigned long long)ino, r->pid, of_view ? "raw view" : "container",
		 of_view ? "container" : "raw view");
	return CSV_BUSY;
}

enum csv_err shared_hold(struct csv_freq *r)
{
	struct csv_fs *fs = &r->m->fs;
	struct csv_lease l;
	enum csv_err err;

	if (fs->readonly)
		return CSV_ROFS;
	if (r->m->handoffs && !csv_handoffs_may_take(r->m->handoffs, r->attr.ref.ino))
		return CSV_LEASED; /* H3 */
	if (!caller_is_vm(r))
		TRY(inuse_check_data(r));
	TRY(hold_name(r));
	err = csv_hold_noqueue(&r->op, csv_res(CSV_RES_LEASE, r->attr.ref.ino), CSV_PR);
	if (err != CSV_OK)
		return err == CSV_BUSY ? wait_for_lock(r) : err;
	/* The lock alone does not tell: this node's own holds do not conflict, and a handoff passes the lock on late.
	 */
	if (csv_lease_in_use(r->m->leases, r->attr.ref))
		return freq_pause(r);
	csv_fs_lock_shared(fs);
	err = csv_lease_read(fs, r->attr.ref, r->attr.lease, &l);
	csv_fs_unlock(fs);
	if (err == CSV_OK && csv_lease_alive(r->m->leases, &l))
		return refuse(r, &l);
	r->u.open.shared = err == CSV_OK;
	return err;
}

void shared_pin(struct csv_freq *r, struct csv_handle *h)
{
	h->shared = true;
	h->shared_size = r->attr.size;
	csv_hold_pin(&r->op, csv_res_share(h->ref.ino, h->view_node != 0));
	csv_hold_pin(&r->op, csv_res(CSV_RES_LEASE, h->ref.ino));
}

void shared_unpin(struct csv_mount *m, const struct csv_handle *h)
{
	csv_hold_unpin(m->locks, csv_res(CSV_RES_LEASE, h->ref.ino));
	csv_hold_unpin(m->locks, csv_res_share(h->ref.ino, h->view_node != 0));
}

/* ---- the escort ----------------------------------------------------------------------------- */

/* Of several private disks, the one with the highest value is the escort. */
enum standing { NO_DISK, LEASED, ARMED, REVOKED };

static enum standing standing_of(const struct csv_handle *h)
{
	if (!h->writable || !h->image || h->shared || h->idle || h->closing)
		return NO_DISK;
	return h->revoked ? REVOKED : h->lease ? LEASED : ARMED;
}

/* The escort becomes r->file, so it is held until the request ends. */
static enum standing find_escort(struct csv_freq *r)
{
	struct csv_data *data = r->m->data;
	enum standing best = NO_DISK;
	struct csv_file *file = NULL;

	csv_handle_each_of_process(h, r->m->handles, r->handle->pid) {
		enum standing standing = standing_of(h);

		if (standing <= best)
			continue;
		if (file)
			csv_file_put(data, file);
		best = standing;
		file = h->file;
		csv_file_hold(data, file);
	}
	if (r->file)
		csv_file_put(data, r->file);
	r->data.escort = r->file = file;
	return best;
}

static uint64_t escort_inode(const struct csv_freq *r)
{
	return r->file ? csv_file_ref(r->file).ino : 0;
}

enum csv_err shared_enter(struct csv_freq *r, struct csv_gates **g)
{
	struct csv_gates *gates;
	enum standing standing;
	uint64_t ino;

	*g = NULL;
	if (!r->m->handoffs)
		return CSV_OK;
	gates = csv_handoffs_gates(r->m->handoffs);
	standing = find_escort(r);
	/* The handles may change until the gate is entered, so they are read again behind it. */
	while (standing != REVOKED && (ino = escort_inode(r))) {
		TRY(csv_gate_enter(gates, &r->op, ino, true));
		standing = find_escort(r);
		if (standing == LEASED && escort_inode(r) == ino) {
			*g = gates;
			return CSV_OK;
		}
		csv_gate_leave(gates);
		if (standing == ARMED && escort_inode(r) == ino)
			return CSV_BUSY; /* the disks have stayed at the source */
	}
	return standing == REVOKED ? CSV_STALE : CSV_OK;
}

/* ---- I/O ------------------------------------------------------------------------------------ */

static bool is_inside(const struct csv_handle *h, uint64_t off, uint64_t len)
{
	return off <= h->shared_size && len <= h->shared_size - off;
}

void shared_prepare_read(struct csv_freq *r)
{
	uint64_t size = r->handle->shared_size;

	if (!is_inside(r->handle, r->data.off, r->data.len))
		r->data.len = r->data.off < size ? size - r->data.off : 0;
}

enum csv_err shared_prepare_write(struct csv_freq *r)
{
	struct csv_data_req *req = &r->data;

	if (req->append || !is_inside(r->handle, req->off, req->len))
		return CSV_FBIG;
	/* A part of a sector is read, changed and written, and no other node may write that sector in between. */
	r->u.io.full |= (req->off | req->len) % r->m->fs.dev->geo.block != 0;
	req->shared = true;
	/* A node of release 644b06f may have left holes.  Their new extents have to be committed too. */
	req->sync |= r->u.io.full;
	return CSV_OK;
}

/* Like a block device, it has no holes. */
enum csv_err shared_seek(struct csv_freq *r)
{
	r->u.seek.found = r->u.seek.whence == SEEK_DATA ? r->u.seek.off : r->handle->shared_size;
	return r->u.seek.off < r->handle->shared_size ? CSV_OK : CSV_NOENT;
}

/* QEMU ignores a discard that is not supported, and writes zeros itself.  posix_fallocate() must not do the same. */
enum csv_err shared_fallocate(const struct csv_freq *r)
{
	if (r->u.falloc.mode & ~FALLOC_FL_KEEP_SIZE)
		return CSV_NOTSUP;
	return is_inside(r->handle, r->u.falloc.off, r->u.falloc.len) ? CSV_OK : CSV_FBIG;
}
