/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_TOOLS_VM_CREATE_H
#define CSV_TOOLS_VM_CREATE_H

#include "tools/csvadm/vm/request.h"

/*
 * Checks the request, fills in what it leaves open, and makes the VM unless `dry_run` is set. `definition` gets the path
 * of its definition, or of its XML for libvirt.
 */
enum csv_err csv_vm_create(struct csv_call *c, struct csv_vm_request *request, bool dry_run, char definition[PATH_MAX]);

#endif
