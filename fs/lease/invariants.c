/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The invariants of one lease in memory.  These are its transitions:
 *
 *	open		none -> TAKING -> HELD, or none again if the lease cannot be taken
 *	last close	HELD -> GIVING -> none
 *	handoff		none -> HELD at the destination, HELD -> GONE at the source, GONE -> HELD in a take-back
 *	last close	GONE -> none
 */
#include "fs/lease/lease_int.h"

const char *csv_lease_violation(const struct lease_image *im)
{
	bool changing = im->state == LEASE_TAKING || im->state == LEASE_GIVING;

	if (changing != (im->owner != NULL))
		return "a lease has an owner exactly while it is being taken or given back";
	if (im->state == LEASE_TAKING && (im->shares || im->late))
		return "a lease that is being taken has no share and is not adopted";
	if (im->state == LEASE_GIVING && im->shares != 1)
		return "only the last share gives a lease back";
	if (changing)
		return NULL;
	if (!im->shares)
		return "a lease that is held or handed off has a share";
	if (!csv_list_empty(&im->waiters) || im->lun)
		return "nothing waits for a lease that is held or handed off";
	if (im->state == LEASE_GONE && (im->watch || im->times))
		return "a lease that is handed off has no LUN to renew and no times to write (H5)";
	return NULL;
}
