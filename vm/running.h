/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The one place that finds the VMs of this node.  It reads only /run, /etc and /proc, so a volume that hangs blocks nobody.
 * run_dir NULL: CSV_RUN_DIR or /run/csvfs.
 */
#ifndef CSV_VM_RUNNING_H
#define CSV_VM_RUNNING_H

#include <sys/types.h>

/* Who has started a VM. These words appear in csvadm's output and in a node's facts. */
#define CSV_MANAGER_LAUNCH "vm-launch"
#define CSV_MANAGER_LIBVIRT "libvirt"
#define CSV_MANAGER_OTHER "other"

/* Whether a QEMU has its monitor where vm-launch puts that of this VM. */
bool csv_vm_is_launched(const char *run_dir, const char *vm);
/* The QEMU that vm-launch has started for this VM, or 0. */
pid_t csv_vm_qemu_pid(const char *run_dir, const char *vm);
/* The QEMU of a libvirt domain, or 0. */
pid_t csv_domain_qemu_pid(const char *domain);
/* Whether libvirt has the definition of any domain on this node.  libvirt need not run. */
bool csv_domains_defined(void);
/* Calls fn for each VM that vm-launch or libvirt runs here, also for one that waits for a migration. */
void csv_running_each(const char *run_dir, void (*fn)(void *arg, const char *vm, const char *manager), void *arg);
/*
 * Calls fn for each QEMU that has a file open on a cluster volume of this node, whoever has started it and in whatever
 * mount namespace it runs.  name is the guest's name from the option -name, or empty.
 */
void csv_qemus_each(const char *run_dir, void (*fn)(void *arg, pid_t pid, const char *name), void *arg);

#endif
