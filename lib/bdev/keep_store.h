/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The copies of unflushed writes, for bdev_keep.c: a fixed pool of 4096-byte pages, indexed by their place on the LUN.
 * A page holds only the newest content of each of its sectors.  The caller does the locking.  Offsets and lengths are
 * bytes, in multiples of 512.
 *
 * The pages lie in shared memory.  Wherever the process dies, each sector has a whole copy of an acknowledged write (C3).
 */
#ifndef CSV_LIB_KEEP_STORE_H
#define CSV_LIB_KEEP_STORE_H

#include "lib/base/list.h"
#include "lib/bdev/bdev.h"

#define KEEP_PAGE 4096u
#define KEEP_SHARES 4096u
#define KEEP_UNUSED_TICKS 30u /* guests write in bursts, and each fresh page costs a page fault */

struct keep_page;

/* What a successor needs beside the copies. */
struct keep_notes {
	_Atomic bool unconfirmed, lost; /* the device's, about the writes that have no copy */
	_Atomic size_t room;            /* the host's memory, from which it follows, can change */
	_Atomic size_t words;           /* no page beyond so many words of `taken` holds a copy, or takes memory */
};

/* The pages of one owner (csv_io.owner).  Another owner may get the entry while both counts are 0. */
struct keep_share {
	uint64_t owner;
	size_t used;     /* copies that it was the last to write */
	size_t reserved; /* the device's: promised to its writes in flight */
};

struct keep_store {
	size_t room, used;       /* pages */
	size_t staged;           /* pages that writes in flight are filling */
	struct keep_notes *notes;
	struct keep_page *pages; /* these two: one region; the kernel provides memory only for what is touched */
	unsigned char *data;
	struct keep_page **hash; /* `room` chains */
	struct csv_list by_age;  /* pages in use, the least recently written first */
	uint64_t *taken;         /* a bit for each page that is in use or staged */
	uint8_t *ticks_left;     /* for each word of `taken`: until its memory is given back; 0: it has none */
	size_t full_words;       /* so many words at the start of `taken` have no free page */
	struct keep_share *shares; /* KEEP_SHARES.  The first is for writes without an owner, and inherited copies */
};

/*
 * With `inherit` it starts with a predecessor's copies, all with `seq` 1.  `bytes` counts only for the first store in
 * this shared memory.  NOMEM.
 */
enum csv_err keep_store_init(struct keep_store *s, size_t bytes, bool inherit);
void keep_store_destroy(struct keep_store *s);
/* Once a second.  Gives memory back to the system that has not been used for KEEP_UNUSED_TICKS. */
void keep_store_tick(struct keep_store *s);
/* The owner's entry, which may be new.  If the table is crowded, two owners can get the same one. */
struct keep_share *keep_store_share(struct keep_store *s, uint64_t owner);

/* The most pages that this write can need. */
size_t keep_store_need(const struct csv_io *write);
/*
 * Copies a write, for which there must be room.  `seq` grows from call to call.  If the write has been staged and filled,
 * its pages are taken from `staged` instead.  Otherwise that is NULL or empty.
 */
void keep_store_put(struct keep_store *s, const struct csv_io *write, uint64_t seq, struct csv_list *staged);
/* Moves pages for a write to the empty list `staged`.  Neither a read nor a successor sees them before the put. */
void keep_store_stage(struct keep_store *s, const struct csv_io *write, struct csv_list *staged);
/*
 * Copies the write into those pages, and needs no lock.  It describes them in `copy`, which has room for an element for
 * each page, and returns the number of elements.
 */
int keep_store_fill(const struct keep_store *s, const struct csv_io *write, struct csv_list *staged, struct iovec *copy);
/* Gives back the pages that no put has taken. */
void keep_store_unstage(struct keep_store *s, struct csv_list *staged);
/* False: no sector of the read has a copy.  It needs no lock. */
bool keep_store_may_have(const struct keep_store *s, const struct csv_io *read);
/* Lays the copies over what a read has returned. */
void keep_store_overlay(const struct keep_store *s, const struct csv_io *read);
void keep_store_drop_range(struct keep_store *s, uint64_t off, uint64_t len);
/* Drops the pages that were last written at or before `seq`. */
void keep_store_drop_until(struct keep_store *s, uint64_t seq);
/*
 * Writes all copies to `dev`, oldest first, and waits; the first error ends it.  It also ends, with WITHDRAWN, when
 * `owner` is stopped.  The store must not change meanwhile.  *bytes: how much was written.
 */
enum csv_err keep_store_send(const struct keep_store *s, struct csv_bdev *dev, const struct csv_bdev *owner,
			     uint64_t *bytes);

#endif
