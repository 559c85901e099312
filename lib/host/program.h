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

/*
 * What a program is to csvfs (docs/internals/DESIGN.md, "The caller's role").  Each role is one bit, so that `&` tests
 * for a group.
 */
enum csv_program_role {
	CSV_PROGRAM_OTHER = 1 << 0, /* also if it cannot be found out */
	CSV_PROGRAM_QEMU = 1 << 1,	 /* it runs guests */
	CSV_PROGRAM_QEMU_TOOL = 1 << 2,
	CSV_PROGRAM_QEMU_IMG = 1 << 3, /* with a command that has none of the next three roles */
	CSV_PROGRAM_MAINTAINER = 1 << 4,
	CSV_PROGRAM_REBASE = 1 << 5,
	CSV_PROGRAM_GROW = 1 << 6,
	CSV_PROGRAM_STORAGE_DAEMON = 1 << 7,
	CSV_PROGRAM_SWTPM = 1 << 8,
	CSV_PROGRAM_LIBVIRT = 1 << 9, /* a daemon in which libvirt's QEMU driver runs */
	CSV_PROGRAM_CSVADM = 1 << 10,
	CSV_PROGRAM_MV = 1 << 11,
	CSV_PROGRAM_LOOP = 1 << 12, /* it attaches loop devices */
};
/* These change a backing file with its overlays in mind. */
#define CSV_PROGRAMS_MAINTAINING \
	(CSV_PROGRAM_MAINTAINER | CSV_PROGRAM_REBASE | CSV_PROGRAM_GROW | CSV_PROGRAM_STORAGE_DAEMON)
/* These read images with QEMU's drivers. */
#define CSV_PROGRAMS_OF_QEMU (CSV_PROGRAM_QEMU | CSV_PROGRAM_QEMU_TOOL | CSV_PROGRAM_QEMU_IMG | CSV_PROGRAMS_MAINTAINING)
#define CSV_PROGRAMS_OF_VM (CSV_PROGRAMS_OF_QEMU | CSV_PROGRAM_SWTPM)

enum csv_program_role csv_program_role(pid_t thread);
/* The same without a look at the arguments, which can wait for the process.  Any qemu-img is CSV_PROGRAM_QEMU_IMG. */
enum csv_program_role csv_program_role_by_name(pid_t thread);
/* Whether the role is CSV_PROGRAM_QEMU. */
bool csv_program_is_qemu(pid_t thread);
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
