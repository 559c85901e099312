/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A request takes the lease of an image, or asks who has it. */
#include <string.h>

#include "fs/handoff/handoff.h"
#include "fs/image/inuse.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"

/* A loop device sees nothing beyond its size, so qemu-img may grow its file under the same lease. */
static bool grows_loop_image(struct csv_freq *r)
{
	bool found = false;

	csv_handle_each_of_inode(h, r->m->handles, r->attr.ref.ino)
		found |= h->loops && h->lease;
	return found && freq_role(r) == CSV_PROGRAM_GROW;
}

enum csv_err freq_lease(struct csv_freq *r)
{
	char vm[CSV_VMNAME_MAX + 1];
	struct csv_lease here;
	struct csv_why why;
	enum csv_err err;
	bool held;

	if (r->lease)
		return CSV_OK;
	csv_why_init(&why);
	csv_vm_of(r->m->vms, r->pid, vm);
	held = csv_lease_held(r->m->leases, r->attr.ref, &here);
	if (held && strcmp(here.vm, vm) != 0 && grows_loop_image(r))
		memcpy(vm, here.vm, sizeof(vm));
	if (held && strcmp(here.vm, vm) != 0 && r->pauses < FREQ_PAUSES_HOLDER)
		return freq_pause(r);
	if (!r->leasing && !held) {
		if (r->m->handoffs && !csv_handoffs_may_take(r->m->handoffs, r->attr.ref.ino))
			return CSV_LEASED; /* H3: a handoff decides whose it is */
		/* A QEMU that waits for a migration opens what the same VM still uses at the source. */
		err = freq_is_incoming(r) ? CSV_OK : inuse_check_data(r);
		if (err != CSV_OK)
			return err;
	}
	err = csv_lease_open(r->m->leases, &r->op, r->attr.ref, r->attr.lease, vm, &r->lease, &why);
	if (err == CSV_OK && r->leasing) /* home, where others find whose it is (csv_lease_peek) */
		err = csv_journal_sync_res(&r->m->fs, csv_res(CSV_RES_LEASE, r->attr.ref.ino));
	r->leasing = err == CSV_WAIT;
	if (r->lease && !(held && r->view.node))
		r->m->view_ops->doubt(r->m->views, r->attr.ref.ino);
	if (err == CSV_LEASED)
		csv_warn("inode %llu, process %u of VM %s: open for writing refused: %s",
			 (unsigned long long)r->attr.ref.ino, r->pid, vm, why.text);
	return err;
}

enum csv_err freq_unlease(struct csv_freq *r)
{
	enum csv_err err = csv_lease_close(r->m->leases, &r->op, r->lease);

	if (err != CSV_WAIT)
		r->lease = NULL;
	return err;
}

bool freq_leased_elsewhere(struct csv_freq *r)
{
	struct csv_lease l;

	return !csv_lease_held(r->m->leases, r->attr.ref, NULL) &&
	       csv_lease_peek(&r->m->fs, r->attr.ref, r->attr.lease, &l) == CSV_OK && l.mode != CSV_LEASE_NONE &&
	       csv_lease_alive(r->m->leases, &l);
}
