/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What csvadm vm reads from a definition. Each path is absolute and has no symbolic links. */
#ifndef CSV_TOOLS_VM_DEFINITION_H
#define CSV_TOOLS_VM_DEFINITION_H

#include <jansson.h>

#include "tools/csvadm/csvadm.h"

/* Who holds the lease of a disk. */
struct csv_vm_holder {
	char vm[64], node[64];
	bool takes_leases; /* a disk of the definition is not shared; also set if no holder is found */
};

/* Errors: NOENT (it cannot be read), INVAL. */
enum csv_err csv_vm_defined_name(const char *definition, char *name, size_t size, struct csv_why *why);
/* The same errors, and INVAL if the definition gives the VM another name. */
enum csv_err csv_vm_check_defined_name(const char *definition, const char *name, struct csv_why *why);
/* Whether a living node holds the lease of one of the definition's disks. */
bool csv_vm_find_holder(const char *definition, struct csv_vm_holder *holder);
/* BUSY if a disk of the definition is the parent of a VHD or VHDX. */
enum csv_err csv_vm_check_no_parent(struct csv_call *c, const char *definition);
/* Adds memory, cpus, accel, display, disks, cdroms and nics to `out`. After NOENT or INVAL, that may be incomplete. */
enum csv_err csv_vm_describe(const char *definition, json_t *out, struct csv_why *why);

#endif
