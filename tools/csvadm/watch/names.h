/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names as top and metrics print them. */
#ifndef CSV_TOOLS_WATCH_NAMES_H
#define CSV_TOOLS_WATCH_NAMES_H

#include "lib/stats.h"

extern const char *const csv_watch_op_names[CSV_STATS_OPS];

/*
 * Returns valid UTF-8, which the caller frees.  Invalid bytes, and the bytes of control characters other than those in
 * `keep`, become \xNN.
 */
char *csv_watch_escape(const char *name, const char *keep);
/* The columns that the character at *text takes on a terminal; *text moves past it. The text is valid UTF-8. */
unsigned csv_watch_next_width(const char **text);

#endif
