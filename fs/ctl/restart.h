/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The locks of a mount across a crash of csvfs (L12, docs/internals/RECOVERY.md).  The successor makes these calls in the
 * order in which they stand here.
 */
#ifndef CSV_CTL_RESTART_H
#define CSV_CTL_RESTART_H

#include "fs/mount.h"
#include "lib/shm/state.h"

/*
 * The keeper holds a copy of the connection to csvlockd, so that it outlives this process.  `hold` is called now and after
 * each reconnect.  It must replace the earlier copy, or with -1 close it.  With lock=local nothing happens.
 */
void csv_link_keep(struct csv_mount *m, void (*hold)(int fd));

struct csv_restart {
	int lockd; /* the inherited connection; 0: the mount has no csvlockd */
	const char *run_dir;
	uint8_t uuid[16];
	uint32_t slot;
	uint64_t incarnation;
	void (*extend)(void);			/* gives the keeper's time anew */
	bool (*may_wait)(uint64_t answered_ms); /* for a LUN that has last answered then; 0: never */
};

/* Tells csvlockd of the crash. */
void csv_restart_begin(const struct csv_restart *r);
/*
 * While this is on, the restart counts as waiting for the LUN if may_wait() agrees.  While it is off, the device's guard
 * limits the wait, and the restart counts so whenever it has a request under way.
 */
void csv_restart_opens_lun(bool yes);
/* Records whether the error that ends this attempt counts as an outage.  `dev` may be NULL. */
void csv_restart_note_error(struct csv_bdev *dev, enum csv_err err);
/* True if no other node reaches the LUN.  A successor's link does not know that yet, so this asks csvlockd. */
bool csv_restart_in_outage(void);
/* Asks csvlockd and the keeper for more time, because the LUN keeps the restart waiting.  False: none is under way.  Any thread. */
bool csv_restart_waits_for_lun(void);

/*
 * In a cluster: takes over that connection, which may have ended, and the descriptor.  Sets m->kind_data and m->engine.
 * WITHDRAWN: the volume was out.  NOTSUP: csvlockd cannot keep the locks.  Another attempt would fail too.
 */
enum csv_err csv_link_take_over(struct csv_mount *m, int fd, struct csv_why *why);
/*
 * The mount's core is open: restores its locks and byte ranges.  In a cluster no hold is given until csv_mount_go_on(),
 * and the caller restores the pins meanwhile (fs/lock/survive.h).  `saved` is NULL.  A reload makes only this call, with
 * its saved state.
 */
enum csv_err csv_mount_restore_locks(struct csv_mount *m, struct csv_state *saved, struct csv_why *why);
/* Handles and leases are restored: continues the handoffs, and declares the locks in the background. */
enum csv_err csv_mount_go_on(struct csv_mount *m, struct csv_why *why);

#endif
