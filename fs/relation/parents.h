/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The search for a disk's parents.  The calls block, so they are for a job. */
#ifndef CSV_RELATION_PARENTS_H
#define CSV_RELATION_PARENTS_H

#include "fs/relation/chain_file.h"

/* ACCESS unless the caller of r has the permissions `want` on a file or folder. */
enum csv_err parents_caller_may(struct csv_freq *r, struct csv_iref ref, unsigned want);
/* Opens a container with its parents for the caller of r, who has found it under this name. */
enum csv_err parents_open_chain(struct csv_freq *r, struct csv_iref container, struct csv_iref folder,
				const char *name, struct chain_file **top, struct csv_vhd **disk, struct csv_why *why);
/* The first parent of a differencing disk, as root finds it. */
struct found_parent {
	struct csv_vhd *disk; /* the child and this parent, unprotected; the caller closes it */
	struct csv_iref ref, folder;
	char name[CSV_NAME_MAX + 1];
	bool by_absolute_path;
};
enum parent_search {
	PARENT_SEARCH_RECORD, /* the recorded parent is tried first */
	PARENT_SEARCH_PATHS,  /* only the header's paths are tried */
	PARENT_SEARCH_FORCED, /* the same, and a parent that has changed is accepted */
};
enum csv_err parents_find(struct csv_mount *m, struct csv_iref child, struct csv_iref folder, const char *name,
			  enum parent_search how, struct found_parent *found);
/* The regular file that a qcow2 image in `folder` names.  It is not opened. */
enum csv_err parents_find_backing(struct csv_mount *m, struct csv_iref folder, const char *path,
				  struct found_parent *found);
/* Whether the caller of r may read the parents of a disk that somebody else has opened. */
enum csv_err parents_check_access(struct csv_freq *r, struct csv_iref container, struct csv_vhd *disk,
				  struct csv_why *why);

#endif
