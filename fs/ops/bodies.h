/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Operations on names, attributes and the whole volume.  They may touch images and views, so they stand above both.
 *
 * A call whose name ends in _start takes a request that a front end has filled in, and starts it.  The others are
 * bodies or their steps (fs/request/request.h).
 */
#ifndef CSV_OPS_BODIES_H
#define CSV_OPS_BODIES_H

#include "fs/request/steps.h"

/* ---- namei.c ---- */

/* Finds name in dir (held) and takes the inode in `mode`: *ref. WAIT: run again. */
enum csv_err name_find(struct csv_freq *r, struct csv_iref dir, const char *name, enum csv_mode mode,
		       struct csv_iref *ref);
/* Makes r->u.mk.what as r->name in r->ref.  The result is r->attr. */
void make_start(struct csv_freq *r);
/* Gives r->ref the name r->name in r->ref2.  The result is r->attr. */
void link_start(struct csv_freq *r);
/* Removes r->name from r->ref. */
void remove_start(struct csv_freq *r, bool directory);
enum csv_err unlink_body(struct csv_freq *r);
enum csv_err rmdir_body(struct csv_freq *r);
/* Renames r->name in r->ref to r->name2 in r->ref2, by r->u.rename.flags. */
void rename_start(struct csv_freq *r);
/* Locks of a csv_create() in r->ref. */
enum csv_err create_hold(struct csv_freq *r, const struct csv_new *what);
/* create_hold() and csv_create() of r->name; r->attr is the new inode. */
enum csv_err create_named(struct csv_freq *r, const struct csv_new *what);

/* ---- create.c ---- */

/* Makes r->u.open.what in r->ref and opens it, by r->u.open.flags.  The results are r->attr and r->handle. */
void create_start(struct csv_freq *r);
/* For a link to r->ref, which is held EX: whether it comes from O_TMPFILE and has no name. WAIT: run again. */
enum csv_err tmpfile_hold_unnamed(struct csv_freq *r, bool *unnamed);

/* ---- attr.c ---- */

/* Applies r->u.set to r->ref.  The result is r->attr. */
void setattr_start(struct csv_freq *r);
/* The last step of a request that answers with attributes. */
enum csv_err stat_node(struct csv_freq *r);

/* ---- image.c ---- */

/* CSV_IOC_IMAGE on r->ref.  The answer is r->mem, a structure like *ask. */
struct csv_ioctl_image;
void image_ioctl_start(struct csv_freq *r, const struct csv_ioctl_image *ask);

/* ---- chains.c ---- */

/* Whether a close(2) of the handle must record the parent of the container that it may have written, and that step. */
bool chains_wants_flush(const struct csv_handle *h);
void chains_flush_start(struct csv_freq *r, struct csv_handle *h);
/* CSV_IOC_CHAIN. */
void chains_ioctl_start(struct csv_freq *r, struct csv_handle *h, uint32_t op);

/* ---- scan.c ---- */

/* Starts a scan for differencing disks.  The second one does so if m->scan.wanted is set, once a second. */
void scan_start(struct csv_mount *m);
void scan_tick(struct csv_mount *m);

/* ---- trim.c ---- */

/* FITRIM; the arguments are in bytes, and the results are in r->u.trim. */
void trim_start(struct csv_freq *r, uint64_t start, uint64_t len, uint64_t minlen);

/* ---- sync.c ---- */

/* Bodies: they make every change durable that this node has acknowledged. Only the second includes times and views. */
enum csv_err sync_commit_body(struct csv_freq *r);
enum csv_err sync_volume_body(struct csv_freq *r);

#endif
