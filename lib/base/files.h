/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Reads directories and small text files, mostly in /proc and /sys.  A path is given as for printf().  What cannot be
 * opened counts as empty.  The loops close their file however they are left.
 */
#ifndef CSV_LIB_FILES_H
#define CSV_LIB_FILES_H

#include <dirent.h>
#include <stdio.h>
#include <sys/types.h>

struct csv_dir {
	DIR *stream;
	int fd;		  /* of the directory, for openat(2) and the like */
	const char *name; /* of the current entry, which may be "." or ".." */
	pid_t pid;	  /* in /proc: the process that the entry stands for, or 0 */
};

struct csv_lines {
	FILE *file;
	char *text; /* the current line, with its line break */
	size_t room;
};

/* Declares `struct csv_dir d`. */
#define csv_dir_each(d, ...) \
	for (struct csv_dir d __attribute__((cleanup(csv_entries_close))) = csv_entries_open(__VA_ARGS__); \
	     csv_entries_next(&d);)
/* These declare `struct csv_lines l`.  The second walks the command line of a process. */
#define csv_line_each(l, ...) CSV_RECORD_EACH(l, '\n', __VA_ARGS__)
#define csv_argument_each(l, pid) CSV_RECORD_EACH(l, 0, "/proc/%d/cmdline", (int)(pid))

/* Reads the first line without its line break, and cuts it to fit.  False: there is none, and `text` is empty. */
bool csv_read_line(char *text, size_t size, const char *path, ...) __attribute__((format(printf, 3, 4)));

/* Makes the entries of a directory durable.  False: errno says why not. */
bool csv_sync_dir(const char *path);

/* ---- for the loops ---- */

#define CSV_RECORD_EACH(l, end, ...) \
	for (struct csv_lines l __attribute__((cleanup(csv_lines_close))) = csv_lines_open(__VA_ARGS__); \
	     csv_lines_next(&l, end);)

struct csv_dir csv_entries_open(const char *path, ...) __attribute__((format(printf, 1, 2)));
bool csv_entries_next(struct csv_dir *d);
void csv_entries_close(struct csv_dir *d);
struct csv_lines csv_lines_open(const char *path, ...) __attribute__((format(printf, 1, 2)));
bool csv_lines_next(struct csv_lines *l, int end);
void csv_lines_close(struct csv_lines *l);

#endif
