/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A disk with its parents, opened by path and protected from other users. */
#ifndef CSV_TOOLS_VHD_CHAIN_H
#define CSV_TOOLS_VHD_CHAIN_H

#include <limits.h>

#include "lib/vhd/vhd.h"

enum csv_chain_flag {
	CSV_CHAIN_WRITE = 1 << 0,
	CSV_CHAIN_MERGE = 1 << 1, /* the disk and its first parent are written */
	CSV_CHAIN_PEEK = 1 << 2,  /* takes no lock, so the disk may be in use */
	CSV_CHAIN_ALONE = 1 << 3, /* opens no parent */
};

struct csv_chain {
	struct csv_vhd *disk;	 /* NULL if it is not open */
	struct csv_vhd_info top; /* of layer 0, when it was opened */
	char path[PATH_MAX];	 /* absolute, without symbolic links */
};

/* Parents are found only on the filesystem of `path`. After a failure chain->disk is NULL. */
enum csv_err csv_chain_open(struct csv_chain *chain, const char *path, enum csv_vhd_format format, unsigned flags,
			    struct csv_why *why);
/* The same for a command that needs a VHD or VHDX. INVAL: the file has another name. */
enum csv_err csv_chain_open_container(struct csv_chain *chain, const char *path, unsigned flags, struct csv_why *why);
/* The same for a file that is open and protected already. `path` is absolute, and `f` stays the caller's. */
enum csv_err csv_chain_open_file(struct csv_chain *chain, const char *path, const struct csv_vhd_file *f,
				 enum csv_vhd_format format, unsigned flags, struct csv_why *why);
/* Returns `err`, or else the error of closing. It accepts a chain that is not open. */
enum csv_err csv_chain_close(struct csv_chain *chain, enum csv_err err, struct csv_why *why);

/* Reads the tables of all layers. DAMAGED, with the first error as its text, if one has an error. */
enum csv_err csv_chain_verify(struct csv_chain *chain, struct csv_why *why);

/* A second file on the same open file description, which keeps the lease and the locks of `f` alive. */
enum csv_err csv_chain_dup(const struct csv_vhd_file *f, struct csv_vhd_file **copy, struct csv_why *why);
/* The folder of an absolute path. */
void csv_chain_folder(const char *path, char folder[PATH_MAX]);
/* The mount point above the file with this absolute path. False: the file is missing. */
bool csv_chain_root(const char *path, char root[PATH_MAX]);
/* Whether the file with this real path is a parent that has been removed, and is kept only for its children. */
bool csv_chain_is_kept(const char *path);
/* The mount point above the open file `f` with this absolute path. False: it is not on a volume. */
bool csv_chain_volume(const char *path, const struct csv_vhd_file *f, char root[PATH_MAX]);
/* Passes on the failure `from` of another file than the command's own, as in "cannot use the parent X: ...". */
enum csv_err csv_chain_fail(struct csv_why *why, enum csv_err err, const char *action, const char *path,
			    const struct csv_why *from);

#endif
