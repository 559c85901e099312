/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inside of the check.  Its course (check.c):
 *   1. super.c    superblock and copies
 *      volume.c   slots, journals; replay on the overlay
 *   2. group.c    group headers and chunk headers: which blocks are metadata
 *   3. scan.c     every block of every chunk; inodes with their trees but directories'
 *   4. dir.c      directories' trees and entries: who names whom
 *   5. orphan.c   lists of nameless inodes
 *   6. links.c    link counts, parents, what cannot be reached
 *      relation.c differencing disks and their parents
 *      counts.c   shared blocks against their counts
 *   7. space.c    bitmaps and chunks against what 2 to 5 came across
 * Everything below reads blocks itself and not through the core's cache, so that it
 * can say what is wrong and go on, and trusts nothing it has not looked at.
 */
#ifndef CSV_TOOLS_CHECK_INT_H
#define CSV_TOOLS_CHECK_INT_H

#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "tools/check/bits.h"
#include "tools/check/check.h"
#include "tools/check/chunks.h"

#define CHK_NO_BLOCK UINT64_MAX

/* Runs of blocks that were read together. */
#define CHK_READ_MAX 64u
struct chk_near {
	uint64_t block[CHK_READ_MAX]; /* the first of each */
	bool good[CHK_READ_MAX];
	unsigned n, each; /* runs; blocks of a run */
	uint8_t *pages;
};

/* From this block on there are so many references more, by the files' extents and by the count inode. */
struct chk_edge {
	uint64_t block;
	int64_t found, counted;
};

struct chk {
	struct csv_bdev *dev; /* the device, or the overlay over it */
	const struct csv_check_opts *opts;
	struct csv_super sb;
	struct csv_slot slot[CSV_SLOTS_MAX];
	bool slot_good[CSV_SLOTS_MAX];
	bool outvoted; /* the primary superblock, by its copies */
	uint64_t named; /* bit n: a group's header has the journal of slot n, as its slot block */

	struct chk_bits used; /* owned: groups' own blocks, metadata chunks, extents */
	struct chk_chunks chunks;
	struct chk_bits stray; /* metadata blocks in no chunk that something refers to; made when there is one */
	uint8_t *ag_bad; /* groups whose header cannot be used; a byte each */

	struct chk_near near; /* what the scan has read already */
	struct chk_relation *relations;
	size_t nrelations, relations_room;
	struct chk_edge *edges; /* sorted, each block once, after chk_counts() */
	size_t nedges, edges_room;

	/* Damage keeps these out of sight: what would only follow from it is not told. */
	bool hidden_blocks; /* owners of blocks */
	bool hidden_names;  /* names of inodes */

	void (*finding)(void *arg, const struct csv_finding *f);
	void *arg;
	struct csv_check_summary *sum;
	enum csv_err err; /* ends the check */
};

/* Where the journal of an added slot lies; 0: slot n has one of the first, or its block is no good. */
static inline uint64_t chk_added_journal(const struct chk *c, uint32_t n)
{
	return n >= csv_geo_first_slots(&c->sb) && c->slot_good[n] ? c->slot[n].journal_start : 0;
}

/* Number of the group that holds `block`, which is in a group. */
static inline uint32_t chk_ag_of(const struct csv_super *sb, uint64_t block)
{
	return (uint32_t)((block - sb->ag_start) / sb->ag_blocks);
}

/* ---- report.c ---- */
void chk_report(struct chk *c, enum csv_check_code code, uint64_t block, uint64_t inode, const char *fmt, ...)
    __attribute__((format(printf, 5, 6)));
void chk_note(struct chk *c, enum csv_check_code code, uint64_t block, uint64_t inode, const char *fmt, ...)
    __attribute__((format(printf, 5, 6)));
/* evidence.c: checksum of the blocks that a finding is about. */
uint32_t chk_evidence(struct chk *c, const struct csv_finding *f);
enum chk_pass { CHK_PASS_JOURNALS = 1, CHK_PASS_GROUPS, CHK_PASS_SCAN, CHK_PASS_DIRECTORIES, CHK_PASS_SPACE };
void chk_progress(struct chk *c, enum chk_pass pass, uint64_t cur, uint64_t max);
/* Remembers an error that ends the check; false if there is one. */
bool chk_ok(struct chk *c, enum csv_err err);
/* An error that tells nothing of a block: there is no memory, or no way to the LUN. The check ends with it. */
bool chk_no_answer(enum csv_err err);

