/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The memory of one FUSE request.  The kernel's message is read into a slot, and stays there unchanged until the request
 * is answered.  The device transfers its data in place.  Slots are shared memory, so a successor finds the requests that
 * a crash has interrupted (fs/fuse/repeat.h).
 */
#ifndef CSV_FUSE_SLOT_H
#define CSV_FUSE_SLOT_H

#include <linux/fuse.h>
#include <stddef.h>

#include "csv/err.h"

#define SLOT_DATA_MAX (1u << 20) /* the largest READ or WRITE */

#define SLOT_STATE_MAX (12u * 1024 - 256)

struct fuse_slot;

/* What a successor knows about a request besides its message.  It is zero when the request arrives. */
struct slot_history {
	alignas(8) char receipt[64];
	bool repeated;	    /* an earlier process has received the request */
	uint8_t crashes;    /* that count against it */
	bool had_turn;	    /* alone, which has ended without a crash */
	_Atomic bool alone; /* it is being served with no other one, to find out which one crashes csvfs */
};

/* Once in a process.  The slots that a dead process has used stay in use. */
enum csv_err slots_open(void);
/* Calls fn for each slot that holds a message.  No request may be under way. */
void slots_each(void (*fn)(void *arg, struct fuse_slot *slot), void *arg);
/* Gives the memory of slots that have not been used since the last call back to the system. */
void slots_trim(void);

/* A slot for read(2).  NULL: out of memory.  Any thread. */
struct fuse_slot *slot_get(void);
/* A message has been read.  Returns the slot that holds it from now on, which may be another one. */
struct fuse_slot *slot_received(struct fuse_slot *slot);
/* A slot with a copy of this message.  NULL: out of memory. */
struct fuse_slot *slot_with(const struct fuse_in_header *message);
/* NULL is allowed. */
void slot_put(struct fuse_slot *slot);

/* Room for SLOT_STATE_MAX bytes of the request's own state.  It means nothing after a crash. */
void *slot_state(struct fuse_slot *slot);
struct slot_history *slot_history(struct fuse_slot *slot);
/* There is room for SLOT_DATA_MAX and a page. */
struct fuse_in_header *slot_message(struct fuse_slot *slot);
/* Where the headers of a READ or WRITE end.  It is page-aligned. */
void *slot_data(struct fuse_slot *slot);

#endif
