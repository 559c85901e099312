/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Images that several VMs write at once (H11; LOCKING.md, "Shared images").  Errors are as from a body (request.h). */
#ifndef CSV_IMAGE_SHARED_H
#define CSV_IMAGE_SHARED_H

#include "fs/request/request.h"

/* Whether an open for writing of the image in r->attr takes the shared lease, and not the exclusive one. */
bool shared_is_wanted(struct csv_freq *r);
/* Holds the locks of a shared handle, and sets r->u.open.shared.  LEASED: somebody has the exclusive lease. */
enum csv_err shared_hold(struct csv_freq *r);
/* Gives those locks to the new handle, and takes them away at its end. */
void shared_pin(struct csv_freq *r, struct csv_handle *h);
void shared_unpin(struct csv_mount *m, const struct csv_handle *h);

/* ---- requests for which this is true ---- */

static inline bool shared_request(const struct csv_freq *r)
{
	return r->handle && r->handle->shared;
}

/* freq_enter() for a write. */
struct csv_gates;
enum csv_err shared_enter(struct csv_freq *r, struct csv_gates **g);
/* These two prepare r->data, before any lock is named.  FBIG: the write would extend the disk. */
void shared_prepare_read(struct csv_freq *r);
enum csv_err shared_prepare_write(struct csv_freq *r);
enum csv_err shared_seek(struct csv_freq *r);
/* Only a request that changes nothing succeeds. */
enum csv_err shared_fallocate(const struct csv_freq *r);

#endif
