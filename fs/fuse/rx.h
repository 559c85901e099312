/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_FUSE_RX_H
#define CSV_FUSE_RX_H

#include <stdbool.h>

#include "csv/err.h"
#include "fs/fuse/slot.h"

struct fuse_session;

/*
 * Receives and dispatches requests in threads of its own until the mount is gone, or until another thread sets *stop and
 * makes wake_fd readable.  Those two may be NULL and -1.
 */
enum csv_err rx_run(struct fuse_session *se, const _Atomic bool *stop, int wake_fd);
/* Decodes the request in this thread.  The slot is put unless the request keeps it. */
void rx_serve(struct fuse_session *se, struct fuse_slot *slot);
/* For an op that answers later: takes over the slot of the request that this thread is decoding. */
struct fuse_slot *rx_keep_slot(void);

#endif
