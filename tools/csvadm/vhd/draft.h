/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A new file that gets its name only when it is complete, so that a killed command leaves no half of a disk. */
#ifndef CSV_TOOLS_VHD_DRAFT_H
#define CSV_TOOLS_VHD_DRAFT_H

#include <limits.h>

#include "lib/vhd/vhd.h"

struct csv_draft {
	struct csv_vhd_file *file; /* NULL if there is no draft */
	char path[PATH_MAX];	   /* the name that it will get; its folder is absolute and has no symbolic links */
	char inside[PATH_MAX];	   /* the same name through `folder`; empty while that is not open */
	char temporary[PATH_MAX];  /* its name until then, also through `folder`; empty if it has none */
	int folder;
};

/* Resolves the folder of a file that need not exist. */
enum csv_err csv_draft_path(const char *path, char absolute[PATH_MAX], struct csv_why *why);
/* Creates an empty file of mode 0600 in the folder of `path`. */
enum csv_err csv_draft_open(struct csv_draft *draft, const char *path, struct csv_why *why);
/* Syncs it and gives it its name. EXIST: that name is taken. */
enum csv_err csv_draft_publish(struct csv_draft *draft, struct csv_why *why);
/* The same, but it takes the place of the file `old`, with its owner, mode and extended attributes. */
enum csv_err csv_draft_replace(struct csv_draft *draft, int old, struct csv_why *why);
/*
 * Gives an open file the owner, mode and extended attributes of another, except those that begin with `except` (which may
 * be NULL). Returns 0, or -1 with errno.
 */
int csv_draft_copy_rights(int from, int to, const char *except);
/* Closes it. A draft that has not got its name disappears. */
void csv_draft_close(struct csv_draft *draft);
/* Makes the creation or removal of this absolute path durable. */
enum csv_err csv_draft_sync_name(const char *path, struct csv_why *why);

#endif
