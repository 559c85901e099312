/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The mount's heartbeat on the LUN, and its watch over the heartbeats of lost mounts (L3, L13). */
#ifndef CSV_CTL_HEARTBEAT_H
#define CSV_CTL_HEARTBEAT_H

#include <pthread.h>

#include "fs/ctl/liveness.h"

struct csv_link;
struct csv_mount;

/* Part of the link, whose lock covers it. */
struct csv_heartbeat {
	struct csv_liveness watch;
	pthread_t thread;
	bool started, stopping;
	bool news;   /* the next round need not wait */
	bool busy;   /* in a round */
	bool paused; /* no round may begin */
	bool obeying; /* the worker is carrying out a recovery order */
};

/* Takes csvlockd's PING, and makes *msg the answer. */
void csv_heartbeat_ping(struct csv_link *l, struct csv_msg *msg);
/* The mount has its slot.  Both do nothing the second time. */
void csv_heartbeat_start(struct csv_link *l);
void csv_heartbeat_stop(struct csv_link *l);
/* For a reload, which needs a device at rest.  False: a round is under way. */
bool csv_heartbeat_pause(struct csv_link *l);
void csv_heartbeat_resume(struct csv_link *l);
/* For the successor of a crashed csvfs, before and after its wait for the dead process's writes. */
void csv_heartbeat_restarts(struct csv_mount *m, bool begins);

enum csv_awaited {
	CSV_AWAIT_ALL,	  /* the mounter is about to fence all slots, because none is clean */
	CSV_AWAIT_RIVALS, /* its side is no majority; if a mount with quorum beats until the end, the result is BUSY */
};
/* While no mount is live, waits until each mount that still beats has returned or stopped, but at most isolation_ms. */
enum csv_err csv_heartbeat_await(struct csv_link *l, enum csv_awaited whom, struct csv_why *why);

#endif
