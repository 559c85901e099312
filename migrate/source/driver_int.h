/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Within the driver of a live migration: driver.c goes forward, driver_undo.c back. */
#ifndef CSV_MIGRATE_DRIVER_INT_H
#define CSV_MIGRATE_DRIVER_INT_H

#include "migrate/qemu/layout.h"
#include "migrate/source/driver.h"

#define QMP_MS 10000 /* one command of QEMU's */
#define SWITCH_MS 20000 /* from migrate-continue to completed; after it QEMU is asked where it is */

/* Some passes of the copy at the highest throttle (converge.c). */
struct round {
	json_int_t began_ms, sent_before;
	json_int_t peak, last_peak; /* the most bytes that remained in this round, and in the one before */
};

struct drive {
	const struct csv_migrate_opts *o;
	struct csv_migrate_report *r;
	struct csv_client *cl;
	struct csv_qmp *q;
	struct csv_why *why;
	double from; /* the driver's start */
	double looked; /* before the commit: at how it goes, and whether it is still wanted */
	double stopped, switchover;
	bool silent;   /* QEMU sends no events of its migration, and cannot be told to any more */
	bool attached; /* somebody else migrates the VM, and starts and ends it */
	bool left;     /* somebody began to migrate it, and was killed */
	bool prepared, migrating;
	bool blocked;	   /* QEMU did not answer when the migration was given up */
	bool asked, moved; /* the commit may happen from now on; it has */
	bool reconnected;  /* cl is our own: csvlockd was restarted */
	bool unreachable;  /* csvlockd has not come back */
	struct csv_layout layout; /* QEMU's disks when we began */
	uint32_t seen;		  /* every CSV_HO_ITEM_ bit that an answer of csvlockd has had */
	bool ran;	   /* the guest ran when we began */
	uint32_t within_ms; /* what the commit may take; 0: as long as csvfs has for it */
	json_t *old_parameters; /* the earlier values of QEMU's parameters that we have changed */
	json_t *turned_on; /* its keys are QEMU's capabilities that were off */
	json_int_t top_throttle; /* QEMU's max-cpu-throttle, in percent */
	bool throttled; /* QEMU has slowed the guest */
	struct round round;
	char definition[4096];
};

/* The destination has looked the disks up and started the incoming VM: d->prepared, and r->handoff tells where it listens. */
enum csv_err csv_drive_prepare(struct drive *d);
/*
 * What csvlockd says of the handoff now is what is known of it: nothing, if it does not answer.  A csvlockd that is being
 * restarted is waited for.  req: an enum csv_ho_request, or one of these.
 */
#define ASK_STATUS 100u
#define ASK_EXPECT 101u
#define ASK_GUEST 102u
enum csv_err csv_drive_ask(struct drive *d, unsigned req, struct csv_why *why);
/*
 * Reads d->layout.  INVAL: the destination would not get these disks, or they cannot be moved.
 * starts: the destination's QEMU starts next, and judges any extra device itself.
 */
enum csv_err csv_drive_check_disks(struct drive *d, bool starts);
enum csv_err csv_drive_disks_unchanged(struct drive *d);
/* Waits for MIGRATION to say `status`; notes the guest's STOP on the way. */
enum csv_err csv_drive_wait_status(struct drive *d, const char *status, int timeout_ms);
double csv_drive_since(const struct drive *d); /* ms since the driver's start */
/* Opens d->q.  Errors as csv_qmp_open(). */
enum csv_err csv_drive_connect(struct drive *d, struct csv_why *why);
void csv_drive_close(struct drive *d);
const char *csv_drive_monitor(const struct drive *d, char path[4096]);
/* QEMU's answer to a command without arguments, which the caller drops.  NULL: there is none. */
json_t *csv_drive_query(struct drive *d, const char *command);
bool csv_drive_guest_runs(struct drive *d);
bool csv_drive_guest_is(struct drive *d, const char *state); /* as query-status names it */
/* QEMU's migration is in one of these states; the list ends with NULL. */
bool csv_drive_migration_is(struct drive *d, const char *const *states);

