/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A migration that does not work out: whose the disks are, where the guest is, and making both true together. */
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/text/json.h"
#include "migrate/source/driver_int.h"

#define RESUME_MS 10000 /* from migrate_cancel or cont until the guest runs */
#define POLL_MS 20
#define RUN_LOOKS 5u
#define GRACE_MS 2000 /* for a migrate-continue that QEMU has, but has not begun with */

/* ---- what QEMU here is doing ---- */

enum monitor { MONITOR_THERE, MONITOR_SILENT, MONITOR_GONE };

/*
 * A connection may break while QEMU lives, and one whose answer is late is of no use.  It is asked for again until it
 * answers or QEMU has ended (GONE): a QEMU that is just ending first closes what is connected.
 */
static enum monitor look_for_monitor(struct drive *d)
{
	double deadline = csv_mono_ms_exact() + QMP_MS;
	enum csv_err err;

	for (;;) {
		err = d->q ? csv_qmp_run(d->q, "query-status", NULL, QMP_MS, NULL, NULL) : CSV_NOTCONN;
		if (err == CSV_TIMEOUT && d->migrating) { /* The migration network may have failed in the final copy. */
			csv_qmp_cut_migration(d->q);
			err = csv_qmp_run(d->q, "query-status", NULL, QMP_MS, NULL, NULL);
		}
		if (!err)
			return MONITOR_THERE;
		if (d->q)
			csv_qmp_close(d->q);
		d->q = NULL;
		err = csv_drive_connect(d, NULL);
		if (!err)
			return MONITOR_THERE;
		if (err == CSV_NOENT)
			return MONITOR_GONE;
		if (csv_mono_ms_exact() >= deadline)
			return MONITOR_SILENT;
		poll(NULL, 0, POLL_MS);
	}
}

static const char *const over[] = { "completed", "failed", "cancelled", NULL };
static const char *const completed[] = { "completed", NULL };
static const char *const cancelling[] = { "cancelling", NULL };
static const char *const paused[] = { "pre-switchover", NULL };
static const char *const switching[] = { "pre-switchover", "device", "active", NULL };

bool csv_drive_migration_is(struct drive *d, const char *const *states)
{
	json_auto_t *info = csv_drive_query(d, "query-migrate");

	while (*states && !csv_json_is(info, "status", *states))
		states++;
	return *states;
}

/* ---- when it does not work out ---- */

/* Running at several looks: what QEMU began while the disks were away may still come back as an error and stop it. */
static bool keeps_running(struct drive *d)
{
	for (unsigned i = 0; i < RUN_LOOKS; i++) {
		if (!csv_drive_guest_runs(d))
			return false;
		poll(NULL, 0, POLL_MS);
	}
	return true;
}

/*
 * A migration that another csvadm began (left.c): the guest stood still when we came, and QEMU has started it again by
 * itself, perhaps before its disks were back.  One that its administrator has paused does neither.
 */
static bool began_again(struct drive *d)
{
	return csv_drive_guest_is(d, "running") || csv_drive_guest_is(d, "io-error");
}

/*
 * If the cancel comes just as QEMU pauses before the switch-over, its migration thread misses it, and waits for ever
 * with the guest stopped (QEMU's migration_maybe_pause()).  migrate-continue wakes it, and cannot undo the cancel.
 */
static void cancel(struct drive *d, double deadline)
{
	csv_qmp_run(d->q, "migrate_cancel", NULL, QMP_MS, NULL, NULL);
	while (!csv_drive_migration_is(d, over) && csv_mono_ms_exact() < deadline) {
		poll(NULL, 0, POLL_MS);
		if (csv_drive_migration_is(d, cancelling) && csv_drive_guest_is(d, "finish-migrate"))
			csv_qmp_run(d->q, "migrate-continue", json_pack("{s:s}", "state", "cancelling"), QMP_MS, NULL,
				    NULL);
	}
}

