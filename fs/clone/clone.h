/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The ioctls for clones (include/csv/ioctl.h).  The answer of each request is r->mem, of r->mem_len bytes. */
#ifndef CSV_CLONE_H
#define CSV_CLONE_H

#include "csv/ioctl.h"
#include "fs/request/request.h"

/* The caller has checked the request: a handle is not that of a view, and ask->count is within its limit. */
void clone_give_token(struct csv_mount *m, struct csv_handle *h, uint32_t uid);
void clone_start(struct csv_freq *r, const struct csv_ioctl_clone *ask);
void clone_extents_start(struct csv_freq *r, struct csv_handle *h, const struct csv_ioctl_extents *ask);

#endif
