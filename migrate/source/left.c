/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A migration whose csvadm was killed: its handoff is open, and QEMU goes on by itself up to pre-switchover, where the
 * guest stands still.  The next csvadm migrate to the same node takes it up where it is:
 *
 *	QEMU is               the handoff is
 *	not migrating         prepared                  the copy begins
 *	copying, or waits     prepared, or committed    as if we had begun it: a commit is answered again
 *	past the wait         prepared                  we wait for the guest's arrival, and for the commit
 *	past the wait, over   committed                 the guest has left or will: we wait, or the disks come back
 *
 * There is no other csvadm that still drives it: QEMU's monitor takes one at a time, and we have it.
 */
#include <poll.h>
#include <string.h>

#include "migrate/source/driver_int.h"

#define POLL_MS 100

static const char *const copies[] = { "setup", "active", "pre-switchover", NULL };
static const char *const waits[] = { "pre-switchover", NULL };
static const char *const sends[] = { "device", NULL };
static const char *const completed[] = { "completed", NULL };

static bool has_moved(const struct drive *d)
{
	return d->r->handoff.ho.state == CSV_HO_ACTIVE;
}

/* Where the incoming VM listens is only told when it is prepared. False: there is none, or it was just given up. */
bool csv_drive_find_left(struct drive *d)
{
	double deadline = csv_mono_ms_exact() + d->o->timeout_ms;

	while (csv_drive_find_open(d)) {
		const struct csv_msg_ho *ho = &d->r->handoff.ho;
		bool early = ho->state == CSV_HO_PREPARING;

		d->left = !early && *ho->uri && strcmp(ho->uri, CSV_HO_IMPLICIT);
		if (d->left)
			return true;
		json_decref(d->r->handoff.json);
		memset(&d->r->handoff, 0, sizeof(d->r->handoff));
		if (!early || csv_mono_ms_exact() > deadline)
			return false;
		poll(NULL, 0, POLL_MS);
	}
	return false;
}

enum left csv_drive_look_at_left(struct drive *d)
{
	if (!d->left)
		return LEFT_NOTHING;
	if (has_moved(d) && !csv_drive_migration_is(d, waits))
		return LEFT_GONE;
	if (csv_drive_migration_is(d, sends) ||
	    (csv_drive_migration_is(d, completed) && csv_drive_guest_is(d, "postmigrate")))
		return LEFT_SWITCHING;
	return csv_drive_migration_is(d, copies) ? LEFT_COPYING : LEFT_NOTHING;
}
