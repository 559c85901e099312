/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Handoffs as this mount takes part in them (ARCHITECTURE 8): orders of csvlockd come
 * in, fs/handoff/agent.h says what they mean, this carries it out.  One thread of
 * its own does all jobs, one after the other: they wait for drains, commits and locks.
 *
 *	handoff.c      records and the thread
 *	handoff_order.c orders, answers, states of handles
 *	handoff_job.c  what the jobs do on disk
 *	handoff_arm.c  who may have the disks open at the destination before they come
 *	handoff_take.c ... of the destination, when it takes up
 *	handoff_ahead.c locks that are requested before QEMU needs them
 *	handoff_op.c   with which locks
 *	handoff_lun.c  ... and at pass-through disks
 *	handoff_mark.c the run mark
 *	handoff_share.c what keeps the leases here until it is over
 *	handoff_crash.c what a successor needs after a crash
 *	pull.c         those that nobody has asked for
 */
#ifndef CSV_LOCK_HANDOFF_H
#define CSV_LOCK_HANDOFF_H

#include "csv/proto.h"
#include "fs/data/io.h"
#include "fs/handoff/gate.h"
#include "fs/lease/lease.h"

struct csv_handoffs;

struct csv_handoffs_cfg {
	struct csv_fs *fs;
	struct csv_locks *locks;
	struct csv_data *data;
	struct csv_leases *leases;
	const struct csv_lun_ops *luns; /* as in csv_leases_cfg */
	uint32_t nodeid;
	char node[CSV_NODENAME_MAX + 1];
	/* All may be called from the thread of handoffs; none blocks. */
	enum csv_err (*send)(void *arg, const struct csv_msg *msg); /* to csvlockd */
	/*
	 * H5: the write handles of the image that exist now are revoked (on), or those that this handoff has revoked are
	 * good again.  What an earlier one has revoked stays so.
	 */
	void (*revoke)(void *arg, struct csv_iref image, const uint8_t id[16], bool on);
	/*
	 * Armed write handles of the image get their share of the lease, which is held by now (csv_lease_share).  id,
	 * ordered_ns: for csv_handoffs_first_io().
	 */
	void (*adopt)(void *arg, struct csv_iref image, const uint8_t *id, uint64_t ordered_ns);
	/* How many handles of the image are open, revoked ones aside: all for writing, or, if it is named, all of this VM. */
	unsigned (*opened)(void *arg, struct csv_iref image, const char *vm);
	/* When the last write of its write handles was acknowledged: env->mono_ns; 0: there was none. */
	uint64_t (*last_io)(void *arg, struct csv_iref image);
	/* The registry is told: handles of this image are in this state now. */
	void (*state)(void *arg, struct csv_iref image, enum csv_handle_state state, uint64_t epoch);
	/* Byte-range locks of the image's write handles, revoked ones aside: told to nobody any more (gone), or the cluster's again. */
	void (*ranges)(void *arg, struct csv_iref image, bool gone);
	/* Requests the delegation of the image's byte-range locks, if a handle has it open. */
	void (*claim)(void *arg, struct csv_iref image);
	/* Starts to load the tables of the image's raw view, if that is open.  It may be NULL. */
	void (*load_view)(void *arg, struct csv_iref image);
	/* This one blocks, and may be NULL.  The gates are closed: brings what raw views have in memory into the images. */
	enum csv_err (*quiet)(void *arg, const struct csv_iref *images, unsigned n, uint64_t until_ns);
	void *arg;
};
enum csv_err csv_handoffs_new(const struct csv_handoffs_cfg *cfg, struct csv_handoffs **hs);
/* A write handle of the image is closed, whose last write (env->mono_ns) may be where a blackout begins.  Any thread. */
void csv_handoffs_closed(struct csv_handoffs *hs, uint64_t ino, uint64_t last_io_ns);
/* No FUSE request comes any more; jobs under way are waited for. */
void csv_handoffs_free(struct csv_handoffs *hs);
/* HO_FILE, HO_ORDER of csvlockd, in order. False: another record. */
bool csv_handoffs_record(struct csv_handoffs *hs, const struct csv_msg *msg);
/*
 * After a crash, when handles and leases are restored and no request is served yet: continues the dead process's handoffs.
 * Their gates are set when this returns.  NOMEM, DAMAGED.
 */
