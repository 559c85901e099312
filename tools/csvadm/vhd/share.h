/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Makes a disk one that several VMs may write at once. */
#ifndef CSV_TOOLS_VHD_SHARE_H
#define CSV_TOOLS_VHD_SHARE_H

#include "lib/vhd/vhd.h"
#include "tools/csvadm/csvadm.h"

/* INVAL unless a disk of this format and type can be shared. */
enum csv_err csv_share_check(enum csv_vhd_format format, enum csv_vhd_type type, struct csv_why *why);
/* Writes zeros into the holes of `path`, and shares it. Its content stays the same at every moment. */
enum csv_err csv_share(const char *path, struct csv_why *why);

#endif
