/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The blocks and the marks of every file below a directory, for csvadm volume usage. */
#ifndef CSV_TOOLS_CLONE_SURVEY_H
#define CSV_TOOLS_CLONE_SURVEY_H

#include "tools/csvadm/csvadm.h"

/* A shared extent begins at this block, or with refs 0 ends before it. */
struct csv_edge {
	uint64_t block;
	uint32_t refs;
};

struct csv_blocks {
	uint64_t plain; /* blocks with one reference */
	struct csv_edge *edges;
	size_t count;
};

/* The strings are NULL if the file has no such thing. */
struct csv_surveyed {
	char *path;
	int error;	     /* an errno: the file or directory could not be opened */
	enum csv_err err;    /* its extents could not be read */
	bool has_blocks;     /* otherwise only `chain` is set below */
	uint64_t linked;     /* its inode if it has several names, or 0 */
	char *chain;	     /* CSV_XATTR_CHECKPOINT */
	char *snapshot;	     /* CSV_XATTR_SNAPSHOT */
	char *holder;	     /* who has its lease */
	struct csv_blocks blocks;
};

struct csv_survey {
	struct csv_surveyed *files; /* depth first, and by name in each directory */
	size_t count, room;
	_Atomic size_t next; /* the first file that no thread has taken */
};

/* It does not enter other mounts.  NOMEM.  The caller frees *s, also after an error. */
enum csv_err csv_survey_take(const char *root, struct csv_survey *s);
void csv_survey_free(struct csv_survey *s);

#endif
