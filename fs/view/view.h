/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The raw view: `disk.vhdx@raw` is the disk inside the container `disk.vhdx` (docs/internals/VHD.md, "The view").
 *
 * A handle of a view is a handle of its container with h->view set, so leases, locks and handoffs need not know about
 * views.  These calls are the steps that a request takes in addition.  Those that return an error are used like bodies
 * (fs/fuse/req.h).
 */
#ifndef CSV_VIEW_H
#define CSV_VIEW_H

#include "fs/fuse/req.h"
#include "lib/view_name.h"

/* ---- names (node.c) ---- */

bool view_is_node(fuse_ino_t node);
struct csv_iref view_node_ref(struct csv_mount *m, fuse_ino_t node);
/* For a name that the held directory does not have: finds the container of a view of that name, or says NOENT. */
enum csv_err view_lookup(struct csv_freq *r, struct csv_iref dir, const char *name, struct csv_iref *container);
/* Answers the lookup of r->name in r->ref, whose container is in r->attr. */
void view_reply_entry(struct csv_freq *r);
void view_forget(struct csv_mount *m, fuse_ino_t node, uint64_t lookups);

/* ---- after a crash (shadow.c) ---- */

/*
 * C5: gives each view the changes of its tables that the predecessor had not written.  The views and their handles are
 * restored, and no request is served yet.  It reads the containers.  A view that cannot take its changes fails for good.
 */
void csv_views_take_over(struct csv_mount *m);

/* ---- opening and closing (open.c) ---- */

/* The last step of a request that has a container in r->attr: puts the size of its disk there. */
enum csv_err view_stat(struct csv_freq *r);
/* The last step of an open: opens the disk for r->handle, or abandons the handle. */
enum csv_err view_attach(struct csv_freq *r);
/*
 * Before a write handle of the view gives up its share in the lease, and at each close(2): brings all changes into the
 * container.  It then runs r->body again, with r->view.stopped set and the result in r->view.err.
 */
enum csv_err view_stop_writing(struct csv_freq *r, struct csv_view *v);

/* ---- I/O through r->handle (io.c) ---- */

static inline bool view_comes_first(const struct csv_freq *r)
{
	return r->handle && r->handle->view && !r->view.entered;
}

enum csv_err view_read(struct csv_freq *r);
enum csv_err view_write(struct csv_freq *r);
/* CSV_OK: a sync of the container is all that is left to do. */
enum csv_err view_flush(struct csv_freq *r);
enum csv_err view_fallocate(struct csv_freq *r);
enum csv_err view_seek(struct csv_freq *r);
/* Grows the disk to r->u.set.size, and runs r->body again without the truncation. */
enum csv_err view_resize(struct csv_freq *r);

/* ---- checkpoint.c ---- */

void view_ioctl_checkpoint(fuse_req_t req, const void *in, size_t in_size, size_t out_size);

/* ---- view.c ---- */

void view_hold(struct csv_view *v);
/* Accepts NULL. */
void view_put(struct csv_view *v);
/* The request has finished its I/O on a view, if it had any. */
void view_leave(struct csv_freq *r);
/* Makes a request that flushes the tables of each view that has changed some.  `start` must start it, and not wait. */
enum csv_err view_flush_all(struct csv_mount *m, void (*start)(void *arg, struct csv_freq *r), void *arg);
/* Once a second: flushes the tables of views whose guests do not. */
void view_tick(struct csv_mount *m);

#endif