/* The disks are the guest's here: it is to go on. False: it does not, and `why` says what is in the way. */
static bool resume(struct drive *d, struct csv_why *why)
{
	double deadline = csv_mono_ms_exact() + RESUME_MS;
	enum monitor there = look_for_monitor(d);
	bool ran;

	if (there != MONITOR_THERE) {
		csv_fail(why, CSV_IO, "", there == MONITOR_GONE ? "QEMU has ended" : "QEMU's monitor is silent");
		return false;
	}
	if (d->migrating)
		cancel(d, deadline);
	csv_drive_restore_settings(d);
	/* The destination's QEMU may hold the images' locks.  It is ended only when we say that the guest is still
	 * here. */
	if (d->asked && !d->moved && csv_drive_migration_is(d, completed))
		csv_drive_ask(d, CSV_HO_REQ_TAKEBACK, NULL);
	d->r->outcome = CSV_HO_KEPT;
	ran = d->ran || began_again(d);
	while (ran && !keeps_running(d)) {
		csv_why_init(why);
		csv_qmp_run(d->q, "cont", NULL, QMP_MS, NULL, why);
		if (csv_mono_ms_exact() > deadline) {
			csv_fail(why, CSV_IO, "", "QEMU stops it again and again");
			return false;
		}
		poll(NULL, 0, POLL_MS);
	}
	return true;
}

/* The child has none of the caller's pipes and locks, so nobody waits for it.  SIGTERM ends it. */
[[noreturn]] static void resume_when_qemu_answers(struct drive *d)
{
	unsigned monitor = (unsigned)csv_qmp_fd(d->q);
	struct csv_why why;

	setsid();
	signal(SIGTERM, SIG_DFL);
	close_range(0, monitor - 1, 0);
	close_range(monitor + 1, ~0u, 0);
	csv_why_init(&why);
	csv_qmp_cut_migration(d->q);
	_exit(csv_qmp_run(d->q, "query-status", NULL, INT_MAX, NULL, NULL) || !resume(d, &why));
}

/*
 * A QEMU that is stopping its guest waits for the disks, and does not answer while their volume is paused.  It then
 * waits before the switch-over, and only a cancel lets the guest run again.  A child process sends that however late
 * QEMU answers, and ends with QEMU otherwise.  So a QEMU that hangs for good does not hold up the command or a drain.
 */
static bool resume_in_background(struct drive *d, struct csv_why *why)
{
	double deadline = csv_mono_ms_exact() + RESUME_MS;
	pid_t child = fork();
	int status;

	if (child < 0)
		return resume(d, why);
	if (!child)
		resume_when_qemu_answers(d);
	if (d->o->warn)
		d->o->warn(d->o->warn_arg,
			   "QEMU does not answer, perhaps because a volume is paused; waiting to cancel the migration");
	while (waitpid(child, &status, WNOHANG) != child) {
		if (csv_mono_ms_exact() > deadline) {
			csv_fail(why, CSV_IO, "check the VM's volumes with csvadm status",
				 "QEMU does not answer; process %d will cancel the migration when it does", (int)child);
			return false;
		}
		poll(NULL, 0, POLL_MS);
	}
	if (status)
		csv_fail(why, CSV_IO, "", "QEMU has ended, or stops it again and again");
	return !status;
}

static enum csv_err kept(struct drive *d)
{
	char reason[sizeof(d->why->text)];
	struct csv_why stuck;

	d->r->outcome = CSV_HO_KEPT;
	csv_why_init(&stuck);
	if (d->blocked ? resume_in_background(d, &stuck) : resume(d, &stuck))
		return d->why->err = CSV_KEPT;
	snprintf(reason, sizeof(reason), "%s", d->why->text);
	csv_why_init(d->why);
	return csv_fail(d->why, CSV_IO, *stuck.hint ? stuck.hint : "start it on this node",
			"the disks are on this node as before, but the guest does not run (%s): %s", stuck.text,
			reason);
}

/* If csvlockd has aborted the handoff, that is why QEMU's migration has failed. */
static void explain(struct drive *d)
{
	const char *reason = d->r->handoff.ho.why;

	if (!*reason || !strcmp(reason, "aborted on request") || d->why->err != CSV_IO || strstr(d->why->text, reason))
		return;
	csv_why_init(d->why);
	csv_fail(d->why, CSV_KEPT, "", "QEMU's migration has failed: %s", reason);
}

/* Before the commit was asked for, or it said kept.  First the storage: a guest that goes on must find it. */
enum csv_err csv_drive_stay(struct drive *d, enum csv_err err)
{
	struct csv_why refused;

