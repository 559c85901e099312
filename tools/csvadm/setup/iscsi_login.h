/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The sessions of open-iscsi with a portal, and their disks. */
#ifndef CSV_TOOLS_SETUP_ISCSI_LOGIN_H
#define CSV_TOOLS_SETUP_ISCSI_LOGIN_H

#include "tools/csvadm/setup/iscsi_record.h"

#define CSV_DISK_NAME_SIZE 32
#define CSV_ISCSI_SESSIONS "/sys/class/iscsi_session"
#define CSV_ISCSI_DISKS CSV_ISCSI_SESSIONS "/session%u/device/target*/*/block/*" /* a pattern for glob(3) */

/* The lowest id above `after` of a session with the portal, or 0. A record for each interface makes several. */
unsigned csv_iscsi_next_session(const struct csv_portal *p, unsigned after);
/* The multipath device, such as "dm-0", of which the disk at this path of sysfs is a path. */
bool csv_iscsi_map_of(const char *disk, char map[CSV_DISK_NAME_SIZE]);

/* Logs in unless there is a session, and waits for the LUN. `disk` gets its name in the kernel, such as "sdb". */
enum csv_err csv_iscsi_log_in(struct csv_ledger *l, const struct csv_portal *p, const struct csv_accounts *accounts,
			      int lun, char disk[CSV_DISK_NAME_SIZE]);
bool csv_iscsi_is_logged_in(const struct csv_portal *p);
/* Undoes a change of the kind "session". BUSY: something uses a disk of the session, or /etc/fstab names one. */
enum csv_err csv_iscsi_log_out(struct csv_call *c, const json_t *change);
/* Waits until udev has made its links and closed the disks. */
void csv_udev_settle(void);

#endif
