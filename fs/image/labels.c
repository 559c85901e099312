/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * With its default settings libvirt gives an image to QEMU's user when a domain starts, and takes it back when the
 * domain ends.  It does not know that csvfs is shared, so it also does both in a migration, while the VM uses the
 * image on the other node.  Two rules make that harmless.  They apply to libvirt's daemons and to no other program.
 */
#include "fs/image/labels.h"

#include <fcntl.h>

#include "fs/handoff/handoff.h"
#include "fs/image/steps.h"
#include "fs/lease/lease.h"
#include "fs/lease/vm.h"
#include "lib/host/program.h"

/*
 * A forked child of the daemon opens each image with O_RDWR, only because a write lock needs that.  With a lease it
 * would be refused during a migration, and its late RELEASE could keep the lease from the QEMU that comes next.
 * Our lock manager opens a direct disk in such a child too, but with O_DIRECT.
 */
void labels_adjust_open(struct csv_freq *r)
{
	if ((r->u.open.flags & (O_ACCMODE | O_CREAT | O_TRUNC | O_DIRECT)) == O_RDWR &&
	    freq_role(r) == CSV_PROGRAM_LIBVIRT &&
	    csv_program_role_by_name(csv_program_parent((pid_t)r->pid)) == CSV_PROGRAM_LIBVIRT)
		r->u.open.flags = (r->u.open.flags & ~O_ACCMODE) | O_RDONLY;
}

/*
 * QEMU opens its disks again to resume, to take a snapshot or to run a block job, so it must stay their owner.  libvirt
 * ignores EPERM here, which it also gets from NFS with root_squash.  An image of root has not been given to QEMU yet.
 */
enum csv_err labels_check_chown(struct csv_freq *r)
{
	struct csv_lease l;

	TRY(csv_getattr(&r->ctx, r->ref, &r->attr));
	if (!r->attr.lease || !r->attr.uid || !r->m->handoffs || freq_role(r) != CSV_PROGRAM_LIBVIRT)
		return CSV_OK;
	if ((!(r->u.set.what & CSV_SET_UID) || r->u.set.to.uid == r->attr.uid) &&
	    (!(r->u.set.what & CSV_SET_GID) || r->u.set.to.gid == r->attr.gid))
		return CSV_OK; /* as for swtpm's files at each start, where libvirt does not ignore an error */
	if (!csv_handoffs_may_take(r->m->handoffs, r->ref.ino))
		return CSV_PERM; /* it is being handed over */
	TRY(image_lease_now(r, &l));
	if (!csv_lease_alive(r->m->leases, &l) || !csv_vm_is_name(l.vm))
		return CSV_OK;
	if (l.nodeid == r->m->nodeid && r->pauses < FREQ_PAUSES_RELEASE)
		return freq_pause(r);
	return CSV_PERM;
}
