/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The memory of one FUSE request.  The kernel's message is read into a slot.  An I/O request keeps its slot until it
 * is answered, with the message unchanged, and the device transfers its data in place.
 */
#ifndef CSV_FUSE_SLOT_H
#define CSV_FUSE_SLOT_H

#include <stddef.h>

#define SLOT_DATA_MAX (1u << 20) /* the largest READ or WRITE */

#define SLOT_STATE_MAX (12u * 1024 - 128)

struct fuse_slot;

/* NULL: out of memory.  Any thread. */
struct fuse_slot *slot_get(void);
/* NULL is allowed. */
void slot_put(struct fuse_slot *slot);
/* Gives the memory of slots that have not been used since the last call back to the system. */
void slots_trim(void);

/* Room for SLOT_STATE_MAX bytes of the request's own state. */
void *slot_state(struct fuse_slot *slot);
/* Where the message goes.  There is room for SLOT_DATA_MAX and a page. */
void *slot_message(struct fuse_slot *slot);
/* Where the headers of a READ or WRITE end.  It is page-aligned. */
void *slot_data(struct fuse_slot *slot);

#endif
