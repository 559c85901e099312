/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Leases across a crash of csvfs (K3).  Nothing here blocks or reads the LUN. */
#ifndef CSV_LEASE_ROWS_H
#define CSV_LEASE_ROWS_H

#include "fs/lease/lease.h"

/*
 * Restores the dead process's leases and pins their locks.  Each has one share, which is added to the array *shares.  The
 * caller closes those when handles and handoffs have taken theirs, which gives back the leases that nobody needs.
 */
enum csv_err csv_leases_inherit(struct csv_leases *ls, struct csv_lease_ref ***shares, unsigned *count);

/*
 * The share of a restored handle.  `revoked_by` is NULL unless a handoff has revoked it.  `reader` is the VM of a read
 * handle, or else NULL.  STALE: that lease is not here any more.
 */
enum csv_err csv_lease_share_of_handle(struct csv_leases *ls, struct csv_iref image, const uint8_t *revoked_by,
				       const char *reader, struct csv_lease_ref **ref);

#endif
