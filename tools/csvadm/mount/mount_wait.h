/* SPDX-License-Identifier: GPL-2.0-or-later */
/* How long a mount is retried while the cluster or the LUN is not ready. csvadm retries; csvfs never sees the option. */
#ifndef CSV_TOOLS_MOUNT_WAIT_H
#define CSV_TOOLS_MOUNT_WAIT_H

#include <stdint.h>

#include "tools/csvadm/csvadm.h"

#define CSV_WAIT_FOREVER UINT64_MAX

struct csv_mount_wait {
	uint64_t seconds;  /* 0: one attempt; or CSV_WAIT_FOREVER */
	uint64_t began_s;  /* CLOCK_MONOTONIC */
	unsigned pause_s;  /* before the next attempt */
	char told[240];    /* the last reason that was printed */
};

/*
 * Removes wait=SECONDS or wait=forever from the list of mount options. Without it the environment's CSV_MOUNT_WAIT
 * counts, which is how a mount unit waits, and then a default for _netdev. CSV_USAGE for a bad value.
 */
enum csv_err csv_mount_wait_init(struct csv_mount_wait *w, char *options, struct csv_why *why);

/* After a failed attempt. True: the reason is printed, the pause is over, c->why is empty, and the caller retries. */
bool csv_mount_wait_retry(struct csv_mount_wait *w, struct csv_call *c, enum csv_err err);

/* How long to wait for the answer of one attempt, in ms as for poll(2). */
int csv_mount_wait_answer_ms(const struct csv_mount_wait *w, const struct csv_call *c);

#endif
