/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inside of the repair.  Its course (repair.c):
 *   0. find.c     if no superblock is left, one is made from the groups' headers and their spread copies
 *   1. log.c      the log of a repair that was cut is written home
 *   2. the check  says what is wrong
 *   3. super.c    copies of the superblock; the mark that keeps mounts away
 *   4. slots.c    slots and journals, in place: what replay does (salvage.c: journals that it refuses, journal.c: where
 *                 those of added slots lie)
 *   5. rounds.c   on the overlay, until the check finds nothing more there: of all findings those of the lowest layer are
 *                 mended, since those above may only follow from them
 *                   chunk    group.c adopt.c   which blocks are metadata
 *                   object   object.c inode.c extent.c xattr.c lease.c orphan.c revive.c   each for itself;
 *                            tree.c store.c   their trees
 *                   space    space.c   what is free
 *                   cross    cross.c   blocks with two owners
 *                   counts   counts.c  the counts of shared blocks
 *                   name     name.c dir.c   entries
 *                   link     link.c    link counts, parents, lost+found
 *   6. log.c      all changed blocks into the log, then home
 *   7. super.c    the mark goes; the check again
 * All of it goes through gate.c, which ends a repair that the LUN does not answer.
 */
#ifndef CSV_TOOLS_REPAIR_INT_H
#define CSV_TOOLS_REPAIR_INT_H

#include <stdlib.h>

#include "tools/check/check_int.h"
#include "tools/repair/repair.h"

/* A finding, as far as the rounds need it. */
struct rep_finding {
	enum csv_check_code id;
	uint64_t block, inode;
};

/* Tree nodes and leases by their owner, as their own headers say. */
struct rep_owned {
	uint64_t owner, block, version;
	uint32_t magic;
	uint16_t level; /* of the header */
};

struct rep {
	struct csv_bdev *lun;
	struct csv_bdev *dev;  /* the LUN through the gate (gate.h) */
	struct csv_bdev *over; /* what it will be */
	struct csv_env *env;
	const struct csv_repair_opts *opts;
	struct csv_repair_result *result;
	struct csv_why *why;
	struct csv_super sb;
	uint32_t incarnation; /* of slot 0: whose life the blocks bear that are written here */
	uint64_t floor;	      /* version of a block whose own is not known: above what counting gives */
	enum csv_err err;     /* ends the repair */
	bool marked;	      /* by this repair: no mount takes the volume */
	bool decided;	      /* what lies on the LUN is not what a recovery alone makes of the volume: the mark stays */
	uint64_t journal[CSV_SLOTS_MAX]; /* of added slots, as group headers have them; 0: none does */

	/* Of one round, valid while on_end() of rounds.c runs. */
	struct chk *c;
	struct rep_finding *f;
	size_t nf, room;
	bool changed; /* something was written in this round */
	struct rep_owned *owned; /* sorted by owner; NULL: not made yet */
	size_t nowned;
	bool owned_ready;
	uint64_t fresh, fresh_used; /* chunk that this round has made, and its blocks in use; 0: none */

	/* Of all rounds. */
	bool unshared;	    /* the last round has found no damage and no shared extent */
	uint64_t *salvaged; /* inodes that are not to have their old names */
	size_t nsalvaged;
};

static inline bool rep_ok(struct rep *r, enum csv_err err)
{
	if (err != CSV_OK && r->err == CSV_OK)
		r->err = err;
	return r->err == CSV_OK;
}

/* As realloc(), but once there is an error it fails: rep_ok() is false then, and nobody would take the new place. */
static inline void *rep_realloc(struct rep *r, void *p, size_t size)
{
	return r->err == CSV_OK ? realloc(p, size) : NULL;
}

/* Makes room for one more element in an array that has n of `room`.  False: r->err says why not. */
#define rep_grow(r, array, n, room) ((n) < (room) || rep_enlarge(r, &(array), sizeof(*(array)), &(room)))
bool rep_enlarge(struct rep *r, void *array_pointer, size_t each, size_t *room);

