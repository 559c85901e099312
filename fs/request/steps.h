/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Steps that several bodies share.  Errors are as from a body (request.h). */
#ifndef CSV_REQUEST_STEPS_H
#define CSV_REQUEST_STEPS_H

#include "fs/request/request.h"

/*
 * reap.c: calls remove(), which takes a name from `victim` (ino 0: none) in one operation of the core.  If the orphan list
 * cannot grow and nobody has the victim open, it calls remove() again with ctx.victim_unused.
 */
typedef enum csv_err (*reap_remover)(struct csv_freq *r, void *arg);
enum csv_err reap_remove_name(struct csv_freq *r, struct csv_iref victim, reap_remover remove, void *arg);
/* reap.c, the end of a body: the request has succeeded; before it is answered, frees the inode if nobody has it open. */
enum csv_err reap_then_reply(struct csv_freq *r, struct csv_iref victim);
/*
 * lease.I in EX, for a request that holds inode.I.  After a handoff a node can have the lease without open.I, and it needs
 * inode.I to give the lease back.  So the request lets go of its locks once a second.
 */
enum csv_err reap_hold_lease(struct csv_freq *r, uint64_t ino);
/* A body: r->ref has been closed; the last one to close an inode without links frees it. */
enum csv_err closed_body(struct csv_freq *r);

/*
 * suid.c: what a change of r->ref's data takes away from it; `others`: its set-id bits too, as the caller is not privileged to
 * keep them.  lost: whether there is anything; inode PR.  drop: takes it away; inode and groups EX, in a worker.  The kernel
 * does so itself before a truncation or fallocate, but by what it knows, which may have changed on another node since.
 */
enum csv_err privs_lost(struct csv_freq *r, bool others, bool *lost);
enum csv_err privs_drop(struct csv_freq *r, bool others);
/*
 * The same for a change of owner: those of the mode's bits that go, whoever the caller is.  The inode is held EX and has
 * its old owner.
 */
enum csv_err privs_of_chown(struct csv_freq *r, uint32_t *mode, uint32_t *bits);

/* times.c: journals the pending mtime of a file, into its lease or the inode; a body names its locks by it. Worker. */
enum csv_err times_flush(struct csv_freq *r, struct csv_file *f);
/* A request of our own, not yet started, that calls times_flush(). It takes over the hold on f. NULL: no memory. */
struct csv_freq *times_request(struct csv_mount *m, struct csv_file *f);
/* Once a second. */
void times_tick(struct csv_mount *m);

#endif
