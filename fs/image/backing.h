/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A disk that becomes a backing file gives its lease up, also if QEMU keeps its descriptor (backing.c). */
#ifndef CSV_IMAGE_BACKING_H
#define CSV_IMAGE_BACKING_H

#include "fs/request/request.h"
#include "lib/lock/brl.h"

/* QEMU locks this byte of an image that it writes.  One that waits for a guest already locks others of a qcow2 image. */
#define QEMU_WRITES 101u
#define NO_WRITERS_BYTE 201u /* locked by a QEMU that lets nobody else write the file */

/*
 * Called for each fcntl lock or unlock of a handle before it is carried out; `thread` asks.  Calls go(arg, err) once, from
 * within the call or from a worker.  CSV_OK: carry it out.  Else QEMU wants to write and the lease cannot be had.
 */
void backing_before_lock(struct csv_mount *m, const struct csv_brl *lock, uint32_t thread,
			 void (*go)(void *arg, enum csv_err err), void *arg);
/* After a crash: the handles that were about to give their leases up do so now. */
void backing_resume(struct csv_mount *m);

#endif