/* ---- block.c: blocks as they will be ---- */
void *rep_page(struct rep *r); /* one block, aligned; NULL: r->err */
/* Reads a block; what cannot be read is zeros. */
void rep_read(struct rep *r, uint64_t block, void *page);
/* Reads and checks wholly, but for the owner: header, type (0: any), fields. */
bool rep_good(struct rep *r, uint64_t block, uint32_t magic, void *page);
bool rep_verify(struct rep *r, uint64_t block, uint32_t magic, const void *page);
/* Header alone: checksum, volume, place, type. */
bool rep_header_good(struct rep *r, uint64_t block, uint32_t magic, const void *page);
/* The version that the next image of a block gets. */
uint64_t rep_next_version(struct rep *r, uint64_t block);
/* Writes a block with its next version. It must be one that the check believes (asserted). */
void rep_put(struct rep *r, uint64_t block, void *page);
/* Zeroes the page and begins a block of this type. */
void rep_init(struct rep *r, void *page, uint32_t magic, uint64_t block, uint64_t owner);
void rep_lost(struct rep *r, uint64_t inode, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

/* ---- meta.c: metadata blocks taken and given back ---- */
/* A block of a chunk, in use from now on; 0: there is none left. Its content is for the caller to write. */
uint64_t rep_take_meta(struct rep *r, uint64_t near);
/* Sets and clears used bits in the header of the chunk that begins at `start`. False: it is damaged. */
bool rep_set_used(struct rep *r, uint64_t start, uint64_t set, uint64_t clear);
/* The block becomes a tombstone and is free in its chunk. */
void rep_free_meta(struct rep *r, uint64_t block);
/* Up to `want` free data blocks in one run; 0: none. They are in use from now on. */
uint64_t rep_take_data(struct rep *r, uint64_t want, uint64_t *len);
/* Tree nodes and leases that say they are owner's; *n of them. */
const struct rep_owned *rep_owned_by(struct rep *r, uint64_t owner, size_t *n);

/* ---- super.c ---- */
/* Copies that are damaged or differ become like the one that is believed; the mark is set. */
enum csv_err rep_super_begin(struct rep *r);
enum csv_err rep_super_end(struct rep *r);
/* The repair ends before it has changed anything for good: the mark goes, if the LUN can be written. */
void rep_super_give_back(struct rep *r);
/* The overlay has a superblock without the mark. */
enum csv_err rep_super_hide(struct rep *r);

/* ---- slots.c, journal.c, salvage.c ---- */
/* Fills r->journal. */
enum csv_err rep_journals(struct rep *r);
/* First block of a slot's journal; said: what its block says, 0: nothing. 0: nobody knows. */
uint64_t rep_journal_start(struct rep *r, uint32_t slot, uint64_t said);
enum csv_err rep_slots(struct rep *r);
/* What is valid in the journal of a slot goes home; the journal is empty afterwards. */
enum csv_err rep_salvage(struct rep *r, uint32_t slot, uint32_t *life);
/* Incarnation of the newest life that left anything in the journal of a slot, which begins at `start`; 0: none. */
enum csv_err rep_journal_life(struct rep *r, uint32_t slot, uint64_t start, uint32_t *life);

/* ---- log.c ---- */
/* Writes a whole log home, if there is one. */
enum csv_err rep_log_finish(struct rep *r);
/* Everything that is other on the overlay goes home by way of the log. */
enum csv_err rep_log_commit(struct rep *r);
/*
 * The same if there is more than is to be held in memory.  Between two objects that are mended, none of which is half
 * done: a repair that is cut then has an easier case before it.
 */
void rep_relieve(struct rep *r);

/* ---- rounds.c ---- */
enum csv_err rep_rounds(struct rep *r);
/* Group-own block, chunk header and so on: what a block is. */
static inline uint64_t rep_ag_first_of(const struct rep *r, uint64_t block)
{
	return r->sb.ag_start + (block - r->sb.ag_start) / r->sb.ag_blocks * r->sb.ag_blocks;
}


/* ---- the layers; each mends the findings of r->f ---- */
void rep_chunks(struct rep *r);	 /* group.c */
void rep_objects(struct rep *r); /* object.c */
void rep_space(struct rep *r);	 /* space.c: all of it */
void rep_cross(struct rep *r);	 /* cross.c: all of it */
void rep_counts(struct rep *r);	 /* counts.c: all of it */
void rep_names(struct rep *r);	 /* name.c */
void rep_links(struct rep *r);	 /* link.c */

/* The next rounds make the counts anew. */
void rep_empty_counts(struct rep *r);
/* Writes a block that is good once more, as this repair's. */
void rep_restamp(struct rep *r, uint64_t block);
/* One more entry in a group's table of chunks, which has room. */
void rep_group_add_chunk(struct rep *r, struct csv_disk_ag *d, uint64_t start, uint64_t used);
/* `used` of a chunk whose header is lost. */
static inline uint64_t rep_chunk_full(const struct rep *r)
{
	return UINT64_MAX >> (64 - r->sb.mchunk_blocks);
}
/* By its magic, the block is an inode, a tree node, a lease or part of an orphan list. */
bool rep_is_object(const void *page);
void rep_adopt(struct rep *r); /* adopt.c */
/* An inode whose header is good. */
void rep_inode(struct rep *r, uint64_t ino);
/* The same with its page, which is written. */
void rep_inode_put(struct rep *r, struct csv_disk_inode *d, uint64_t ino);
/* Its lease; the inode's page is the caller's to write. */
void rep_lease(struct rep *r, struct csv_disk_inode *d);
void rep_orphans(struct rep *r);
/* A block of a chunk that is in use and damaged. */
void rep_bad_block(struct rep *r, uint64_t block);
bool rep_is_salvaged(const struct rep *r, uint64_t ino);
/* The root is no directory. */
void rep_root(struct rep *r);
/* Block of an inode by its place in the check's table; 0: none. */
uint64_t rep_block_of(struct rep *r, chk_iref ref);
struct csv_disk_time rep_now(struct rep *r);

#endif
