/* SPDX-License-Identifier: GPL-2.0-or-later */
/* How far a long command is: a bar on a terminal, or lines for who asked for them. */
#ifndef CSV_TOOLS_PROGRESS_H
#define CSV_TOOLS_PROGRESS_H

#include <stdbool.h>
#include <stdint.h>

#define CSV_PROGRESS_PASSES 5u

struct csv_progress {
	int fd;               /* lines "pass cur max device", as fsck(8) reads them; -1: none */
	bool bar;             /* on standard error */
	const char *device;
	unsigned pass, shown; /* what was told last: pass, and percent or thousandths of it */
};

/* fd -1: a bar if standard error is a terminal, else nothing. */
void csv_progress_begin(struct csv_progress *p, int fd, const char *device);
/* Of pass 1 .. CSV_PROGRESS_PASSES, `cur` of `max` is done; arg is the csv_progress. Cheap if there is nothing new. */
void csv_progress_step(void *arg, unsigned pass, uint64_t cur, uint64_t max);
/* Wipes the bar away. */
void csv_progress_end(struct csv_progress *p);

/* Shows a line on standard error in place of the last one, if that is a terminal. */
void csv_progress_line(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
/* Lets that line stay; the next one goes below it. */
void csv_progress_keep(void);
/* Removes that line, if there is one. */
void csv_progress_clear(void);

#endif
