/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Files that come with a VM and are no disks. Any file can be read as a raw disk, so nothing else would notice. */
#ifndef CSV_TOOLS_VM_NON_DISK_H
#define CSV_TOOLS_VM_NON_DISK_H

#include "tools/csvadm/vhd/format.h"

/* INVAL for an archive, a compressed file or the description of a VM, unless it is named as a raw disk or container. */
enum csv_err csv_vm_refuse_non_disk(const char *path, const struct csv_format_guess *guess, struct csv_why *why);

#endif
