/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm's help, written from the table of commands. */
#ifndef CSV_TOOLS_HELP_H
#define CSV_TOOLS_HELP_H

#include <jansson.h>

#include "tools/csvadm/commands.h"

/*
 * Lists the commands of one noun ("volume"). If `noun` is empty it lists all commands, but on a terminal only the daily
 * ones unless `all` is set.
 */
void csv_help_list(const char *noun, bool all);
void csv_help_command(const struct csv_command *cmd);
/* The whole table, from which man/generate writes the man page. The caller drops it. */
json_t *csv_help_json(void);

#endif
