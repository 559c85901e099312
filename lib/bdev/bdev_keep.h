/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A block device that survives the loss of the target's write cache (J4).
 *
 * It wraps another device and keeps a copy of each acknowledged write until a flush has made it durable.  When the
 * generation of the device below grows, it sends the copies again.  Its users can rely on three things:
 *
 *  - A read returns the newest acknowledged write, even while the target has lost it.
 *  - A flush succeeds only if every write acknowledged before it is durable.  While a write cannot be sent again,
 *    every flush fails.
 *  - The LUN and the copy get the same data, also from a write with CSV_IO_UNSTABLE.  Such a write must fit into half
 *    of the least budget.
 *  - A write does not wait for memory because one other owner has used it up (keep_budget.h).
 *  - Its own generation never changes, so users need not look at it.
 *
 * In return they have one duty.  A write can reach the LUN again at any time until a flush has covered it, so they
 * must flush before another node may write to the same blocks.
 */
#ifndef CSV_LIB_BDEV_KEEP_H
#define CSV_LIB_BDEV_KEEP_H

#include "lib/bdev/bdev.h"

#define CSV_KEEP_TOOL_BYTES (8u << 20)

struct csv_keep_config {
	size_t least, most; /* bytes for copies.  The budget moves between them.  A successor keeps its predecessor's `most` */
	bool nonvolatile;   /* the administrator says that the LUN never loses its cache */
};
/* For a mount.  `most_mib` 0: by the host's memory. */
struct csv_keep_config csv_keep_mount_config(unsigned most_mib, bool nonvolatile);

/* Wraps `below`, which closes with *dev.  NOMEM: `below` is still the caller's. */
enum csv_err csv_bdev_keep_as(struct csv_bdev *below, struct csv_keep_config config, struct csv_bdev **dev);
/* csv_bdev_open(), wrapped unless it is read-only.  Everything that writes to a volume opens the LUN with this. */
enum csv_err csv_bdev_open_kept_as(const char *lun, unsigned flags, struct csv_keep_config config,
				   struct csv_bdev **dev, struct csv_why *why);
/* The same two with a fixed budget. */
enum csv_err csv_bdev_keep(struct csv_bdev *below, size_t bytes, struct csv_bdev **dev);
enum csv_err csv_bdev_open_kept(const char *lun, unsigned flags, size_t bytes, struct csv_bdev **dev,
				struct csv_why *why);

struct csv_keep_status {
	uint64_t kept;      /* bytes of memory that hold copies now */
	uint64_t budget;    /* bytes that may hold them now */
	uint64_t resent;    /* bytes sent again since the device was opened */
	bool write_through; /* the LUN has no volatile cache, so nothing is kept */
	bool nonvolatile;   /* that is the administrator's word */
	bool had_error;     /* a write or flush has failed: copies may be left from an operation that gave up */
	bool lost;          /* writes that had no copy may be lost: every request fails from now on */
};
/* All zeros for any other kind of device. */
struct csv_keep_status csv_bdev_keep_status(struct csv_bdev *dev);

#endif
