/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Shows a command's result to a person at a terminal. Programs get the plain text of out.c, which never changes. */
#ifndef CSV_TOOLS_TERMINAL_H
#define CSV_TOOLS_TERMINAL_H

#include <jansson.h>

/* Prints to standard output, with human sizes and with tables that fit csv_text_columns(). */
void csv_terminal_print(json_t *result);

#endif
