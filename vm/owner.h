/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The record of who owns a file and who uses it: CSV_XATTR_OWNER, a JSON object with any of these keys.
 *
 *   vm, vm_folder        the owner's name, and the inode of the folder that holds its definition
 *   vm_uuid              vm import has given the file to that VM, which overrides the two keys above
 *   domain, domain_uuid  a libvirt domain has used it
 *   definitions          of VMs outside the folder vms that have used it: an inode by each path from the volume's root
 *   guest, role          Proxmox VE's storage plugin has declared it for that VM: disk, tpm or cloudinit
 *
 * vm/launch/owner.py writes a domain and definitions.  The folder's inode identifies the owner because it survives an editor, mv
 * and another mount point, and a copy of the folder gets a new one.  A UUID is copied too, and is optional.
 */
#ifndef CSV_VM_OWNER_H
#define CSV_VM_OWNER_H

#include <jansson.h>

#include "vm/resolve.h"

/* An empty object if the file has no record of its own. The caller drops it. NULL: errno says why it is unknown. */
json_t *csv_vm_owner_read(const char *path);
/* Adds the keys to the file's record. false: errno says why not. */
bool csv_vm_owner_add(const struct csv_vm_entry *file, json_t *keys);
/* Records the VM of Proxmox VE that uses the file, and the role, unless both are there. false: errno says why not. */
bool csv_vm_owner_declare(const char *path, const char *guest, const char *role);

/* Whether the record names the VM and the folder of its definition. */
bool csv_vm_owner_is(const struct csv_vm *vm, const json_t *record);
/* Whether the record names another VM, and not just this one before it got a new name or a new folder. */
bool csv_vm_owner_is_stranger(const struct csv_vm *vm, const json_t *record);
/* Whether the folder of the definition has the VM's name. */
bool csv_vm_has_named_folder(const struct csv_vm *vm);
/* Whether a file of vm->r.files is of a kind that a VM can own. */
bool csv_vm_may_own(const struct csv_vm *vm, const struct csv_vm_file *file);
/* Whether the VM owns a file that it uses.  `record` is that file's, and may be NULL. */
bool csv_vm_owns(const struct csv_vm *vm, const char *path, const json_t *record);
/* The name of the VM from which this one has borrowed the file, or NULL.  It lies in `record`. */
const char *csv_vm_other_owner(const struct csv_vm *vm, const char *path, const json_t *record);

/*
 * Writes the record of each file that the VM owns, unless it is there.  A failure, as on a full or read-only volume,
 * is ignored, because csv_vm_owns() then gives the same answer for as long as nothing is renamed.
 */
void csv_vm_record_owner(const struct csv_vm *vm);
/* Gives the file of a new checkpoint the owner of its disk, but not the disk's users.  A failure is ignored. */
void csv_vm_inherit_owner(const char *disk, int checkpoint);
/* For a VM that is about to be deleted.  Another VM can then become the owner of the files that stay. */
void csv_vm_release_files(const struct csv_vm *vm);

#endif
