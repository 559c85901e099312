/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Moves a process into a scope unit of its own, see systemd.scope(5). Otherwise it would be killed together with the
 * service or login session that started it, and in no particular order at shutdown.
 * dist/systemd/csvfs-storage.target describes the order. Users of this file link with -lsystemd.
 */
#ifndef CSV_LIB_SCOPE_H
#define CSV_LIB_SCOPE_H

#include <sys/types.h>

#include "csv/err.h"

enum csv_scope_kind { CSV_SCOPE_VOLUME, CSV_SCOPE_VM };

/*
 * Moves `pid` and waits until it has moved. `name` is the mount point or the VM, for the unit's description.
 * Does nothing and succeeds without systemd or without root. After a failure the process stays where it was.
 */
enum csv_err csv_scope_enter(enum csv_scope_kind kind, pid_t pid, const char *name, struct csv_why *why);

/* Whether systemd has started the calling process for a mount unit. */
bool csv_scope_in_mount_unit(void);
/* Whether systemd is shutting the host down. */
bool csv_scope_system_stops(void);

#endif
