/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The files that qemu-img would read when it copies an image. */
#ifndef CSV_TOOLS_VM_SOURCES_H
#define CSV_TOOLS_VM_SOURCES_H

#include "csv/err.h"

/*
 * An image from elsewhere can name any file of this node as its backing file, extent or data file, and qemu-img would
 * copy that into the guest's disk. INVAL unless all of them are regular files in or below the image's own folder.
 * DAMAGED: one is a qcow2, VMDK or VDI image with errors, as after an interrupted copy.
 * `path` is absolute and has no symbolic links.
 */
enum csv_err csv_vm_sources_check(const char *path, struct csv_why *why);

#endif
