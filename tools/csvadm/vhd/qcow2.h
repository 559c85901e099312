/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vhd resize for a qcow2 image. qemu-img or the VM's QEMU changes the file. */
#ifndef CSV_TOOLS_VHD_QCOW2_H
#define CSV_TOOLS_VHD_QCOW2_H

#include "tools/csvadm/vhd/chain.h"

struct csv_call;
struct csv_vm_target;

#define CSV_QCOW2 "qcow2"

/*
 * Whether `path` is to be used as a qcow2 image: `given` (the value of --format, or NULL) says so, or else both its name
 * and its content do.
 */
bool csv_qcow2_is_meant(const char *path, const char *given);
/*
 * Reads the size of the disk in bytes. `file` is the image, opened as a raw disk for looking only. INVAL: it is no qcow2
 * image, or has an external data file.
 */
enum csv_err csv_qcow2_size(const struct csv_chain *file, uint64_t *size, struct csv_why *why);
/* Enlarges the disk to `size` bytes. vm: the one that writes it, or NULL. BUSY: it is in use. */
enum csv_err csv_qcow2_grow(struct csv_call *c, const struct csv_chain *file, const struct csv_vm_target *vm,
			    uint64_t size);

#endif
