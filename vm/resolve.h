/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The one place that decides which files a VM's definition means (docs/internals/VM.md).  C programs call it directly.
 * vm-launch, libvirt's hook and platform plugins get the same result as JSON from csv-vm-parse.
 */
#ifndef CSV_VM_RESOLVE_H
#define CSV_VM_RESOLVE_H

#include "vm/disk.h"

/* A file that the definition does not name is NULL.  The devices are in the order in which the guest sees them. */
struct csv_vm {
	struct csv_vm_resolver r; /* r.err is set if vm-launch would refuse the files */
	struct csv_vmdef def;
	struct csv_vm_file *definition;
	struct csv_vm_origin origin; /* of the names in the definition */
	struct csv_vm_file *kernel, *initrd, *firmware, *nvram, *tpm;
	struct csv_vm_file **cdroms;
	struct csv_vm_disk *disks;
	unsigned ncdroms, ndisks;
};

/*
 * Resolves the definition `path` as far as that is possible.  It skips unknown sections and keys.  `flags` are those of
 * enum csv_vm_flag.  It fails only if the definition cannot be read, with the errors of csv_vmdef_read().  The caller
 * frees *vm in any case, and should do so soon, because it holds descriptors on the volume.
 */
enum csv_err csv_vm_resolve(const char *path, unsigned flags, struct csv_vm *vm, struct csv_why *why);

/* What only a start needs. */
struct csv_vm_start {
	const char *boot_dir; /* where else a kernel or firmware may lie */
	const char *sha256;   /* the hash that the text must have, in hexadecimal; may be NULL */
	csv_warn_fn *warn;
	const char *original, *snapshot; /* as in struct csv_vm_resolver; NULL for a real start */
};

/* The same for a start, which refuses anything unknown.  Each failure is in vm->r, and vm->def may then be empty. */
void csv_vm_resolve_start(const char *path, const struct csv_vm_start *start, struct csv_vm *vm);

/*
 * INVAL if somebody can make the VM use a disk that they could not use themselves.  Every command that changes the
 * disks of a definition must call this first, or refuse all of vm->r's problems.
 */
enum csv_err csv_vm_check_rights(const struct csv_vm *vm, struct csv_why *why);
void csv_vm_free(struct csv_vm *vm);

#endif
