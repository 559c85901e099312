/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Proxmox VE starts all processes of the VM 100 in the control group qemu.slice/100.scope, which only root can enter. */
#ifndef CSV_LIB_VM_SCOPE_H
#define CSV_LIB_VM_SCOPE_H

#include <sys/types.h>

#include "csv/limits.h"
#include "lib/host/program.h"

#define CSV_SCOPE_PREFIX "pve-"

/* The name pve-100, for any process there. */
bool csv_scope_of(pid_t thread, char vm[CSV_VMNAME_MAX + 1]);
/* The same only for QEMU, its tools and swtpm.  Others, such as virtiofsd, open files that are no disks. */
bool csv_scope_name(pid_t thread, char vm[CSV_VMNAME_MAX + 1]);
/* Whether this is the name of a VM of Proxmox VE. */
bool csv_scope_is_vm(const char *vm);

/* What the storage plugin has declared a file to be (vm/owner.h). */
enum csv_declared { CSV_UNDECLARED, CSV_DECLARED_DISK, CSV_DECLARED_TPM, CSV_DECLARED_CLOUDINIT };
/* By its word in the record.  An unknown word gives CSV_UNDECLARED. */
enum csv_declared csv_declared_role(const char *word);

/*
 * A process of this node that has the role and belongs to the VM, by its scope or its badge (badge.h), or 0.  It need
 * not have a file of a volume open.  If the process `likely` fits, /proc is not searched.
 */
pid_t csv_scope_find(const char *vm, enum csv_program_role role, pid_t likely);

#endif
