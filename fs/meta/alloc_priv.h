/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inside of the allocator.
 *
 *   alloc.c          sets of groups, hints
 *   alloc_count.c    free space
 *   alloc_group.c    one group: what is free, taking and giving back
 *   alloc_pending.c  freed blocks that wait for their commit, and their discard (J2)
 *   discard.c        discards under way
 *   trim.c           discards of what has been free for long
 *   alloc_data.c     where data goes
 *   alloc_meta.c     metadata chunks and blocks (J1)
 *   alloc_spare.c    free metadata blocks, prepared before a transaction needs them
 *   alloc_journal.c  journals of slots that are added
 *   bits.c           runs of bits
 *
 * "Stretch" i of a group is what bitmap block i covers.  It is whole (all free),
 * full (none free) or mixed; only for a mixed one are the bits looked at.
 * Offsets (off) count blocks from the group's start.
 */
#ifndef CSV_META_ALLOC_PRIV_H
#define CSV_META_ALLOC_PRIV_H

#include "fs/disk/geometry.h"
#include "fs/meta/alloc.h"
#include "fs/meta/discard.h"
#include "lib/base/workq.h"

#define CSV_BITMAP_BYTES (CSV_BITS_PER_BLOCK / 8)

/* Freed by an operation whose transaction is not durable yet, or being discarded. */
struct csv_pending {
	uint64_t off, len;
	uint64_t id;                    /* of the operation, or the trim */
};

/* The parts of a group that can be damaged. */
#define CSV_AG_BITMAPS 1u /* it gives no data blocks and no new chunks */
#define CSV_AG_CHUNKS 2u  /* it gives no metadata blocks */
#define CSV_AG_HEADER (CSV_AG_BITMAPS | CSV_AG_CHUNKS)

struct csv_ag_mem {
	unsigned damaged;               /* parts */
	uint64_t hint;                  /* free blocks, as last seen */
	uint64_t busy_ns;               /* when another node was last seen to have it */
	bool counted;                   /* the next count need not read its header */
	struct csv_pending *pending;    /* sorted by off, disjoint */
	unsigned npending, room;
	unsigned discards;              /* batches with blocks of this group */
};

struct csv_alloc {
	pthread_mutex_t growing;        /* held while csv_spares_grow() adds a chunk; taken before fs->meta */
	pthread_mutex_t mutex;          /* all below; durable hooks run without fs->meta */
	struct csv_ag_mem *ag;          /* sb.ag_count */
	uint64_t pending_blocks;
	uint64_t *backlog; /* its copy in shared memory; NULL: none */
	uint64_t next_id;
	struct csv_fs *fs;
	struct csv_list discards;       /* csv_discard.link: all batches, oldest first */
	struct csv_list ready;          /* csv_discard.turn: a run is due, or the end */
	struct csv_list waits;          /* csv_discard_wait.link */
	uint64_t discard_order;         /* of the latest batch */
	unsigned flying;                /* runs under way */
	struct csv_workq *pacer;        /* waits out the rests; NULL: no batch is paced */
	struct csv_work rest;
	struct csv_list paced;          /* csv_discard.turn: the paced batches, oldest first */
	unsigned npaced;                /* these, and the one whose piece is under way */
	uint64_t quickest_ns;           /* the LUN's quickest answer to a piece, or 0 */
	uint64_t rest_ns;
	bool pacing;                    /* a piece is under way, or the rest after it */
	bool pumping, no_discard;
	pthread_cond_t settled;         /* a batch is over */
	uint64_t scanned_ns;            /* last time that headers were read for csv_alloc_free_blocks() */
	uint64_t head_seen[CSV_SLOTS_MAX]; /* for csv_journal_changes() */
};

/* One group within an operation. */
struct csv_group {
	struct csv_fs *fs;
	uint32_t ag;
	uint64_t first, len;
	uint32_t bitmaps;
	struct csv_buf *buf;            /* its header */
	struct csv_disk_ag *d;
};

struct csv_run {
	uint64_t off, len;              /* len 0: nothing */
};

/* A batch of discards. Its blocks are in the pending lists of its groups under its id, and free when it is over. */
struct csv_discard {
	struct csv_list link, turn;
	struct csv_io io;
	uint64_t id, order;
	unsigned nags, n, next;
	uint32_t *ags;                  /* the owner's, as `run` */
	struct csv_run *run;            /* off: in blocks of the volume; none of them empty */
	uint64_t discarded;             /* blocks, so far */
	bool optional;                  /* set by the owner: nobody waits for the result */
	bool paced, dropped;
	uint64_t piece;                 /* length of the next piece, in multiples of the smallest */
	uint64_t sent_ns;
	void (*done)(struct csv_discard *d); /* the last word; any thread */
};

static inline struct csv_res csv_ag_res(uint32_t ag)
{
	return csv_res(CSV_RES_AG, ag);
}

