/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Which VM a process belongs to: the name registered for it or for one of its ancestors (vm-launch, a hook's prepare,
 * the libvirt plugin: VM_SET records), else that of its badge (lib/vm/badge.h), else "pid:starttime", which names a
 * process for ever on this host.
 */
#ifndef CSV_LOCK_VM_H
#define CSV_LOCK_VM_H

#include <stdbool.h>
#include <stdint.h>

#include "csv/err.h"
#include "csv/limits.h"

struct csv_vms;
enum csv_err csv_vms_new(struct csv_vms **v);
void csv_vms_free(struct csv_vms *v);
/* The process that a thread belongs to: FUSE names the thread that asks. A thread that is gone is taken for a process. */
uint32_t csv_process_of(uint32_t tid);
/* Registers; an empty name takes the registration away. A dead process's registration counts for nobody. */
enum csv_err csv_vm_set(struct csv_vms *v, uint32_t pid, const char *name);
/* pid: as in the FUSE request, a thread will do. Never fails; a process that is gone is "pid:0". */
void csv_vm_of(struct csv_vms *v, uint32_t pid, char vm[CSV_VMNAME_MAX + 1]);
/* The same; false if the process belongs to no registered VM, and then `vm` says nothing. Faster if there is none. */
bool csv_vm_registered(struct csv_vms *v, uint32_t pid, char vm[CSV_VMNAME_MAX + 1]);
/* Whether `vm`, as csv_vm_of() gives it on any node, is a registered name and not "pid:starttime". */
bool csv_vm_is_name(const char *vm);

/* For a successor.  `saved` is the state of a reload, or NULL after a crash. */
struct csv_state;
void csv_vms_save(struct csv_vms *v, struct csv_state *saved);
enum csv_err csv_vms_inherit(struct csv_vms *v, struct csv_state *saved);

#endif
