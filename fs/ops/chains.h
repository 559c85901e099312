/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What the operations on names do for differencing disks and their parents (V9).  Unless a comment says otherwise,
 * these are steps of bodies (fs/request/request.h), and the inodes and a group are held EX.
 */
#ifndef CSV_OPS_CHAINS_H
#define CSV_OPS_CHAINS_H

#include "fs/relation/relation.h"

/* ---- chains.c ---- */

/* After the file in r->attr has been made as r->name in r->ref.  It becomes r->ref, and `next` follows. */
enum csv_err chains_made(struct csv_freq *r, freq_body next);
/* After `file` has been linked as r->name in r->ref2.  It goes on with `next`. */
enum csv_err chains_linked(struct csv_freq *r, struct csv_iref file, freq_body next);
/* Before r->name is removed from r->ref.  *kept: the name has been moved instead, and chains_removed() is next. */
enum csv_err chains_check_unlink(struct csv_freq *r, struct csv_iref victim, bool *kept);
/* After that.  It frees the victim if it has no name left. */
enum csv_err chains_removed(struct csv_freq *r, struct csv_iref victim, uint32_t nlink);
/* Before and after a rename.  With `frees`, the second one frees the file that was replaced. */
enum csv_err chains_check_rename(struct csv_freq *r, const struct csv_rename *mv);
enum csv_err chains_renamed(struct csv_freq *r, const struct csv_rename *mv, bool frees);

/* ---- kept.c; these block ---- */

/* The folder of removed parents.  NOENT unless it exists or `create` is set.  BUSY: another file has its name. */
enum csv_err kept_folder(struct csv_mount *m, bool create, struct csv_iref *folder);
/* The name that a parent gets there.  This does not block. */
void kept_name(struct csv_iref file, const char *name, char kept[CSV_NAME_MAX + 1]);
/* Removes the kept parents that no child needs any more, and then the folder if it is empty. */
void kept_sweep(struct csv_mount *m);

/* ---- scan.c ---- */

struct scan_entry {
	struct csv_iref ref;
	bool is_folder;
	char name[CSV_NAME_MAX + 1];
};

/*
 * Calls `each` for the folders and regular files in a folder that `wanted` accepts, or for all entries if that is NULL.
 * Without `each` the first one gives NOTEMPTY.  It blocks.
 */
enum csv_err scan_folder(struct csv_mount *m, struct csv_iref folder, bool (*wanted)(const struct scan_entry *e),
			 enum csv_err (*each)(void *arg, struct csv_iref folder, const struct scan_entry *e),
			 void *arg);

#endif
