/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The device's side of a split virtqueue (Virtio 1.2, section 2.7).  It does no I/O and takes no lock.  The guest can
 * change its memory at any time, so each value is read once, and is checked after that.
 */
#ifndef CSV_DIRECT_RING_H
#define CSV_DIRECT_RING_H

#include <sys/uio.h>

#include "fs/direct/guest.h"

#define RING_SEGMENTS_MAX 1024

/* Which requests are in flight.  It is true after each store, so a successor can continue from it. */
struct ring_record {
	_Atomic uint16_t used;			    /* the used index, which is stored here after the guest's */
	_Atomic uint16_t completing;		    /* the request by which the guest's may be ahead */
	_Atomic uint64_t order[CSV_QUEUE_SIZE_MAX]; /* in which each head was taken; 0: it is not in flight */
};

struct ring {
	const struct guest *guest;
	struct vring_desc *descriptors;
	struct vring_avail *available;
	struct vring_used *used;
	uint16_t size, abandoned;
	bool event_index, is_partial; /* CSV_QUEUE_EVENT_INDEX and CSV_QUEUE_PARTIAL */
	bool armed;		      /* the guest has been asked to notify */
	struct ring_record *record;
	uint64_t order;
	_Atomic uint16_t next;		    /* available index */
	uint16_t again[CSV_QUEUE_SIZE_MAX]; /* the heads that a predecessor had in flight, the oldest last */
	_Atomic unsigned nagain;
	const char *broken; /* what the guest has done wrong; NULL: nothing */
};

/* The buffers of one request: first those that the device reads, and then those that it writes. */
struct ring_chain {
	int readable, count;
	bool has_gaps; /* a buffer other than the last lies outside the regions, and is left out */
	struct iovec iov[RING_SEGMENTS_MAX];
};

/* INVAL: it does not lie in the guest's memory, or its size is not allowed.  It changes nothing there. */
enum csv_err ring_init(struct ring *r, const struct guest *g, const struct csv_queue_ring *ask, uint32_t flags);
/* Makes the record of a ring that has no request in flight. */
void ring_clear_record(const struct ring *r, struct ring_record *record);
void ring_start(struct ring *r, struct ring_record *record);
/* Puts the requests in flight back into the available ring, for whoever serves it next.  The record is then obsolete.
 */
void ring_stop(struct ring *r);

/* Any thread. */
bool ring_has_request(const struct ring *r);
/* False: there is none, or the ring is broken. */
bool ring_take(struct ring *r, uint16_t *head, struct ring_chain *chain);
/*
 * Writes the next used entry, which the guest does not see yet.  `written` bytes of the chain have changed, and are
 * logged.  It also touches the used index, so that a missing page shows before the request counts as complete.
 */
void ring_write_entry(const struct ring *r, uint16_t head, uint32_t written);
/* Publishes that entry.  Returns whether the guest wants an interrupt. */
bool ring_complete(struct ring *r, uint16_t head);
/* Asks the guest to notify us of the next request.  Call ring_has_request() afterwards. */
void ring_arm(struct ring *r);

#endif
