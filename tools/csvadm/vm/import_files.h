/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Whether an imported VM may have its files. Root writes the new definition, but whoever can change Hyper-V's
 * configuration has chosen what it names. So the resolver judges the files as if that were the definition.
 */
#ifndef CSV_TOOLS_VM_IMPORT_FILES_H
#define CSV_TOOLS_VM_IMPORT_FILES_H

#include "tools/csvadm/vm/request.h"
#include "vm/files.h"

/*
 * `vm` is as vm/hyperv/cli.py describes it. Its drives are the first devices of the request, and have been examined.
 * `r` starts as all zeros, and then holds the files until the caller frees its arena, also after an error.
 * INVAL: somebody has chosen a file that they may not use. BUSY: another VM has one of the disks.
 */
enum csv_err csv_vm_import_check_files(struct csv_call *c, const struct csv_vm_request *request, const json_t *vm,
				       const char *volume, struct csv_vm_resolver *r);
/* Records that the new VM owns its disks (owner.h), so that vm delete and vm move take them. A failure is a warning. */
void csv_vm_import_record(struct csv_call *c, const struct csv_vm_request *request, const json_t *vm,
			  struct csv_vm_resolver *r);
/*
 * What vm/hyperv/libvirt.py needs to define the domain whose files `r` holds. `definition` is the domain's XML file.
 * The caller drops the result. NULL: c->why says why not.
 */
json_t *csv_vm_import_order_domain(struct csv_call *c, const struct csv_vm_request *request, const char *definition,
				   struct csv_vm_resolver *r);

#endif
