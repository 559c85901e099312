/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The syntax of all ini files: csvfs.conf, VM definitions and qemu-csv.conf.  docs/CONFIGURATION.md describes it.
 *
 * Ini libraries either hide a value as it was typed or give no line numbers, and the callers need both.
 */
#ifndef CSV_LIB_INIFILE_H
#define CSV_LIB_INIFILE_H

#include "lib/text/textfile.h"

/* A section header or a setting. */
struct csv_ini_line {
	unsigned number;     /* from 1 */
	unsigned last;       /* the same, or the number of a later line that holds the value */
	const char *section; /* in lower case; empty before the first header */
	const char *key;     /* in lower case; NULL: the line is the header of `section` */
	char *value;         /* without quotes and comment; of a header: stray text after the bracket */
	char *literal;       /* all that follows the = sign, trimmed */
};

/* Owns all strings of its lines. */
struct csv_ini {
	struct csv_ini_line *line;
	size_t n;
	char *text, *values;
};

/* Errors are those of csv_text_read() and csv_text_load(), and INVAL for a bad line.  After one, *ini is empty. */
enum csv_err csv_ini_read(int fd, const char *name, struct csv_ini *ini, struct csv_why *why);
enum csv_err csv_ini_load(const char *path, struct csv_ini *ini, struct csv_why *why);
void csv_ini_free(struct csv_ini *ini);

/* yes, true or on, and no, false or off, in any letter case.  False: the value is none of them. */
bool csv_ini_bool(const char *value, bool *yes);

#endif
