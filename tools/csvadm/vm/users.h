/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The files that the defined VMs need. A volume's records miss a qcow2 image with another suffix. */
#ifndef CSV_TOOLS_VM_USERS_H
#define CSV_TOOLS_VM_USERS_H

#include "tools/csvadm/csvadm.h"

enum csv_vm_uses { CSV_VM_USES_ANY, CSV_VM_USES_BACKING /* only the backing files of qcow2 images */ };

/* Adds a file that no resolved definition names to the object `users`, with its qcow2 backing files. */
void csv_vm_add_chain(json_t *users, const char *path, json_t *name);
/* Adds to the object `users` each such path of one definition, with the value `name`. */
void csv_vm_add_uses(json_t *users, const char *definition, enum csv_vm_uses uses, json_t *name);
/*
 * Adds each such path with the name of one of its VMs. `except` is a definition, or NULL. The file's own record
 * (owner.h) knows further users. CSV_VM_USES_ANY brings those up to date with the libvirt domains of all nodes.
 */
enum csv_err csv_vm_find_users(struct csv_call *c, enum csv_vm_uses uses, const char *except, json_t *users);

#endif
