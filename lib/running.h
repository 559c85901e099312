/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The VMs that vm-launch and libvirt run on this node. Only files below /run are read, so a hung volume blocks nobody. */
#ifndef CSV_LIB_RUNNING_H
#define CSV_LIB_RUNNING_H

#include <stdbool.h>

/* Who has started a VM. These words appear in csvadm's output and in a node's facts. */
#define CSV_MANAGER_LAUNCH "vm-launch"
#define CSV_MANAGER_LIBVIRT "libvirt"
#define CSV_MANAGER_OTHER "other"

/* run_dir NULL: CSV_RUN_DIR or /run/csvfs. */

/* Whether a QEMU has its monitor where vm-launch puts that of this VM. */
bool csv_vm_is_launched(const char *run_dir, const char *vm);
/* Calls fn for each VM that vm-launch or libvirt runs here, also for one that waits for a migration. */
void csv_running_each(const char *run_dir, void (*fn)(void *arg, const char *vm, const char *manager), void *arg);

#endif
