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

struct keep_page;

/* What the device tells a successor about the writes that have no copy. */
struct keep_notes {
	_Atomic bool unconfirmed, lost;
};

struct keep_store {
	size_t room, used;       /* pages */
	size_t staged;           /* pages that writes in flight are filling */
	bool touched;            /* a page has been used since the last shrink */
	struct keep_notes *notes; /* these three: one region; the kernel provides memory only for what is touched */
	struct keep_page *pages;
	unsigned char *data;
	struct keep_page **hash; /* `room` chains */
	struct csv_list by_age;  /* pages in use, the least recently written first */
	uint64_t *taken;         /* a bit for each page that is in use or staged */
	size_t full_words;       /* so many words at its start have no free page */
};

/* With `inherit` it starts with a predecessor's copies, all with `seq` 1.  NOMEM. */
enum csv_err keep_store_init(struct keep_store *s, size_t bytes, bool inherit);
void keep_store_destroy(struct keep_store *s);
/* Gives the memory of an empty store back to the system. */
void keep_store_shrink(struct keep_store *s);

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
