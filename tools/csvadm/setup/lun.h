/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A LUN as /etc/fstab names it. */
#ifndef CSV_TOOLS_SETUP_LUN_H
#define CSV_TOOLS_SETUP_LUN_H

#include <limits.h>

#include "fs/disk/super.h"
#include "lib/host/lun_record.h"

/*
 * A name for the LUN that is still right after a reboot: a URL as it is, a file by its absolute path, and a kernel
 * disk by a link in /dev/disk/by-id. NOENT: there is no such file, or the disk has no such link.
 */
enum csv_err csv_lun_stable_name(const char *lun, char name[PATH_MAX], struct csv_why *why);

#endif
