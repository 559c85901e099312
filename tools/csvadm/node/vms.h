/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The VMs that use this node's volumes, in any run state. */
#ifndef CSV_TOOLS_VMS_H
#define CSV_TOOLS_VMS_H

#include "tools/csvadm/csvadm.h"

/* How a VM is present.  If several apply, the last one counts. */
enum csv_vm_presence {
	CSV_VM_ABSENT,
	CSV_VM_READS,	 /* it has files open, but writes no image */
	CSV_VM_WRITES,	 /* it has images open for writing, or csvadm migrate has left its migration unfinished */
	CSV_VM_ARRIVING, /* it is being migrated to this node */
};

/*
 * Finds the VMs of this node, whose name is `self`.  *vms is a JSON object that maps each VM's name to its presence, and
 * the caller drops it, also after an error.  UNREACH: csvlockd or a csvfs does not answer, so the list may lack VMs.
 */
enum csv_err csv_vms_find(struct csv_call *c, struct csv_client *cl, const char *self, json_t **vms);

enum csv_vm_presence csv_vm_presence(const json_t *vms, const char *vm);

#endif
