/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Announces a LUN reset to the mounts on kernel disks, which then send nothing for a moment (F10).
 *
 * Without TAS, a reset ends other hosts' commands without an answer, and so does LIO's PREEMPT AND ABORT.  Linux waits a
 * minute or more for such a command, and csvfs cannot take it back.  No safety depends on a notice.
 *
 *	0	the notice is sent; whoever hears it holds new commands
 *	LEAD	their older commands have ended, and the sender may abort
 *	USE	the sender needs another notice from now on
 *	HOLD	the others go on, for at least as long as they have waited
 */
#ifndef CSV_LIB_BDEV_RESET_NOTICE_H
#define CSV_LIB_BDEV_RESET_NOTICE_H

#include "lib/bdev/guard.h"
#include "lib/scsi/scsi.h"

#define CSV_NOTICE_LEAD_MS 700u
#define CSV_NOTICE_USE_MS 1500u
#define CSV_NOTICE_HOLD_MS 1800u

/* Returns when this host may end other hosts' commands.  The caller has the port to itself. */
void csv_notice_give(struct csv_guard *g, struct csv_scsi_port *port);
/* Another host has given one.  Any thread. */
void csv_notice_hear(struct csv_guard *g);
/* For how long this host must still hold its commands, ms. */
unsigned csv_notice_left(const struct csv_guard *g);
/* Sleeps until that is 0. */
void csv_notice_await(const struct csv_guard *g);

#endif
