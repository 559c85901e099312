/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Leases across a crash of csvfs (K3) and a reload.  Nothing here blocks or reads the LUN. */
#ifndef CSV_LEASE_ROWS_H
#define CSV_LEASE_ROWS_H

#include "fs/lease/lease.h"
#include "lib/shm/state.h"

/* In shared memory a handle's row cannot name its lease, because a crash can come between the changes of the two. */
#define CSV_LEASE_UNNUMBERED UINT64_MAX

/* These two need a mount at rest.  Saved leases are numbered from 1; an inode can have several that were handed off. */
void csv_leases_save(struct csv_leases *ls, struct csv_state *saved);
uint64_t csv_lease_number(const struct csv_lease_ref *ref);

/*
 * Restores the predecessor's leases and pins their locks.  `saved` is NULL after a crash.  Each lease has one share, which
 * is added to the array *shares.  The caller closes those when handles and handoffs have taken theirs, which gives back
 * the leases that nobody needs.
 */
enum csv_err csv_leases_inherit(struct csv_leases *ls, struct csv_state *saved, struct csv_lease_ref ***shares,
				unsigned *count);

/*
 * The share of a restored handle in the lease with that number.  With CSV_LEASE_UNNUMBERED the next three arguments find
 * the lease: `revoked_by` is NULL unless a handoff has revoked the handle, and `reader` is the VM of a read handle, or
 * else NULL.  STALE: that lease is not here any more.
 */
enum csv_err csv_lease_share_of_handle(struct csv_leases *ls, uint64_t number, struct csv_iref image,
				       const uint8_t *revoked_by, const char *reader, struct csv_lease_ref **ref);

#endif
