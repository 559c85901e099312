/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps two commands from making VMs of one name, also on different volumes and nodes. */
#ifndef CSV_TOOLS_VM_CLAIM_H
#define CSV_TOOLS_VM_CLAIM_H

#include "tools/csvadm/csvadm.h"

/*
 * Claims the name for a VM in the existing folder `dir`.  The caller must look for a definition of that name afterwards.
 * BUSY: another command has the name.  Pass *lock to csv_vm_unclaim() after an error too.
 */
enum csv_err csv_vm_claim(struct csv_call *c, const char *dir, const char *name, int *lock);
/* Does nothing if `lock` is -1. */
void csv_vm_unclaim(const char *dir, int lock);

#endif
