/* SPDX-License-Identifier: GPL-2.0-or-later */
/* VHD and VHDX files.  QEMU gets the view NAME@raw, in which csvfs presents the disk inside the container NAME. */
#ifndef CSV_VM_CONTAINER_H
#define CSV_VM_CONTAINER_H

#include "lib/vhd/vhd.h"
#include "vm/files.h"

struct csv_vm_container {
	const char *kind; /* such as "dynamic VHDX", or "damaged container" */
	enum csv_vhd_format format;
	uint64_t size; /* of the disk inside; 0 if the headers are damaged */
	uint32_t sector_size;
	bool is_fixed_vhd; /* only this kind has its data at the start of the file */
	bool in_use;	   /* somebody holds its lease */
	unsigned nparents;
	const char *parents[CSV_VHD_DEPTH_MAX]; /* real paths, the nearest one first */
	struct csv_why problem;			/* damaged headers, a missing or changed parent, or a loop */
};

/* Whether the name is that of a VHD or VHDX. */
bool csv_vm_has_container_name(const struct csv_vm_entry *entry);
/* Whether a guest has used it as a raw disk.  The mark also counts on a copy, which has the same guest's content. */
bool csv_vm_is_marked_raw(const struct csv_vm_entry *entry);
/* NULL if the filesystem has no views, or a real file has the view's name. */
struct csv_vm_entry *csv_vm_view_of(struct csv_vm_resolver *r, const struct csv_vm_entry *container);
/* The container, or NULL if the file is not a view. */
struct csv_vm_entry *csv_vm_behind_view(struct csv_vm_resolver *r, const struct csv_vm_entry *view);
/*
 * Reads the headers of a regular file with a container's name, and those of its parents.  It takes no lock.
 * NULL: the file has no signature, or it cannot be read, which is recorded as a problem.
 */
struct csv_vm_container *csv_vm_examine(struct csv_vm_resolver *r, const struct csv_vm_entry *entry);

#endif
