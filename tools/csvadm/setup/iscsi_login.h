/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The sessions of open-iscsi with a portal, and their disks. */
#ifndef CSV_TOOLS_SETUP_ISCSI_LOGIN_H
#define CSV_TOOLS_SETUP_ISCSI_LOGIN_H

#include "tools/csvadm/setup/iscsi_record.h"

#define CSV_DISK_NAME_SIZE 32

/* Logs in unless there is a session, and waits for the LUN. `disk` gets its name in the kernel, such as "sdb". */
enum csv_err csv_iscsi_log_in(struct csv_ledger *l, const struct csv_portal *p, const struct csv_accounts *accounts,
			      int lun, char disk[CSV_DISK_NAME_SIZE]);
bool csv_iscsi_is_logged_in(const struct csv_portal *p);
/* Undoes a change of the kind "session". BUSY: something uses a disk of the session, or /etc/fstab names one. */
enum csv_err csv_iscsi_log_out(struct csv_call *c, const json_t *change);
/* Waits until udev has made its links and closed the disks. */
void csv_udev_settle(void);

#endif