	if (!d->prepared && !d->migrating)
		return err;
	d->blocked = d->migrating && !d->asked && d->q &&
		     csv_qmp_run(d->q, "query-status", NULL, QMP_MS, NULL, NULL) == CSV_TIMEOUT;
	csv_why_init(&refused);
	if (d->prepared && d->r->outcome != CSV_HO_KEPT)
		err = csv_drive_ask(d, CSV_HO_REQ_ABORT, &refused);
	if (d->asked && err == CSV_UNREACH) { /* csvlockd may have committed by itself */
		*d->why = refused;
		return err;
	}
	if (d->asked && (d->r->outcome == CSV_HO_MOVED || err == CSV_BUSY)) {
		csv_drive_ask(d, CSV_HO_REQ_COMMIT, NULL); /* waits for its end */
		d->moved = d->r->outcome != CSV_HO_KEPT;
		return d->moved ? csv_drive_come_back(d) : kept(d);
	}
	if (d->r->outcome == CSV_HO_KEPT)
		explain(d);
	if (d->r->outcome != CSV_HO_MOVED && err != CSV_BUSY)
		return kept(d);
	csv_why_init(d->why);
	return csv_fail(d->why, CSV_BUSY, "csvadm handoff status shows which node has the disks",
			"somebody else has committed this handoff");
}

/*
 * The guest can be nowhere but there; this QEMU has no disks any more, and must not meet the network again.  Finished:
 * there is nobody to take the disks back to, and where the VM is started next is its administrator's choice.
 */
static enum csv_err gone(struct drive *d, const char *what)
{
	char reason[sizeof(d->why->text)];

	csv_drive_ask(d, CSV_HO_REQ_FINISH, NULL);
	d->r->outcome = CSV_HO_MOVED;
	snprintf(reason, sizeof(reason), "%s", d->why->text);
	csv_why_init(d->why);
	/* It is not ended: its migration has not completed, so it may hold the only copy of the guest. */
	if (d->q)
		csv_qmp_run(d->q, "stop", NULL, QMP_MS, NULL, NULL);
	return csv_fail(d->why, CSV_IO, "if the guest does not run there, start it there from its disks",
			"the disks have moved to node %s, and %s: %s", d->o->to, what, reason);
}

/* Waits for the end of a switch-over that QEMU is in. True: the guest has left. */
static bool wait_over(struct drive *d)
{
	double from = csv_mono_ms_exact();

	while (csv_drive_migration_is(d, switching) && csv_mono_ms_exact() < from + SWITCH_MS) {
		if (csv_drive_migration_is(d, paused) && csv_mono_ms_exact() > from + GRACE_MS)
			break;
		poll(NULL, 0, POLL_MS);
	}
	return csv_drive_migration_is(d, completed);
}

enum guest csv_drive_find_guest(struct drive *d)
{
	enum monitor there = look_for_monitor(d);

	if (there == MONITOR_THERE && wait_over(d))
		return GUEST_SENT;
	if (there == MONITOR_THERE)
		there = look_for_monitor(d);
	return there == MONITOR_GONE ? GUEST_UNKNOWN : GUEST_HERE; /* a silent one may wait for its disks */
}

/*
 * The disks have moved and QEMU failed afterwards.  Should the destination's VM be starting at this moment, its first
 * write decides: its run mark or our transaction comes first.  If ours does, csvlockd there ends that VM.
 */
static enum csv_err take_back(struct drive *d, bool qemu_has_ended)
{
	struct csv_why refused;
	enum csv_err err;

	if (qemu_has_ended)
		return gone(d, "QEMU on this node has ended");
	csv_why_init(&refused);
	err = csv_drive_ask(d, CSV_HO_REQ_TAKEBACK, &refused);
	if (d->r->outcome == CSV_HO_KEPT)
		return kept(d);
	if (d->r->outcome == CSV_HO_MOVED)
		return gone(d, "the guest has written there");
	*d->why = refused;
	return err;
}

enum csv_err csv_drive_come_back(struct drive *d)
{
	enum guest guest = csv_drive_find_guest(d);

	return guest == GUEST_SENT ? CSV_OK : take_back(d, guest == GUEST_UNKNOWN);
}

enum csv_err csv_drive_take_back(struct drive *d)
{
	return take_back(d, look_for_monitor(d) == MONITOR_GONE);
}
