/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The bodies of image.h and their steps, for those who build requests from them.  Errors are as from a body. */
#ifndef CSV_IMAGE_STEPS_H
#define CSV_IMAGE_STEPS_H

#include "fs/image/image.h"
#include "fs/request/steps.h"
#include "fs/request/view_ops.h"

/* ---- open.c ---- */

/* The body of an open of r->ref with r->u.open.flags. */
enum csv_err open_body(struct csv_freq *r);
/* Its last step, which sets r->handle. */
enum csv_err handle_make(struct csv_freq *r, struct csv_iref ref, bool uses);

/* ---- data.c and space.c ---- */

/* The body of a read of r->data through r->handle; r->data.done is called at its end. */
enum csv_err read_body(struct csv_freq *r);
/* The body of a write of r->data through r->handle. */
enum csv_err write_body(struct csv_freq *r);
/* The body of an fallocate of r->data.file. */
enum csv_err falloc_body(struct csv_freq *r);
/* The end of a body that truncates r->ref to r->u.set.size; the inode and groups are held EX. */
enum csv_err truncate_start(struct csv_freq *r);
/* In r->gate.go.  True: a snapshot needs these bytes first, so the gate is closed and the body will run again. */
bool gate_holds_back(struct csv_freq *r, uint64_t off, uint64_t len);
/* A write or flush through r->handle is about to be acknowledged. */
void freq_note_io(struct csv_freq *r);

/* ---- copy.c ---- */

#define COPY_PIECE (1u << 20)
/* image_copy() without sharing.  The request holds no lock. */
void copy_data(struct csv_freq *r, struct csv_handle *from, uint64_t from_off, struct csv_handle *to, uint64_t to_off,
	       size_t len);

/* ---- gate.c ---- */

/*
 * I/O on an image, past handoffs (fs/handoff/gate.h). enter: OK: submit at once, then leave *g. WAIT: return it. STALE:
 * the handle is revoked; BUSY: it is armed and nothing came of it.
 */
struct csv_gates;
enum csv_err freq_enter(struct csv_freq *r, bool write, struct csv_gates **g);
void freq_leave(struct csv_gates *g);
/* The same for those who have to name locks first: waits here, without any. */
enum csv_err freq_wait(struct csv_freq *r, bool write);
/* The first step of a read or flush.  It waits like a write if the front end needs a lease that is yet to come. */
enum csv_err freq_await_lease(struct csv_freq *r);

/* ---- lease.c ---- */

/*
 * Takes a share in the lease of r->attr's image for the VM of the request's process. CSV_WAIT: park and run again with
 * all locks named; LEASED: another VM has it or reads it, the log says which.
 */
enum csv_err freq_lease(struct csv_freq *r);
/* Gives r->lease up.  The share is gone unless the result is WAIT. */
enum csv_err freq_unlease(struct csv_freq *r);
/* Whether another living node holds the lease of the image in r->attr. */
bool freq_leased_elsewhere(struct csv_freq *r);

#endif
