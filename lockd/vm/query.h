/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Questions that a node can answer only by waiting for a volume or a QEMU, as its csvlockd never does (L5).  So that
 * runs `csvadm --json node answer TOPIC`, and returns what it prints.  Only the topic comes over the wire, and csvadm
 * knows a fixed set of topics.  The messages go through the group of facts.c.
 */
#ifndef CSV_LOCKD_QUERY_H
#define CSV_LOCKD_QUERY_H

#include "lockd/daemon/daemon.h"

/* NODE_QUERY: answered by FACT records and DONE, or by an error.  The client sets its own time limit. */
void csv_query_request(struct csv_peer *p, const struct csv_msg *msg);
/* The bodies of CSV_FACTS_QUERY and CSV_FACTS_REPLY. */
void csv_query_take(struct csv_daemon *d, uint32_t sender, const char *body, size_t len);
void csv_query_take_reply(struct csv_daemon *d, uint32_t sender, const char *body, size_t len);
/* The node's csvlockd has left the group, so its reply will not come.  0: this node has left. */
void csv_query_left(uint32_t nodeid);
void csv_query_gone(const struct csv_peer *p);

#endif
