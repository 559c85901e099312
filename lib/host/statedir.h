/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a node keeps over a restart: files in CSV_STATE_DIR or /var/lib/csvfs. */
#ifndef CSV_LIB_STATEDIR_H
#define CSV_LIB_STATEDIR_H

#define CSV_STATE_PATH_MAX 512

/* The node is being emptied (csvadm node drain): no VM is to be started on it as long as this is there. */
#define CSV_STATE_DRAINED "drained"

/* Path of a file there; returns it. */
const char *csv_state_path(const char *name, char path[CSV_STATE_PATH_MAX]);

#endif
