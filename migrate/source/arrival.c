/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * After the commit: the source's QEMU is ended only when the guest is known to be at the destination, and to run there
 * if it ran here.  The destination's csvlockd asks its QEMU (lockd/vm/guest.c).  If it is of the first release, or
 * cannot reach the monitor, QEMU's write locks have to do: it takes them when it has loaded the guest.
 */
#include <poll.h>

#include "migrate/core/item.h"
#include "migrate/source/driver_int.h"

#define POLL_MS 10

/* OK, or AGAIN and IO with the reason in *why.  Other errors are csvlockd's own. */
static enum csv_err ask_about_guest(struct drive *d, struct csv_why *why)
{
	enum csv_err err;

	csv_why_init(why);
	err = csv_drive_ask(d, ASK_GUEST, why);
	if (err != CSV_NODATA && (err != CSV_AGAIN || (d->seen & CSV_HO_ITEM_REPORTED)))
		return err;
	/* A QEMU without locks gives no sign at all. */
	if (!(d->seen & CSV_HO_ITEM_LOCKED) || (d->r->handoff.ho.launch & CSV_HO_ITEM_ARRIVED))
		return CSV_OK;
	csv_why_init(why);
	return csv_fail(why, CSV_AGAIN, "", "its QEMU has not locked the disks");
}

enum csv_err csv_drive_confirm_arrival(struct drive *d)
{
	struct csv_why said;
	enum csv_err err;

	d->seen |= d->r->handoff.ho.launch;
	if (d->attached || !(d->seen & CSV_HO_ITEM_EXPECTS))
		return CSV_OK;
	/* The polls are counted, so that a wait for the cluster network does not use the time up. */
	for (unsigned polls = 0; (err = ask_about_guest(d, &said)) == CSV_AGAIN && polls < SWITCH_MS / POLL_MS; polls++)
		poll(NULL, 0, POLL_MS);
	if (!err)
		return CSV_OK;
	csv_why_init(d->why);
	if (err != CSV_AGAIN && err != CSV_IO) {
		d->r->outcome = CSV_HO_MOVED;
		return csv_fail(d->why, err, "check the guest there, and then end its QEMU on this node",
				"the disks have moved to node %s, but it is not known whether the guest runs there: %s",
				d->o->to, said.text);
	}
	csv_fail(d->why, CSV_IO, "see QEMU's log on both nodes", "the guest does not run on node %s: %s", d->o->to,
		 said.text);
	return csv_drive_take_back(d);
}
