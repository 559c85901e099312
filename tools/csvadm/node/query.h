/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Has another node run `csvadm node answer TOPIC` (lockd/vm/query.h). Only root may ask. */
#ifndef CSV_TOOLS_NODE_QUERY_H
#define CSV_TOOLS_NODE_QUERY_H

#include "tools/csvadm/csvadm.h"

/*
 * Ask only a node that has the fact "queries". The caller drops *answer, which is NULL after an error. `why` speaks of
 * the node as "it". PROTO: this node's csvlockd is older than 0.4.0. Any other error may be that of the command.
 */
enum csv_err csv_query_node(const struct csv_call *c, uint32_t nodeid, const char *topic, int timeout_ms,
			    json_t **answer, struct csv_why *why);

#endif
