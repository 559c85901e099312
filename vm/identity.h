/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The users that QEMU and swtpm run as.  Both open files later by name: swtpm its state, and QEMU the targets of
 * snapshots, mirrors and hot-plugging.  So they run as the least privileged user who controls the VM, and the kernel
 * checks those opens.  Each function needs a VM that was resolved without a problem.
 */
#ifndef CSV_VM_IDENTITY_H
#define CSV_VM_IDENTITY_H

#include "vm/resolve.h"

struct csv_vm_identity {
	const struct csv_user *user;
	bool override;	     /* root keeps CAP_DAC_OVERRIDE, to open a file of another user */
	const char *problem; /* why the program cannot run; `user` is then NULL */
};

struct csv_vm_identity csv_vm_qemu_identity(struct csv_vm *vm);
/* The VM has a TPM. */
struct csv_vm_identity csv_vm_swtpm_identity(struct csv_vm *vm);
/* Whether the process can open the file by name, and nobody with fewer rights can redirect that name. */
bool csv_vm_may_use_name(struct csv_vm *vm, const struct csv_vm_identity *process, const struct csv_vm_file *file);

#endif
