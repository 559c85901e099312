/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What csvlockd follows in corosync beside the group. If corosync goes, both call csv_driver_cluster_lost(). */
#ifndef CSV_LOCKD_COROSYNC_H
#define CSV_LOCKD_COROSYNC_H

#include "lockd/daemon/daemon.h"

/* ---- nodelist.c ---- */
/*
 * Fills d->conf.machine (all but nodeid) and d->conf.detect_ms from cmap, and updates them when corosync's
 * configuration changes.  NOCLUSTER: corosync does not answer or has no node list; INVAL: its timeouts are too long.
 * Call csv_nodelist_close() after a failure too.
 */
enum csv_err csv_nodelist_open(struct csv_daemon *d, struct csv_why *why);
void csv_nodelist_close(struct csv_daemon *d);
/* Whether the node is in the list, or was removed from it while csvlockd ran: the DLM may still want it fenced. */
bool csv_nodelist_knew(uint32_t nodeid);
/* Fills in the id that tells this cluster from others of the same name. */
void csv_nodelist_cluster_id(struct csv_msg_welcome *welcome);

/* ---- verdict.c ---- */
/* From the next turn of the loop, gives corosync's verdicts to the machine. NOCLUSTER: corosync does not answer. */
enum csv_err csv_verdict_open(struct csv_daemon *d, struct csv_why *why);
void csv_verdict_close(struct csv_daemon *d);
/* A new ring, and a new node list. They matter only if corosync has no quorum provider. */
void csv_verdict_ring(struct csv_daemon *d, uint64_t ring, const uint32_t *member, unsigned n);
void csv_verdict_recount(struct csv_daemon *d);

#endif
