/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Text that is safe to print and of known width, whatever the locale is. */
#ifndef CSV_TOOLS_TEXT_H
#define CSV_TOOLS_TEXT_H

#include <stddef.h>
#include <stdio.h>

/*
 * Returns a copy in which control characters and bytes that are not UTF-8 are written as \xNN. All other text stays as
 * it is. The caller frees it.
 */
char *csv_text_escape(const char *text);
/* The same, but the ASCII characters in `keep` stay too. */
char *csv_text_escape_except(const char *text, const char *keep);
/* fprintf(), with the whole output escaped and a newline added. */
void csv_text_line(FILE *out, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Ends a line of standard output that has `indent` columns so far with `text`, escaped. On a terminal it is wrapped. */
void csv_text_paragraph(const char *text, size_t indent);
/* How many terminal columns the character at *text takes. *text moves past it. */
size_t csv_text_next_width(const char **text);
/* How many terminal columns the first `len` bytes of an escaped text take. */
size_t csv_text_width(const char *text, size_t len);
/* How many bytes of an escaped text fit `width` columns. A longer text is cut at a space if there is one. */
size_t csv_text_fit(const char *text, size_t width);
/* How many columns output to this terminal may take: its own width, but at most 100. */
size_t csv_text_columns(int fd);
/* Makes the C library, and so libsmartcols, measure text as UTF-8. */
void csv_text_use_utf8(void);

#endif
