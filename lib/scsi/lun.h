/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Pass-through disks: a whole LUN that a VM has as its disk (docs/internals/SCSI.md, "Pass-through disks").
 *
 *	lun_id.c   what a LUN is called, and which device of this node it is
 *	lun.c      who may write to it, by persistent reservations
 *	lun_flush.c  makes the kernel send it the VM's flushes
 *
 * The VM's I/O does not cross csvfs: what keeps a node out is the target alone.  Whoever is registered may write.  A
 * taker's key bears an epoch that grows with each taker (that of the lease, fs/lease/lease.h), so a key tells by itself
 * whose time is over: the highest stays, the others go, in whatever order commands of slow or dead nodes arrive.
 *
 * The last taker's key stays when his VM has ended.  An earlier one's VM may live on: its csvfs has died, or it was left
 * paused by a migration.  With the last key the reservation would go, and nothing would keep that VM from writing.
 */
#ifndef CSV_LIB_LUN_H
#define CSV_LIB_LUN_H

#include <limits.h>

#include "csv/proto.h"
#include "lib/bdev/bdev.h"

struct csv_scsi_port;

/*
 * Asks the LUN behind a port for its name and serial number.  `id` is empty if it has neither.  UNREACH: the port does not
 * lead to a LUN now.  IO.
 */
enum csv_err csv_lun_ask_id(struct csv_scsi_port *port, char id[CSV_LUN_ID_SIZE]);
/* The same, but IDENTITY if the answer is not `id`.  Any answer will do for an empty `id`. */
enum csv_err csv_lun_check_id(struct csv_scsi_port *port, const char *id);
/* The same with one command, which leaves out the serial number if `id` has a world-wide name. */
enum csv_err csv_lun_check_name(struct csv_scsi_port *port, const char *id);
/* The same, but it leaves out the name. */
enum csv_err csv_lun_check_serial(struct csv_scsi_port *port, const char *id);
/* Whether the name is only locally assigned (SPC-4 7.8.6.6.3), so that the next LUN may get the same. */
bool csv_lun_has_local_name(const char *id);

/*
 * What the LUN says that it is, asked now: its world-wide name, and its serial number if it has one, since the names that
 * small targets make up are not unique.  NOTSUP: it has no name of its own, or speaks no SCSI; UNREACH, IO.
 */
enum csv_err csv_lun_identify(struct csv_bdev *dev, char id[CSV_LUN_ID_SIZE], struct csv_why *why);
/*
 * This node's device for a LUN: /dev/sdX, or the multipath device above its paths.  Found by what the kernel knows of
 * its disks in `sys` ("/sys"); no command is sent.  `path` gets it.  NOENT: this node has no such LUN; NOTSUP: several
 * paths and no multipath device, so there is not one device that all use.
 */
enum csv_err csv_lun_find(const char *sys, const char *id, char path[PATH_MAX], struct csv_why *why);
/* False: that is a multipath device, or there is none. */
bool csv_lun_has_one_path(const char *sys, const char *id);

/* Calls fn with each SCSI disk of this node that has a name, as sdX; several may be paths of one LUN. */
typedef void (*csv_lun_fn)(void *arg, const char *disk, const char *id);
void csv_lun_each(const char *sys, csv_lun_fn fn, void *arg);

/*
 * Reservation keys: 63..48 0xC5FD or 0xC5FE, 47..24 whose epochs these are, 23..0 the epoch.  `claim` tells the epochs of one
 * lease from those of all others: 24 bits of it count.
 *
 * 0xC5FE, `one_path`: the reservation is of type 1, which is one session's.  It cannot be had as long as another taker has
 * it, and being registered is no right to write.  So it may be taken again under a running VM (csv_lun_renew).  All
 * takers must have one path, and know that.
 * 0xC5FD: of type 7, since a session for each path has to write.  Registering is the right to write, and nothing at the
 * target refuses that to one whose time is over.
 */
#define CSV_LUN_EPOCH_MAX 0xffffffu
uint64_t csv_lun_key(uint32_t claim, uint32_t epoch, bool one_path);
bool csv_lun_is_key(uint64_t key);

/*
 * This node gets the right to write, on every path, and all earlier takers lose it: when this returns OK none of them is
 * registered, nothing that they had queued will be executed, and a reservation keeps out all others.  May be repeated.
 * BUSY: somebody who is no earlier taker is registered (*why names the keys): a guest cluster, another volume's VM, a
 * csvfs volume.  STALE: somebody took it later.  NOTSUP: no reservations, or not this type.  UNREACH, IO, CONFLICT.
 * After an error this node is not registered, unless it could not be reached.  Blocks.
 */
enum csv_err csv_lun_take(struct csv_bdev *dev, uint64_t key, struct csv_why *why);
/* The same look without taking: whether csv_lun_take() would be refused now.  Writes nothing. */
enum csv_err csv_lun_may_take(struct csv_bdev *dev, uint64_t key, struct csv_why *why);
/*
 * Whether this node, which has taken it with this key, still has the right; if the target has forgotten that, it is taken
 * again (*renewed).  Safe at any time, however late its commands arrive: what a later taker has is not touched.
 * Errors as csv_lun_take(); NOTSUP as well: forgotten, and the LUN has several paths, so that it is not taken again.
 */
enum csv_err csv_lun_renew(struct csv_bdev *dev, uint64_t key, bool *renewed, struct csv_why *why);
/* Gives the right back, with the reservation if nobody else is registered. OK as well if it has gone already. */
enum csv_err csv_lun_release(struct csv_bdev *dev, uint64_t key, struct csv_why *why);

/*
 * After this node has taken the LUN: makes sure that the kernel's device `disk` (sdX or dm-N in `sys`) passes flushes on,
 * unless the LUN has no write cache.  After an error, a VM's flushed writes may not be durable.
 */
enum csv_err csv_lun_enable_flushes(const char *sys, const char *disk, struct csv_bdev *dev, struct csv_why *why);

/* ---- the same by the LUN's name, on this node's device ---- */
/*
 * Finds and opens it, and asks it whether it still is that LUN: what the kernel remembers may be older than a change at the
 * array.  BUSY as well if something of this node is on it: a mount, a volume group.  NOTSUP: `one_path`, and it is a multipath
 * device here.  For reservations, not for writing: udev examines anew what somebody could have written to.
 */
enum csv_err csv_lun_open(const char *id, bool one_path, struct csv_bdev **dev, struct csv_why *why);

/*
 * OK: no process of this node but us has the device open for writing.  The target knows nodes, not VMs: one whose csvfs has
 * died, and that nobody ended, would write on beside the next one here.  BUSY, after some seconds.
 */
enum csv_err csv_lun_unused(const char *path, struct csv_why *why);

/* What fs/lease needs of all this; tests have one of their own. All block.  take and renew also enable flushes. */
struct csv_lun_ops {
	enum csv_err (*unused)(const char *id, struct csv_why *why);
	enum csv_err (*may_take)(const char *id, uint64_t key, struct csv_why *why);
	enum csv_err (*take)(const char *id, uint64_t key, struct csv_why *why);
	enum csv_err (*renew)(const char *id, uint64_t key, bool *renewed, struct csv_why *why);
	enum csv_err (*release)(const char *id, uint64_t key, struct csv_why *why);
};
extern const struct csv_lun_ops csv_lun_real;

#endif
