/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Space in /dev/shm for the csvlockd that follows a crash.  corosync needs some there for each connection, and on a full
 * /dev/shm another process may take what the crash has freed.  The space is a file without a name, which the supervisor
 * keeps open.  All of this is best effort.
 */
#ifndef CSV_LOCKD_RESERVE_H
#define CSV_LOCKD_RESERVE_H

void csv_reserve_open(void); /* in the supervisor */
/* Frees the space for one connection.  Call it just before connecting, so that others have little time to take it. */
void csv_reserve_spend(void);
void csv_reserve_fill(void); /* when all connections are made */

#endif
