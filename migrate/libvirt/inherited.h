/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Descriptors that the lock manager opens in the process that is about to become QEMU.  QEMU does not know of them, and
 * so they last exactly as long as the domain does.  The process has the VM's name by then.
 */
#ifndef CSV_LIBVIRT_INHERITED_H
#define CSV_LIBVIRT_INHERITED_H

#include <limits.h>

#include "migrate/libvirt/domain.h"

/*
 * For a domain without a lease, because all its disks are shared.  BUSY: it runs on another node, and `arrives` does
 * not say that it migrates here.
 */
enum csv_err csv_domain_lock_shared(const struct csv_domain *dom, bool arrives, struct csv_why *why);

/* The domain's swtpm, if its state is on a volume; otherwise 0.  `lock` gets the path of its lock file. */
pid_t csv_domain_find_tpm(const struct csv_domain *dom, char lock[PATH_MAX]);
/*
 * Makes that file one of the VM's images, so that swtpm's lock moves in a handoff, and has csvfs protect the state.
 * libvirt takes csvfs for a local filesystem, and would delete the state on the node that a migration leaves behind.
 */
enum csv_err csv_domain_hold_tpm(const struct csv_domain *dom, char lock[PATH_MAX], struct csv_why *why);

/*
 * Opens each direct disk, and lets the process at its socket copy that descriptor (vm/direct).  So the disk
 * is QEMU's, although QEMU never opens it, and although AppArmor may take the descriptor away from it.
 */
enum csv_err csv_domain_open_direct(const struct csv_domain *dom, struct csv_why *why);
/* Refuses an image that the domain also uses as another direct disk.  QEMU takes no lock that would show that. */
enum csv_err csv_domain_check_direct(const struct csv_domain *dom, struct csv_why *why);

/* For a restore: a socket that QEMU never reads, so descriptors sent to it stay open (vm/libvirt_hook/saved.py). */
void csv_domain_open_holder(const struct csv_domain *dom);

#endif