/* ---- read.c ---- */
/* A page for one block, aligned; NULL: no memory, c->err is set. To be freed with free(). */
void *chk_page(struct chk *c);
/* Reads blocks; an I/O error is told as a finding. */
bool chk_read_raw(struct chk *c, uint64_t block, unsigned n, void *page, uint64_t inode);
/*
 * Reads n runs of `each` blocks, at most CHK_READ_MAX, in one go.  good[i]: run i was read; what cannot be read is told
 * as a finding.
 */
void chk_read_many(struct chk *c, const uint64_t *block, unsigned n, unsigned each, void *pages, bool *good);
/* Header, type (0: any) and its own fields of a block in memory; tells what is wrong. */
bool chk_verify(struct chk *c, const void *page, uint64_t block, uint32_t magic, uint64_t inode);
/* Verifies a block in memory, owner too. */
bool chk_believe(struct chk *c, uint64_t block, uint32_t magic, uint64_t owner, const void *page, uint64_t inode);
/* Reads and believes. */
bool chk_read(struct chk *c, uint64_t block, uint32_t magic, uint64_t owner, void *page, uint64_t inode);
/* Who wrote a block that is good otherwise: a life of a slot that was. Once for each block. */
void chk_writer(struct chk *c, uint64_t block, const void *page);
/* Times are at most one nanosecond short of a second. */
void chk_times(struct chk *c, uint64_t block, uint64_t inode, const struct csv_disk_time *t, unsigned n);
/*
 * Something refers to metadata block `block` as one of its own: it must be in use in a chunk and have no other owner.
 * False: told, not to be followed.
 */
bool chk_claim_meta(struct chk *c, uint64_t block, uint64_t inode, const char *what);
/* Data blocks [block, block + n) of one group get an owner. */
bool chk_claim_data(struct chk *c, uint64_t block, uint64_t n, uint64_t inode, const char *what);
static inline const struct csv_block_hdr *chk_hdr(const void *page)
{
	return page;
}

/* ---- tree.c ---- */
struct chk_rec {
	uint64_t key;
	unsigned len;
	const uint8_t *value; /* not aligned */
};
struct chk_tree {
	uint64_t ino;
	const void *root; /* the inode's tree area, verified or not */
	unsigned size;	  /* of the area */
	bool xattr;	  /* it is the attribute tree */
	void (*rec)(struct chk *c, void *arg, const struct chk_rec *r);
	void *arg;
	uint64_t nodes; /* out: node blocks */
	bool broken;	/* out: some of the tree could not be looked at */
};
/* Walks a tree in the order of keys; tells what is wrong with its nodes and claims them. */
void chk_tree_walk(struct chk *c, struct chk_tree *t);

/* ---- the passes ---- */
enum csv_err chk_superblocks(struct chk *c, struct csv_why *why); /* error: no superblock can be used */
void chk_slots(struct chk *c);
/* Journals of slots that are clean; of the others it makes *overlay and replays there. */
void chk_journals(struct chk *c, struct csv_bdev **overlay);
void chk_groups(struct chk *c);
void chk_scan(struct chk *c);
void chk_directories(struct chk *c);
void chk_orphans(struct chk *c);
void chk_links(struct chk *c);
void chk_relations(struct chk *c);
void chk_counts(struct chk *c);
void chk_space(struct chk *c);

/* counts.c: a shared extent refers to these blocks. */
void chk_note_shared(struct chk *c, uint64_t phys, uint64_t len);

/* ---- relation.c ---- */

/* Whether an attribute with a value of this length can be.  All that are not csvfs's records can. */
bool chk_relation_good(const char *name, size_t len);
/* An attribute of an inode with links.  `value` is the part of it in the first record. */
void chk_relation_note(struct chk *c, uint64_t ino, uint32_t gen, const char *name, const void *value, size_t len);

/* ---- inode.c, extent.c, lease.c, xattr.c ---- */
/* An inode that its chunk has as used and whose block is good. */
void chk_inode(struct chk *c, const struct csv_disk_inode *d);
/* Walks a file's extents; *nodes tree blocks and *blocks mapped blocks. False: some were not seen. */
bool chk_extents(struct chk *c, const struct csv_disk_inode *d, uint64_t *nodes, uint64_t *blocks);
/* True if the blocks are data blocks of one group. */
bool chk_is_data(const struct csv_super *sb, uint64_t phys, uint64_t len);
bool chk_name_good(const uint8_t *bytes, uint8_t len);
void chk_lease(struct chk *c, const struct csv_disk_inode *d);
/* blocks field against what the trees hold. */
void chk_inode_blocks(struct chk *c, const struct csv_disk_inode *d, uint64_t found);
/* The attributes, and the node blocks of their tree. False: some were not seen. */
bool chk_xattrs(struct chk *c, const struct csv_disk_inode *d, uint64_t *nodes);

#endif
