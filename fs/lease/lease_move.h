/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a handoff does to the leases that this mount has in memory; the blocks it writes itself. */
#ifndef CSV_LOCK_LEASE_MOVE_H
#define CSV_LOCK_LEASE_MOVE_H

#include "fs/lease/lease.h"

/*
 * The lease block of `image` names another mount by now, durably and at home: this one holds the lease no more. Shares
 * stay, without meaning: closing one writes nothing.  lease.I is unpinned: it goes to whoever asks.  id: of the handoff.
 */
void csv_lease_gone(struct csv_leases *ls, struct csv_iref image, const uint8_t id[16]);
/*
 * The lease block names this mount again (*l): the shares that csv_lease_gone() has left by the same handoff have their
 * meaning back, and no others.  op holds lease.I EX, which is pinned.  No share is left: the lease is closed as after its
 * last one.
 */
enum csv_err csv_lease_again(struct csv_leases *ls, struct csv_op *op, const struct csv_lease *l, const uint8_t id[16]);
/*
 * The lease block names this mount (*l), by a handoff, and nobody here has opened it: it is ours from now on, with one
 * share, *ref.  op holds lease.I EX, which is pinned.  Opens of the same VM share it.
 *
 * op NULL: the block will name this mount as soon as lease.I can be had: what of it that mount has written is durable.
 * csv_lease_secure() has to follow before anything of the lease is written; *ref may not be closed before it, unless the
 * volume is out.
 */
enum csv_err csv_lease_adopt(struct csv_leases *ls, struct csv_op *op, const struct csv_lease *l,
			     struct csv_lease_ref **ref);
/*
 * lease.I has come, which op holds in EX: it is pinned.  *l: what the block says; only the VM stays who it is here, since the
 * source did not know it (csv_ho_name_taker).
 */
void csv_lease_secure(struct csv_leases *ls, struct csv_op *op, const struct csv_lease *l);
bool csv_lease_is_late(struct csv_leases *ls, struct csv_iref image); /* adopted, and not secured yet */
/* After a crash: the share that handoff `id` had in a lease that is held here, or that it has taken away.  STALE: there is none. */
enum csv_err csv_lease_share_again(struct csv_leases *ls, struct csv_iref image, const uint8_t id[16],
				   struct csv_lease_ref **ref);
/* Whether a handoff has taken the lease away from this share; then id is its. */
bool csv_lease_has_left(const struct csv_lease_ref *ref, uint8_t id[16]);
/*
 * A further share of a lease that is held here by this VM, or, NULL, by whichever: for handles that a handoff had armed, and for
 * the handoff itself.  STALE: it is not.
 */
enum csv_err csv_lease_share(struct csv_leases *ls, struct csv_iref image, const char *vm, struct csv_lease_ref **ref);

/*
 * While a checkpoint changes the file of a VM's handles, the leases of both files are barred: opens wait, nobody gets a
 * further share, and no handoff commits.  A bar ends with the lease at the latest.
 */
void csv_lease_bar(struct csv_lease_ref *ref, bool on);
bool csv_lease_is_barred(struct csv_leases *ls, struct csv_iref image);
/* Turns a share in the lease of `from` into one in the lease of `to`.  Any other share stays as it is. */
void csv_lease_move_share(struct csv_lease_ref *ref, const struct csv_lease_ref *from, const struct csv_lease_ref *to);

#endif
