/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Direct disks that wait. QEMU does not know of that, and reports their guest as running. */
#ifndef CSV_TOOLS_VM_WAITING_H
#define CSV_TOOLS_VM_WAITING_H

#include "tools/csvadm/csvadm.h"

/*
 * Warns of each direct disk of a VM on this node that has stopped or lost its process, or whose request csvfs keeps
 * retrying. It waits up to two seconds for a csvfs that does not answer. BUSY, with `why`: a disk will not continue by
 * itself. One that waits for space does.
 */
enum csv_err csv_vm_check_direct_disks(struct csv_call *c, const char *vm, struct csv_why *why);

#endif
