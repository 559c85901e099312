/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The keys of csvfs.conf that the cluster commands maintain. All other lines of the file stay. */
#ifndef CSV_TOOLS_SETUP_SETTINGS_H
#define CSV_TOOLS_SETUP_SETTINGS_H

#include "csv/err.h"
#include "tools/csvadm/setup/coroconf.h"

/* An empty string means that the key is not set. */
struct csv_migration_conf {
	char address[CSV_CORO_ADDRESS_SIZE], tls[16];
};

/* INVAL: csvlockd would not start with this file. */
enum csv_err csv_settings_read(struct csv_migration_conf *m, struct csv_why *why);
enum csv_err csv_settings_write(const struct csv_migration_conf *m, struct csv_why *why);

#endif
