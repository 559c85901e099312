/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vhd resize for a disk that a running VM writes. */
#ifndef CSV_TOOLS_VM_RESIZE_H
#define CSV_TOOLS_VM_RESIZE_H

#include "tools/csvadm/vhd/chain.h"
#include "tools/csvadm/vm/target.h"

/* Whether a running VM holds the lease of the file. Then *vm is located. */
bool csv_vm_of_disk(struct csv_call *c, const char *path, struct csv_vm_target *vm);
/*
 * Grows the disk through its VM, so that the guest is told. `disk` is open for looking only. `driver` is the one that
 * QEMU must have for it: "qcow2", or else "raw". BUSY: the VM runs on another node or under another manager, and the
 * hint says what to run; or it migrates.
 */
enum csv_err csv_vm_resize(struct csv_call *c, const struct csv_vm_target *vm, const struct csv_chain *disk,
			   const char *driver, uint64_t size);

#endif
