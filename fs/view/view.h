/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The raw view: `disk.vhdx@raw` is the disk inside the container `disk.vhdx` (docs/internals/VHD.md, "The view").
 *
 * A handle of a view is a handle of its container with h->view set, so leases, locks and handoffs need not know about
 * views.  These calls are the steps that a request takes in addition.  Those that return an error are used like bodies
 * (fs/request/request.h).  The steps of an open, of I/O and of a close are reached through fs/request/view_ops.h.
 */
#ifndef CSV_VIEW_H
#define CSV_VIEW_H

#include "fs/request/request.h"
#include "lib/vm/view_name.h"

/* ---- for the mount (view.c and owner.c) ---- */

extern const struct csv_view_ops csv_view_ops;
enum csv_err csv_views_new(struct csv_views **views);
void csv_views_free(struct csv_views *views);
/* The inode has got a writer on this node, or its lock goes to another node. */
void csv_views_doubt(struct csv_views *views, uint64_t ino);
/* False if the view shows the bytes of its file, as that of a fixed VHD does. */
bool csv_view_translates(const struct csv_view *view);
/* For a handoff that is about to bring the image: starts to load the tables of its view, if that is open. */
void csv_views_load_ahead(struct csv_mount *m, struct csv_iref image);
/* For a handoff that has closed the images' gates: waits for the I/O of their views, and writes the changed tables. */
enum csv_err csv_views_quiet(struct csv_mount *m, const struct csv_iref *images, unsigned n, uint64_t until_ns);

/* ---- names (node.c) ---- */

bool view_is_node(uint64_t node);
struct csv_iref view_node_ref(struct csv_mount *m, uint64_t node);
/* For a name that the held directory does not have: finds the container of a view of that name, or says NOENT. */
enum csv_err view_lookup(struct csv_freq *r, struct csv_iref dir, const char *name, struct csv_iref *container);
/*
 * The node id of the view `name` in that folder, for image_open().  It counts as one lookup until view_forget().
 * 0: no memory.
 */
uint64_t view_node_get(struct csv_mount *m, struct csv_iref container, struct csv_iref folder, const char *name,
		       uint32_t *generation);
void view_forget(struct csv_mount *m, uint64_t node, uint64_t lookups);

/* ---- after a crash (shadow.c) ---- */

/*
 * C5: gives each view the changes of its tables that the predecessor had not written.  The views and their handles are
 * restored, and no request is served yet.  It reads the containers.  A view that cannot take its changes fails for good.
 */
void csv_views_take_over(struct csv_mount *m);

/* ---- open.c ---- */

/* The last step of a request that has a container in r->attr: puts the size of its disk there. */
enum csv_err view_stat(struct csv_freq *r);

/* ---- io.c ---- */

/* Grows the disk to r->u.set.size, and runs r->body again without the truncation. */
enum csv_err view_resize(struct csv_freq *r);

/* ---- checkpoint.c ---- */

/* Starts CSV_IOC_CHECKPOINT.  The answer is r->mem, a copy of *ask with the results. */
struct csv_ioctl_checkpoint;
void view_checkpoint_start(struct csv_freq *r, const struct csv_ioctl_checkpoint *ask);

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
