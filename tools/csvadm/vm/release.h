/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What can keep the disks of a VM busy after its QEMU has ended. run_dir NULL: CSV_RUN_DIR or /run/csvfs. */
#ifndef CSV_TOOLS_VM_RELEASE_H
#define CSV_TOOLS_VM_RELEASE_H

#include "lib/client/client.h"

/* Whether the VM has a handoff that is not committed yet. If so, *handoff is its record. */
bool csv_vm_find_handoff(const char *run_dir, const char *vm, struct csv_msg_ho *handoff);
/*
 * Waits until csvfs has released the disks of a VM whose QEMU has ended on this node. With `force` it cancels a handoff
 * that the VM has left behind, and sets *cancelled. BUSY: there is such a handoff, and `force` is not set.
 */
enum csv_err csv_vm_release(const char *run_dir, const char *vm, bool force, bool *cancelled, struct csv_why *why);

#endif
