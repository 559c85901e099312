/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_LIB_PROGRAM_H
#define CSV_LIB_PROGRAM_H

#include <limits.h>
#include <stdbool.h>
#include <sys/types.h>

#include "csv/limits.h"

/* A program of ours beside the running one if it is there (build folder, /usr/sbin), else its bare name, for execvp(3). */
void csv_find_program(const char *name, char path[PATH_MAX]);
/*
 * Path of an administrator's hook, in CSV_HOOK_DIR or /etc/csvfs/hooks.  False: it must not be run: it is not there, or others
 * than root and we could change it or its folder.
 */
bool csv_find_hook(const char *name, char path[PATH_MAX]);
/* Whether the thread's program is a QEMU that runs guests (qemu-system-*, qemu-kvm, kvm). False if that cannot be found out. */
bool csv_program_is_qemu(pid_t thread);
/* The same for qemu-img, qemu-io, qemu-nbd and qemu-storage-daemon. */
bool csv_program_is_qemu_tool(pid_t thread);
/* Whether it is one of those, in a role in which it changes a backing file with the overlays in mind. */
bool csv_program_maintains_images(pid_t thread);
/* Whether it is one of the daemons in which libvirt's QEMU driver runs (libvirtd, virtqemud). */
bool csv_program_is_libvirt(pid_t thread);
bool csv_program_is_csvadm(pid_t thread);
/* qemu-img resize without --shrink. */
bool csv_program_grows_image(pid_t thread);
bool csv_program_rebases_image(pid_t thread);
/* mount and losetup. */
bool csv_program_attaches_loops(pid_t thread);
bool csv_program_is_storage_daemon(pid_t thread);
bool csv_program_is_mv(pid_t thread);
bool csv_program_is_swtpm(pid_t thread);
/* Whether it is QEMU, one of those tools, or swtpm. */
bool csv_program_is_of_vm(pid_t thread);
/* The parent of the thread's process, or 0 if that cannot be found out. */
pid_t csv_program_parent(pid_t thread);
/*
 * Whether the thread is of a QEMU that was started to wait for a live migration: one of its arguments is -incoming.  False
 * if that cannot be found out.
 */
bool csv_program_is_incoming(pid_t thread);
/*
 * Whether the kernel has on record that this QEMU runs a guest: KVM has executed guest code, or the process holds
 * QEMU's lock for writing on a disk.  The kernel does not know the locks on a csvfs volume.
 */
bool csv_program_runs_guest(pid_t pid);
/* The guest's name from the option -name of a QEMU; empty if there is none. */
void csv_program_guest_name(pid_t pid, char name[CSV_VMNAME_MAX + 1]);

#endif
