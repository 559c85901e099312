/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Has csvfs serve the guest's queues.  They are stopped outside these calls, so csvfs never sees a half-changed one. */
#ifndef CSV_VM_DIRECT_QUEUES_H
#define CSV_VM_DIRECT_QUEUES_H

#include "vm/direct/disk.h"

/* Whether QEMU has given all that one of the queues needs. */
bool queues_can_run(const struct disk *d);
/* Returns when d->events is readable. */
void queues_serve(struct disk *d);
/*
 * Makes the writes of a guest that stops durable, as QEMU does for its own disks.  QEMU cannot be told of an error.  The
 * guest's next flush or a handoff's commit repeats the flush (D5).
 */
void queues_flush(struct disk *d);

#endif
