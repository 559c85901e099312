/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The record of who owns a file and who uses it: CSV_XATTR_OWNER, a JSON object with any of these keys.
 *
 *   vm_uuid              vm import has given the file to that VM, although it lies outside the VM's folder
 *   domain, domain_uuid  a libvirt domain has used it
 *   definitions          of VMs outside the folder vms that have used it: an inode by each path from the volume's root
 *
 * vm/launch/owner.py writes the last two when a VM starts, and for domains.h.
 */
#ifndef CSV_TOOLS_VM_OWNER_H
#define CSV_TOOLS_VM_OWNER_H

#include <jansson.h>
#include <limits.h>

#include "vm/files.h"

/* An empty object if the file has no record of its own. The caller drops it. NULL: errno says why it is unknown. */
json_t *csv_vm_owner_read(const char *path);
/* Adds the keys to the file's record. false: errno says why not. */
bool csv_vm_owner_add(const struct csv_vm_entry *file, json_t *keys);

enum csv_vm_listed {
	CSV_VM_NOT_LISTED,
	CSV_VM_LISTED,	    /* the definition still names the file */
	CSV_VM_LISTED_GONE, /* it has been renamed or removed by hand, so it may */
};

/*
 * Looks among the record's definitions for one that needs `path`. `root` is their volume. It leaves out `except`, which
 * may be NULL, also under an earlier name.
 */
enum csv_vm_listed csv_vm_owner_find_definition(const json_t *record, const char *root, const char *path,
						const struct csv_vm_entry *except, char definition[PATH_MAX]);
/* Takes a definition that is about to be removed out of the file's record. A failure only keeps the file for longer. */
void csv_vm_owner_drop_definition(const struct csv_vm_entry *file, const char *root,
				  const struct csv_vm_entry *definition);

#endif
