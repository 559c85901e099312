/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The disks of csvadm vm create: examining an existing one, and filling a new file. */
#ifndef CSV_TOOLS_VM_DISK_H
#define CSV_TOOLS_VM_DISK_H

#include <stdint.h>

#include "tools/csvadm/csvadm.h"

/* The values of a [disk] section. */
struct csv_vm_disk_type {
	const char *format;
	uint64_t size; /* of a raw disk that needs one, such as a fixed VHD under another name; otherwise 0 */
	bool shared;
	uint32_t sector_size, physical_sector_size; /* 0 unless it is a VHD or VHDX */
	char serial[21];			    /* the start of the ID that Hyper-V shows a guest, or empty */
};

/*
 * For a disk that is to be used where it lies. `from_hyperv` selects the advice of vm import. INVAL: a VM cannot use
 * this format. DAMAGED: it or a parent is damaged, as after an interrupted copy.
 */
enum csv_err csv_vm_disk_examine(const char *path, bool from_hyperv, struct csv_vm_disk_type *type,
				 struct csv_why *why);
/*
 * Copies a VHD or VHDX with its parents, or an image of any format that qemu-img reads, into the file `to`, in `format`.
 * `to` may be a path in /proc, and `name` is that file's path on the volume. All paths are absolute.
 */
enum csv_err csv_vm_disk_import(struct csv_call *c, const char *from, const char *to, const char *name,
			       const char *format);
/* Makes the file `to` a differencing child of a VHD or VHDX. The paths are as for an import. */
enum csv_err csv_vm_disk_derive(struct csv_call *c, const char *template, const char *to, const char *name);

#endif
