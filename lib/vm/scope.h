/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Proxmox VE starts all processes of the VM 100 in the control group qemu.slice/100.scope, which only root can enter. */
#ifndef CSV_LIB_VM_SCOPE_H
#define CSV_LIB_VM_SCOPE_H

#include <sys/types.h>

#include "csv/limits.h"

/* Gives the name pve-100 to QEMU, its tools and swtpm there.  Others, such as virtiofsd, open files that are no disks. */
bool csv_scope_name(pid_t thread, char vm[CSV_VMNAME_MAX + 1]);

#endif