enum csv_err csv_handoffs_inherit(struct csv_handoffs *hs);
/* csvlockd is lost: what it does not name when it is back (SYNC) is settled from disk. */
void csv_handoffs_lost(struct csv_handoffs *hs);
/* The first I/O of a handle that was adopted so has completed just now. Any thread, does not block. */
void csv_handoffs_first_io(struct csv_handoffs *hs, const uint8_t id[16], uint64_t ordered_ns);
/*
 * A disk may be opened for writing only when its guest is here (QEMU's auto-read-only).  Its handoff's id and ordered_ns, which is
 * returned; 0: none that is not finished has brought it here.
 */
uint64_t csv_handoffs_brought(struct csv_handoffs *hs, uint64_t ino, uint8_t id[16]);
/* A number for the image's latest handoff that is undecided, or that has brought it here and is not finished.  0: none. */
uint64_t csv_handoffs_current(struct csv_handoffs *hs, uint64_t ino);
struct csv_gates *csv_handoffs_gates(struct csv_handoffs *hs);
/* No handoff is known or asked for.  The answer is certain only while no record is being passed in. */
bool csv_handoffs_are_idle(struct csv_handoffs *hs);

/*
 * This node has given the image of this VM away, and the handoff is not finished: it may be taken back.  A QEMU whose migration fails
 * then opens its disks anew, and ends itself if it cannot.
 */
bool csv_handoffs_may_return(struct csv_handoffs *hs, uint64_t ino, const char *vm);
/*
 * A QEMU without locks has been told to continue, but the handoff `id` has taken its disks.  WAIT: they have been asked
 * back.  STALE: they will not come.  *from_ns is 0 at first.
 */
enum csv_err csv_handoffs_reclaim(struct csv_handoffs *hs, struct csv_op *op, struct csv_iref image,
				  const uint8_t *id, uint64_t *from_ns);
/*
 * ---- implicit handoffs (pull.c) ----
 * pull: an open for writing that was refused comes again, from a second later on, as long as WAIT is the answer; LEASED: it
 * has waited long enough.  *from_ns: 0 at first, then as this sets it.  thread: who opens.  wants: for a QEMU that waits for a migration; the
 * node that has the image is asked to prepare a handoff of its VM.
 * want: the VM that gets it has locked the image: the source's has given up its locks, and the guest is here.  Any thread, does not
 * block.
 */
enum csv_err csv_handoffs_pull(struct csv_handoffs *hs, struct csv_op *op, struct csv_iref image, bool wants,
			       uint32_t thread, uint64_t *from_ns);
void csv_handoffs_want(struct csv_handoffs *hs, uint64_t ino, const char *vm);

/* This node is the source of an undecided handoff of the image. */
bool csv_handoffs_is_leaving(struct csv_handoffs *hs, uint64_t ino);
/* Writes the inodes of all that handoff's images home.  It blocks, and the caller holds volume.0. */
enum csv_err csv_handoffs_bring_home(struct csv_handoffs *hs, uint64_t ino);
/* A lease of this image may be taken here by the usual rules: no undecided handoff has it (H3). */
bool csv_handoffs_may_take(struct csv_handoffs *hs, uint64_t ino);
/* A handoff of this image to us is prepared. */
bool csv_handoffs_may_arm(struct csv_handoffs *hs, uint64_t ino);
/*
 * A process of this VM opens the image, which another node holds.  OK: a handoff to us is prepared, and the VM is the one that gets the
 * disks: what it opens for writing is armed.  LEASED: another one does.  NOENT: none is prepared.
 */
enum csv_err csv_handoffs_arm(struct csv_handoffs *hs, uint64_t ino, const char *vm);

#endif
