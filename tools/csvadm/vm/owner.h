/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The definitions outside the folder vms that a file's record (vm/owner.h) lists as its users. */
#ifndef CSV_TOOLS_VM_OWNER_H
#define CSV_TOOLS_VM_OWNER_H

#include <jansson.h>
#include <limits.h>

#include "vm/owner.h"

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
