/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_TOOLS_VM_DELETE_H
#define CSV_TOOLS_VM_DELETE_H

#include "tools/csvadm/csvadm.h"

/* Removes a definition that no VM runs from, with its own files.  c->result gets {name, removed, kept}. */
enum csv_err csv_vm_delete_files(struct csv_call *c, const char *definition, const char *name);

#endif
