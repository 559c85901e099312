/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Follows the disk's size, and tells the guest of it. */
#ifndef CSV_VM_DIRECT_SIZE_H
#define CSV_VM_DIRECT_SIZE_H

#include "vm/direct/disk.h"

/* Returns a descriptor that is readable when the size may have changed.  incoming: the guest has run in another QEMU. */
int size_open(struct disk *d, bool incoming);
void size_follow(struct disk *d, int changes);
/* Before each run of the queues. */
void size_announce(struct disk *d);
/* The size for QEMU, which has asked for it. */
uint64_t size_tell(struct disk *d);

#endif
