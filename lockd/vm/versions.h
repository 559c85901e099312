/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The version of csvfs that each node's csvlockd runs, for csvadm node list.
 *
 * Each csvlockd announces its version in the group of facts.c whenever that group's members change, and remembers what
 * the others announce.  So a list never waits for another node.  This is not replicated state, and needs no quorum.
 */
#ifndef CSV_LOCKD_VERSIONS_H
#define CSV_LOCKD_VERSIONS_H

#include <stddef.h>
#include <stdint.h>

/* The group's members have changed, so this node's version must be announced again. */
void csv_versions_repeat(void);
/* Sends the announcement, if corosync has not taken it yet. */
void csv_versions_send(void);
/* An announcement from the group.  A malformed one makes the node's version unknown. */
void csv_versions_take(uint32_t nodeid, const char *body, size_t len);
/* The node's csvlockd has left the group.  Its successor may be too old to announce a version. */
void csv_versions_left(uint32_t nodeid);
void csv_versions_forget(void);
/* What the node has announced, or "".  The text is valid until the next call of a function above. */
const char *csv_versions_of(uint32_t nodeid);

#endif
