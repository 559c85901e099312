/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What a VM would find on a node: processor, memory, networks, volumes.  Any csvlockd can be asked for those of any
 * node.  Questions and answers go through a CPG group of their own: they are no part of the replicated state, and a
 * node that does not answer holds nobody up.
 */
#ifndef CSV_LOCKD_FACTS_H
#define CSV_LOCKD_FACTS_H

#include "lockd/daemon/daemon.h"

/* All of a node's facts: lines "key value", a key may come more than once (docs/internals/PROTOCOL.md). */
#define CSV_FACTS_MAX 16384u

/* This node's, into text of CSV_FACTS_MAX bytes, NUL included. What does not fit is left out, whole lines. */
void csv_facts_gather(struct csv_daemon *d, char *text);
/* Calls fn with each line "vm ..." that describes a VM of this node (facts_vms.c). */
void csv_facts_vms(struct csv_daemon *d, void (*fn)(void *arg, const char *line), void *arg);
/*
 * Copies what another node says, as far as it is lines of printable ASCII, each short enough for a record.  len: of
 * `from`, which has no NUL.
 */
void csv_facts_accept(const char *from, size_t len, char *text);

/* Joins the group; without it (logged) this node neither asks nor answers. */
void csv_facts_open(struct csv_daemon *d);
void csv_facts_close(struct csv_daemon *d); /* who waits is told NOCLUSTER */
/* NODE_FACTS: answered by FACT records and DONE, or TIMEOUT. */
void csv_facts_request(struct csv_peer *p, const struct csv_msg *msg);
void csv_facts_gone(struct csv_peer *p);

/* The kinds of message in the group.  A csvlockd ignores those that it does not know. */
enum csv_facts_kind {
	CSV_FACTS_ASK = 1,
	CSV_FACTS_ANSWER = 2,
	CSV_FACTS_PATH = 3,
	CSV_FACTS_VERSION = 4,
	CSV_FACTS_RESET_NOTICE = 5,
	CSV_FACTS_QUERY = 6,
	CSV_FACTS_REPLY = 7,
};
/* Multicasts a message of lockd/daemon/paths.c, versions.c or query.c, which share the group.  False: try again later. */
bool csv_facts_announce(enum csv_facts_kind kind, const void *body, size_t len);

#endif
