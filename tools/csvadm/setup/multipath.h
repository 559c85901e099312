/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A LUN's device of dm-multipath. csvadm adds one file to /etc/multipath/conf.d, and never edits multipath.conf. */
#ifndef CSV_TOOLS_SETUP_MULTIPATH_H
#define CSV_TOOLS_SETUP_MULTIPATH_H

#include <limits.h>

#include "tools/csvadm/setup/iscsi_login.h"

/* Whether the administrator's settings make multipathd take this disk. */
bool csv_multipath_claims(const char *disk);
/* Makes a device of the disks, which must be paths to one LUN, and waits for it. `device` gets its lasting name. */
enum csv_err csv_multipath_add(struct csv_ledger *l, char disks[][CSV_DISK_NAME_SIZE], int count, char device[PATH_MAX]);
/* These undo the changes of the kinds "map" and "multipath-conf". BUSY: the device is open. */
enum csv_err csv_multipath_remove_map(struct csv_call *c, const json_t *change);
enum csv_err csv_multipath_remove_conf(struct csv_call *c, const json_t *change);

#endif
