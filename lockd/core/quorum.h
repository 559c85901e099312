/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Quorum: what corosync says on this node, and what the members have reported (quorum.c). */
#ifndef CSV_LOCKD_QUORUM_H
#define CSV_LOCKD_QUORUM_H

#include "lockd/core/machine.h"
#include "lockd/core/wire.h"

/* What corosync on one node says about one ring. */
struct csv_verdict {
	uint64_t ring; /* its sequence number; 0: there is no verdict */
	bool quorate;
};

/* The rule of version 8 for one configuration: members have quorum if their votes add up to `need`. */
struct csv_quorum_count {
	uint64_t need;
	uint32_t votes[CSV_NODES_MAX]; /* of conf[i] */
};

/* A member's last QUORUM message since the START that counts. */
struct csv_quorum_report {
	struct csv_verdict verdict;
	bool minority; /* the sender's last quorate view had at most half of the configured votes */
	struct csv_quorum_count count; /* by the sender's node list */
};

struct csv_quorum {
	/* Known to this node only. */
	struct csv_verdict own;	 /* the latest; it may be for an earlier or a later ring than `ring` */
	struct csv_verdict sent; /* in our last report since the START */
	bool lapsed;		 /* since the last view, other nodes may have had quorum without us */
	bool minority;		 /* for our reports */
	unsigned nreporters;	 /* members whose running csvlockd has sent a report at any time */
	uint32_t reporter[CSV_NODES_MAX];

	/* The same on all members at the same place in the message order. */
	uint64_t ring;					/* in which messages are delivered now; 0: not told yet */
	struct csv_quorum_report report[CSV_NODES_MAX]; /* of conf[i] */
	uint64_t reporting;				/* bit i: a report since the START says that conf[i] reports */

	/* The same on all members of one line of state. */
	bool followed; /* the last view took its quorum from corosync */

	/* The node list as a csvlockd of version 8 has it: that one never reads it again. */
	unsigned nfixed;
	struct csv_machine_node fixed[CSV_NODES_MAX];
	bool fixed_two_node;
};

void csv_quorum_init(struct csv_machine *m);

/* ---- events ---- */
void csv_quorum_ring(struct csv_machine *m, uint64_t ring);
void csv_quorum_verdict(struct csv_machine *m, struct csv_verdict verdict);
void csv_quorum_nodes(struct csv_machine *m, const struct csv_machine_cfg *cfg);
void csv_quorum_deliver(struct csv_machine *m, uint32_t sender, struct csv_rbuf *r);

/* ---- the steps of forming a view ---- */
void csv_quorum_conf(struct csv_machine *m); /* a CONF has set m->conf */
void csv_quorum_begin(struct csv_machine *m);
/* Sends this node's verdict if it is new. False: corosync has given none for this ring yet, so HELLO must wait. */
bool csv_quorum_report(struct csv_machine *m);
/* What HELLO says: whether the state has had quorum without a break. */
bool csv_quorum_continuous(const struct csv_machine *m);
/* All HELLOs are there and the version is agreed: sets m->quorate. False: the ring has changed; begin again. */
bool csv_quorum_decide(struct csv_machine *m);
/* Whether two lines of state that meet in this view may both have had quorum. */
bool csv_quorum_maybe_split(const struct csv_machine *m);
void csv_quorum_formed(struct csv_machine *m);

/* ---- questions ---- */
/* Whether corosync on this node says "quorate" for the current ring. Otherwise the node fences and grants nothing. */
bool csv_quorum_confirmed(const struct csv_machine *m);
/* Whether the votes of these members (bit i: conf[i]) evict another one. */
bool csv_quorum_evicts(const struct csv_machine *m, uint64_t voters);
/* A node's votes in the fixed list. */
uint32_t csv_quorum_fixed_votes(const struct csv_machine *m, uint32_t nodeid);

#endif
