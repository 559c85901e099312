/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a qcow2 image says about itself (QEMU's docs/interop/qcow2), and how QEMU names a file. */
#ifndef CSV_VM_QCOW2_H
#define CSV_VM_QCOW2_H

#include <stdint.h>

#include "vm/files.h"

struct csv_qcow2 {
	uint64_t size;		     /* of the disk; 0 if the file is not a qcow2 image */
	const char *backing;	     /* the backing file, as csv_qemu_file_name() gives it; NULL: there is none */
	uint64_t backing_limit;	     /* the size option in that name, or 0 */
	bool backing_is_qcow2;	     /* otherwise it is raw */
	uint64_t l1_offset, l1_size; /* bytes */
};

/* Whether the file has the signature of qcow2, and not also that of a partition table, which fdisk adds to it. */
bool csv_qcow2_looks_unused_as_raw(const struct csv_vm_file *file);
/* Reads the header.  It records a problem for all that a VM may not use, such as an external data file. */
struct csv_qcow2 csv_qcow2_read(struct csv_vm_resolver *r, const struct csv_vm_file *file, const char *where);
/* Whether anything has been written to the image since it was created or committed.  An error counts as yes. */
bool csv_qcow2_holds_data(const struct csv_vm_file *file, const struct csv_qcow2 *header);

/*
 * QEMU writes "json:{...}" when a node has options that a file name cannot express, also into the header of a snapshot.
 * Returns the local file at the bottom of such a name, and sets *limit to its size option or 0.  Any other name is
 * returned as it is.
 */
const char *csv_qemu_file_name(struct csv_arena *arena, const char *name, uint64_t *limit);

#endif
