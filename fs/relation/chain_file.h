/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A file of the volume as lib/vhd reads and writes it.  The calls block, so they are for a job. */
#ifndef CSV_RELATION_CHAIN_FILE_H
#define CSV_RELATION_CHAIN_FILE_H

#include "fs/request/job.h"
#include "lib/vhd/vhd.h"

/* The locks that a file of a chain keeps in PR. */
enum chain_pin {
	CHAIN_PIN_OPEN = 1,
	CHAIN_PIN_USE = 2,
	CHAIN_PIN_LEASE = 4,
	CHAIN_PIN_PARENT = CHAIN_PIN_OPEN | CHAIN_PIN_USE | CHAIN_PIN_LEASE,
};

/* A file of a chain. */
struct chain_file {
	struct csv_vhd_file base;
	struct csv_mount *m;
	struct csv_iref ref;
	struct csv_file *file;
	unsigned pins;	 /* enum chain_pin */
	bool frees_runs; /* a punch may free more than its range (fs/data/thin.h) */
	_Atomic bool writable;
	_Atomic bool announced;	  /* it has been written under inode.I in EX since it became writable */
	struct csv_iref *folders; /* those that the search for a parent went through */
	unsigned nfolders;
};

static inline struct chain_file *chain_file_of(struct csv_vhd_file *f)
{
	return csv_list_entry(f, struct chain_file, base);
}

static inline bool chain_same_file(struct csv_iref a, struct csv_iref b)
{
	return a.ino == b.ino && a.gen == b.gen;
}

static inline bool chain_may_be_torn(enum csv_err err)
{
	return err == CSV_DAMAGED || err == CSV_CHECKSUM;
}

/* A step of a body, with the image in r->attr: holds lease.I in PR, or says LEASED if any node writes the image. */
enum csv_err chain_hold_unwritten(struct csv_freq *r);
/* V7: a parent is protected from writers until it is closed.  LEASED: it has one.  INVAL: it is no image.
 * PERM: it is shared. */
enum csv_err chain_file_open(struct csv_mount *m, struct csv_iref ref, bool parent, struct chain_file **f);
/* For a successor, which pins the locks itself. */
enum csv_err chain_file_adopt(struct csv_mount *m, struct csv_iref ref, struct chain_file **f);
/* Pinning can fail as the open of a parent does.  A lock that is pinned or unpinned already stays so. */
enum csv_err chain_file_pin(struct chain_file *f, unsigned pins);
void chain_file_unpin(struct chain_file *f, unsigned pins);
struct csv_res chain_pinned_lock(const struct chain_file *f, enum chain_pin pin);

#endif
