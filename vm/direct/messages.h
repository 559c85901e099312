/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The control messages of vhost-user-blk (docs/interop/vhost-user.rst of QEMU). */
#ifndef CSV_VM_DIRECT_MESSAGES_H
#define CSV_VM_DIRECT_MESSAGES_H

#include "vm/direct/disk.h"

/* Serves one message.  False: QEMU has ended. */
bool messages_receive(struct disk *d);
/* Makes QEMU read the disk's configuration.  False: it was not sent. */
bool messages_notify(const struct disk *d);

#endif
