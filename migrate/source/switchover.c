/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * From QEMU's pause before the switch-over to the commit.
 *
 * 1. The disks are compared with those at the start, and csvlockd checks the files that the destination has opened.
 * 2. QEMU continues.  It sends the last pages, inactivates its images (which may write to them) and completes.
 * 3. The destination's QEMU loads the guest and locks the images.  csvlockd sees that and commits, even if we are
 * killed. Until then the destination's writes wait, and the guest can still be resumed here.
 *
 * With a TPM, step 3 comes while the guest is being loaded: the destination's swtpm opens its lock file, and waits.
 *
 * Where csvlockd cannot see step 3, we ask for the commit after step 2.  needs_early_commit() lists the VMs that are
 * committed before step 2.
 */
#include <poll.h>

#include "migrate/core/item.h"
#include "migrate/source/backlog.h"
#include "migrate/source/driver_int.h"

#define POLL_MS 2
#define STALL_MS 2000

static enum csv_err commit(struct drive *d)
{
	enum csv_err err;

	d->asked = true;
	err = csv_drive_ask(d, CSV_HO_REQ_COMMIT, d->why);
	d->moved = !err;
	return err;
}

/* QEMU's migration thread may take the global lock first. The answer then comes only after the final copy. */
static enum csv_err let_qemu_continue(struct drive *d, int timeout_ms)
{
	d->asked = true;
	return csv_qmp_run(d->q, "migrate-continue", json_pack("{s:s}", "state", "pre-switchover"), timeout_ms, NULL,
			   d->why);
}

static enum csv_err wait_completed(struct drive *d, int timeout_ms)
{
	enum csv_err err = csv_drive_wait_status(d, "completed", timeout_ms);

	d->r->end[CSV_STEP_FINAL_COPY] = csv_drive_since(d);
	return err;
}

/* csvlockd's own figure is preferred: it may commit before we hear that QEMU has completed. */
static void end_storage_step(struct drive *d, double from)
{
	struct csv_migrate_report *r = d->r;
	const struct csv_msg_ho *ho = &r->handoff.ho;

	r->start[CSV_STEP_STORAGE_HANDOFF] = from;
	r->start[CSV_STEP_ONLINE] = r->end[CSV_STEP_STORAGE_HANDOFF] = csv_drive_since(d);
	r->storage_step_ms = ho->messages_ms > 0 ? ho->drain_ms + ho->journal_ms + ho->home_ms + ho->messages_ms
						 : r->end[CSV_STEP_STORAGE_HANDOFF] - from;
}

static enum csv_err commit_first(struct drive *d, bool continued)
{
	enum csv_err err = commit(d);

	if (err)
		return err;
	end_storage_step(d, d->switchover);
	if ((!continued && let_qemu_continue(d, SWITCH_MS)) || wait_completed(d, SWITCH_MS))
		return csv_drive_come_back(d);
	return CSV_OK;
}

/* Until csvlockd has committed or aborted. */
static enum csv_err wait_for_arrival(struct drive *d)
{
	double deadline = csv_mono_ms_exact() + SWITCH_MS;

	for (;;) {
		enum csv_err err = csv_drive_ask(d, ASK_STATUS, d->why);

		if (err || d->r->handoff.ho.state != CSV_HO_PREPARED)
			return err;
		if (csv_mono_ms_exact() > deadline)
			return csv_fail(d->why, CSV_TIMEOUT, "see QEMU's log on both nodes",
					"QEMU on node %s has not taken over the guest", d->o->to);
		poll(NULL, 0, POLL_MS);
	}
}

/* err: what waiting for QEMU's `completed` has returned. */
static enum csv_err commit_afterwards(struct drive *d, enum csv_err err, bool watched)
{
	enum guest guest = err ? csv_drive_find_guest(d) : GUEST_SENT;
	double from = csv_drive_since(d);

	d->asked = true;
	if (guest == GUEST_HERE)
		return err;
	if (guest == GUEST_SENT || watched)
		csv_why_init(d->why);
	err = watched ? wait_for_arrival(d) : CSV_OK;
	if (!err)
		err = commit(d);
	if (err)
		return err;
	end_storage_step(d, from);
	return guest == GUEST_UNKNOWN && !watched ? csv_drive_come_back(d) : CSV_OK;
}

/* A csvfs of the first release refuses the destination's swtpm until the commit, and QEMU then fails to load the guest.
 */
static bool refuses_tpm(const struct drive *d)
{
	return d->layout.has_tpm && !(d->r->handoff.ho.launch & CSV_HO_ITEM_WAITS);
}

/* The guest is stopped and QEMU has drained its requests, so this is safe unless QEMU still has to write an image. */
static bool needs_early_commit(const struct drive *d)
{
	if (d->layout.writes_at_close)
		return false;
	/* The destination's guest would reach the LUN before its node has the reservation: csvfs cannot delay that I/O.
	 */
	if (d->layout.passes_through)
		return true;
	/* Another orchestrator may end this QEMU as soon as it completes, so a commit can only be given up before. */
	if (d->attached && d->within_ms)
		return true;
	return refuses_tpm(d);
}

static enum csv_err continue_and_commit(struct drive *d)
{
	/* Another orchestrator's incoming QEMU may lock its images only when it is told to run. */
	bool watched = (d->r->handoff.ho.launch & CSV_HO_ITEM_LOCKED) && !d->attached;
	/* While its swtpm waits, the destination reads nothing.  The remaining devices may not fit the socket's
	 * buffers.  Then we commit early, or enlarge the buffer if QEMU still has to write an image. */
	bool may_stall = d->layout.has_tpm && !d->layout.writes_at_close;
	int timeout_ms = may_stall ? STALL_MS : SWITCH_MS;
	enum csv_err err;

	if (d->layout.has_tpm && !may_stall)
		csv_backlog_allow(csv_qmp_peer(d->q));
	err = let_qemu_continue(d, timeout_ms);
	if (!err)
		err = wait_completed(d, timeout_ms);
	if (err != CSV_TIMEOUT || !may_stall)
		return commit_afterwards(d, err, watched);
	csv_why_init(d->why);
	return commit_first(d, true);
}

enum csv_err csv_drive_switch_over(struct drive *d)
{
	enum csv_err err = csv_drive_disks_unchanged(d);

	if (!err)
		err = csv_drive_in_time(d);
	if (d->attached && d->layout.writes_at_close)
		d->within_ms = 0; /* see needs_early_commit() */
	if (!err && (d->r->handoff.ho.launch & CSV_HO_ITEM_EXPECTS))
		err = csv_drive_ask(d, ASK_EXPECT, d->why);
	if (err)
		return err;
	if (needs_early_commit(d))
		return commit_first(d, false);
	/* Under another orchestrator each node may have its own copy of the TPM's state. */
	if (refuses_tpm(d) && !d->attached)
		return csv_fail(d->why, CSV_INVAL, "upgrade csvfs on both nodes, and mount the volume again",
				"a VM with a TPM and persistent bitmaps or lazy refcounts cannot move to node %s",
				d->o->to);
	return continue_and_commit(d);
}

enum csv_err csv_drive_rejoin_switch_over(struct drive *d)
{
	enum csv_err err = csv_fail(d->why, CSV_IO, "see QEMU's log on both nodes", "QEMU's migration had failed");

	d->migrating = true;
	return commit_afterwards(d, err, d->r->handoff.ho.launch & CSV_HO_ITEM_EXPECTS);
}
