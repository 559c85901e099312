/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The socket on which a mount reports its statistics (lib/client/stats.h). */
#ifndef CSV_FS_STATS_SERVER_H
#define CSV_FS_STATS_SERVER_H

struct csv_mount;
struct csv_stats_server;

/* The mount is open. If the socket cannot be made, this logs a warning and returns NULL; the mount works without it. */
struct csv_stats_server *csv_stats_server_start(struct csv_mount *m);
/* Call it before the mount is closed. It accepts NULL. */
void csv_stats_server_stop(struct csv_stats_server *s);

#endif
