/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The version of csvfs that each node's csvlockd runs, and whether the node is drained, for csvadm node list.
 *
 * Each csvlockd announces both in the group of facts.c whenever they or that group's members change, and remembers
 * what the others announce.  So a list never waits for another node.  This is not replicated state, and needs no
 * quorum.
 */
#ifndef CSV_LOCKD_VERSIONS_H
#define CSV_LOCKD_VERSIONS_H

#include <stddef.h>
#include <stdint.h>

#include "csv/proto.h"

/* The group's members have changed, so this node's version must be announced again. */
void csv_versions_repeat(void);
/* Sends the announcement, if it has changed or corosync has not taken it yet. */
void csv_versions_send(void);
/* An announcement from the group.  A malformed one makes the node's version unknown. */
void csv_versions_take(uint32_t nodeid, const char *body, size_t len);
/* The node's csvlockd has left the group.  Its successor may be too old to announce a version. */
void csv_versions_left(uint32_t nodeid);
void csv_versions_forget(void);
/* Sets the version, and adds the flags, that the node has announced. */
void csv_versions_describe(struct csv_msg_node *node);

#endif
