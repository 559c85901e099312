/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Text files that people type, in whichever way their editor saves them. */
#ifndef CSV_LIB_TEXTFILE_H
#define CSV_LIB_TEXTFILE_H

#include <stddef.h>

#include "csv/err.h"

#define CSV_TEXT_MAX (1u << 20) /* bytes */

/*
 * Reads the rest of fd into *text, which the caller frees.  UTF-16 becomes UTF-8, a byte order mark is dropped, and
 * every line ends with \n.  `name` is for messages.  INVAL: too large, or not text; IO, NOMEM.
 */
enum csv_err csv_text_read(int fd, const char *name, char **text, struct csv_why *why);
/* The same for a path.  Also NOENT and ACCESS. */
enum csv_err csv_text_load(const char *path, char **text, struct csv_why *why);

/* The length of the white space at the start of text, which includes Unicode's spaces, such as the no-break space. */
size_t csv_text_blanks(const char *text);
/* Cuts white space off both ends, in place.  Returns the new start. */
char *csv_text_trim(char *text);
/*
 * Removes a trailing comment and enclosing quotes from a trimmed value, in place.  A comment starts with # or ; at the
 * start or after white space.  Quotes are "", '' or their typographic forms, and everything between them is literal.
 */
char *csv_text_unquote(char *value);

#endif