/* ---- alloc_group.c ---------------------------------------------------------- */
enum csv_err csv_group_get(struct csv_fs *fs, uint32_t ag, struct csv_group *g);
void csv_group_put(struct csv_group *g);
/* Fills bits[]: 1 for all blocks of the stretch that cannot be taken, pending ones included. */
enum csv_err csv_group_view(struct csv_group *g, uint32_t stretch, uint8_t bits[CSV_BITMAP_BYTES]);
/* Whole, and nothing pending in it. */
bool csv_group_is_whole(struct csv_group *g, uint32_t stretch);
enum csv_err csv_group_take(struct csv_txn *txn, struct csv_group *g, uint64_t off, uint64_t len);
/* Pending is the caller's. */
enum csv_err csv_group_give(struct csv_txn *txn, struct csv_group *g, uint64_t off, uint64_t len);

static inline uint32_t csv_group_free(const struct csv_group *g, uint32_t stretch)
{
	return csv_le16_get(g->d->free[stretch]);
}

/* First block of a stretch that can be taken at all, and the first behind it. */
static inline uint64_t csv_stretch_start(const struct csv_group *g, uint32_t i)
{
	return i == 0 ? csv_ag_own(g->len) : (uint64_t)i * CSV_BITS_PER_BLOCK;
}

static inline uint64_t csv_stretch_end(const struct csv_group *g, uint32_t i)
{
	uint64_t end = ((uint64_t)i + 1) * CSV_BITS_PER_BLOCK;

	return end < g->len ? end : g->len;
}

/*
 * A run of up to `want` free blocks within stretches, from the one of `near` on: mixed ones first so that whole ones
 * stay whole, the first that is long enough, else the longest.
 */
enum csv_err csv_group_search(struct csv_group *g, uint64_t near, uint64_t want, struct csv_run *run);

/* ---- alloc_meta.c ----------------------------------------------------------- */
/* Free blocks for a new chunk. NOSPC: no run is long enough, or the group's header has no place left. */
enum csv_err csv_chunk_find(struct csv_group *g, struct csv_run *run);
/* Writes its headers home and flushes them. *written is what was written; the caller frees it, also after an error. */
enum csv_err csv_chunk_lay_out(struct csv_fs *fs, uint32_t ag, uint64_t start, uint8_t **written);
/* Makes a run that has been laid out a chunk of the group. The cache has no older buffer of it. */
enum csv_err csv_chunk_add(struct csv_txn *txn, struct csv_group *g, const struct csv_run *run);

/* ---- alloc_pending.c -------------------------------------------------------- */
enum csv_err csv_freed_add(struct csv_txn *txn, uint32_t ag, uint64_t off, uint64_t len);
bool csv_freed_any(struct csv_fs *fs, uint32_t ag, uint64_t off, uint64_t len);
/* Sets the bits of pending blocks in the picture of [off, off + len). */
void csv_freed_mark(struct csv_fs *fs, uint32_t ag, uint64_t off, uint64_t len, uint8_t *bits);

/* A name for entries that are to be forgotten together. */
uint64_t csv_freed_id(struct csv_alloc *a);
/* Entries of an id that belong to no transaction. NOMEM: nothing was added. */
enum csv_err csv_freed_hold(struct csv_fs *fs, uint32_t ag, uint64_t id, const struct csv_run *run);
/* Takes all entries of the id off the groups' lists: the blocks can be taken. */
void csv_freed_forget(struct csv_alloc *a, uint64_t id, const uint32_t *ags, unsigned nags);

/* ---- discard.c -------------------------------------------------------------- */
bool csv_discard_wanted(struct csv_fs *fs);
/* The owner has filled id, ags, run and done. */
void csv_discard_start(struct csv_fs *fs, struct csv_discard *d);

/* ---- bits.c: bit i of byte i / 8, lowest first ------------------------------- */
void csv_bits_set(uint8_t *bits, uint32_t from, uint32_t n);
void csv_bits_clear(uint8_t *bits, uint32_t from, uint32_t n);
/* First bit of that value in [from, end), or end. */
uint32_t csv_bits_next(const uint8_t *bits, uint32_t from, uint32_t end, bool value);
/* Number of clear bits in [0, n). */
uint32_t csv_bits_count_clear(const uint8_t *bits, uint32_t n);

/* ---- alloc_count.c ----------------------------------------------------------- */
void csv_alloc_saw(struct csv_group *g); /* keeps the hint */

/* ---- alloc.c ----------------------------------------------------------------- */
/*
 * Takes the result of a step that has read `parts` of a group and changed nothing.  Damage becomes NOSPC, so that the
 * caller goes on to the next group, and these parts are not used again by this process.  Other results are returned.
 */
enum csv_err csv_alloc_skip(struct csv_fs *fs, uint32_t ag, unsigned parts, enum csv_err err);
bool csv_alloc_is_damaged(struct csv_fs *fs, uint32_t ag, unsigned parts); /* any of them */
/* csv_group_get() for an allocation that needs `parts`. NOSPC: they are damaged. */
enum csv_err csv_group_get_sound(struct csv_fs *fs, uint32_t ag, unsigned parts, struct csv_group *g);

#endif