/* ---- switchover.c ---- */
/* QEMU waits before the switch-over.  OK: guest and disks have moved. */
enum csv_err csv_drive_switch_over(struct drive *d);
/* The same for a QEMU that a killed csvadm has already told to continue. */
enum csv_err csv_drive_rejoin_switch_over(struct drive *d);

/* ---- arrival.c ---- */
/* Guest and disks have left.  OK: the guest is at the destination, and runs if it ran here.  Else as csv_migrate(). */
enum csv_err csv_drive_confirm_arrival(struct drive *d);

/* ---- left.c: a migration whose csvadm was killed ---- */
/* r->handoff is its handoff, if there is one, and d->left is set. */
bool csv_drive_find_left(struct drive *d);
enum left {
	LEFT_NOTHING, /* QEMU does not migrate */
	LEFT_COPYING, /* it does, or waits for us before the switch-over */
	LEFT_SWITCHING, /* it has been told to continue, and the disks have not moved yet */
	LEFT_GONE,    /* the disks have moved, and the guest is not here any more, or will not be */
};
enum left csv_drive_look_at_left(struct drive *d);

/* ---- attach.c: a migration that somebody else runs ---- */
/*
 * The VM's handoff to o->to that is open is in r->handoff.  One that has moved counts only as long as the disks are there:
 * else the VM was started here anew, after the other node's death.  False: there is none.
 */
bool csv_drive_find_open(struct drive *d);
/* The handoff that an agent before us has left behind, or a new one. */
enum csv_err csv_drive_adopt(struct drive *d);
/* Before QEMU's events are waited for. *paused: it stands in pre-switchover already. */
enum csv_err csv_drive_join(struct drive *d, bool *paused);
/* A silent QEMU: asked until its migration is there. NOTCONN, TIMEOUT, INTR; IO: it has failed. */
enum csv_err csv_drive_poll(struct drive *d, const char *status, double deadline);
/* It has begun: INVAL if QEMU would not wait for us before the switch-over. */
enum csv_err csv_drive_must_pause(struct drive *d);

/* ---- tls.c ---- */
/*
 * After the prepare: turns QEMU's TLS on or off as csvfs.conf says, and gives the URI for its command migrate.
 * INVAL: the destination has the other setting, or the key cannot be used.
 */
enum csv_err csv_drive_set_tls(struct drive *d, char uri[CSV_HO_URI_MAX]);
/* QEMU's migration has failed. Fills d->why if the TLS handshake was the cause. */
void csv_drive_explain_tls_failure(struct drive *d);

/* ---- converge.c ---- */
/* Before the copy.  Parameters can also be set during it. */
enum csv_err csv_drive_set_capabilities(struct drive *d);
enum csv_err csv_drive_set_parameters(struct drive *d);
/* Undoes both for a guest that stays, after QEMU's migration has ended. */
void csv_drive_restore_settings(struct drive *d);
/* During the copy.  KEPT: QEMU's figures show that it cannot finish. */
enum csv_err csv_drive_hopeless(struct drive *d);

/* ---- blackout.c: --max-blackout ---- */
/* The guest is paused, the disks are next: KEPT, if the time is over, or will be; else d->within_ms is what is left. */
enum csv_err csv_drive_in_time(struct drive *d);

/*
 * err: before the commit was asked for, or of a commit that moved nothing.  The guest is to go on here.  Returns what
 * csv_migrate() returns.
 */
enum csv_err csv_drive_stay(struct drive *d, enum csv_err err);
/* After a switch-over whose end we have not seen.  UNKNOWN: QEMU has ended. */
enum guest { GUEST_HERE, GUEST_SENT, GUEST_UNKNOWN };
enum guest csv_drive_find_guest(struct drive *d);
/* QEMU failed after the disks had moved. OK: it did not, the guest has left. Else as csv_migrate(). */
enum csv_err csv_drive_come_back(struct drive *d);
/* The disks have moved, but the guest does not run there: it goes on here if it can.  As csv_migrate(), never OK. */
enum csv_err csv_drive_take_back(struct drive *d);

#endif
