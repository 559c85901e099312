/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm's help, written from the table of commands. */
#ifndef CSV_TOOLS_HELP_H
#define CSV_TOOLS_HELP_H

#include <jansson.h>

#include "tools/csvadm/commands.h"

/* Lists all commands, or those of one noun ("volume") if `noun` is not empty. */
void csv_help_list(const char *noun);
void csv_help_command(const struct csv_command *cmd);
/* The whole table, from which man/generate writes the man page. The caller drops it. */
json_t *csv_help_json(void);

#endif
