/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The corosync that runs on this node. */
#ifndef CSV_TOOLS_SETUP_COROSYNC_H
#define CSV_TOOLS_SETUP_COROSYNC_H

#include "csv/err.h"
#include "tools/csvadm/setup/coroconf.h"

#define CSV_COROSYNC_ANSWER_S 5

struct csv_corosync {
	bool silent;  /* there is a corosync, but it does not answer */
	bool running; /* if not, everything below is zero */
	bool quorate;
	struct csv_coroconf conf;    /* what it has loaded, which may differ from the file */
	unsigned self;               /* index in conf.node; conf.count if there is no node list */
	bool member[CSV_CORO_NODES]; /* by index in conf.node */
};

void csv_corosync_query(struct csv_corosync *state);

/* The witness is corosync's quorum device. */
enum csv_witness { CSV_WITNESS_NONE, CSV_WITNESS_STOPPED, CSV_WITNESS_NO_VOTE, CSV_WITNESS_VOTING, CSV_WITNESS_STATES };
extern const char *const csv_witness_states[CSV_WITNESS_STATES]; /* NULL for NONE */

struct csv_votes {
	unsigned total, expected, needed;
	enum csv_witness witness; /* as this node sees it; STOPPED: corosync-qdevice does not run here */
	char host[CSV_CORO_ADDRESS_SIZE];
};

/* False: corosync does not answer within a second, refuses the caller, or does not use votequorum. */
bool csv_corosync_votes(struct csv_votes *votes);

/* Makes every member read its own corosync.conf again. */
enum csv_err csv_corosync_reload(struct csv_why *why);

#endif
