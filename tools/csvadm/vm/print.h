/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes the description of a new VM. Its own files lie in `dir`, under its name and these suffixes. */
#ifndef CSV_TOOLS_VM_PRINT_H
#define CSV_TOOLS_VM_PRINT_H

#include <stdio.h>

#include "tools/csvadm/vm/request.h"

#define CSV_VM_FIRMWARE ".firmware"
#define CSV_VM_NVRAM ".nvram"
#define CSV_VM_TPM_STATE ".tpm"

void csv_vm_print_definition(FILE *out, const struct csv_vm_request *r, const char *dir);
/* The same hardware as libvirt's XML, for a VM from Hyper-V. */
void csv_vm_print_domain(FILE *out, const struct csv_vm_request *r, const char *dir);

#endif
