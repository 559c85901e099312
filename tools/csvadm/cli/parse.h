/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads csvadm's command line against the table of commands. */
#ifndef CSV_TOOLS_PARSE_H
#define CSV_TOOLS_PARSE_H

#include "tools/csvadm/csvadm.h"

/* What a command line asks for, besides what csv_parse() puts into the call. */
struct csv_line {
	bool help, version;
	bool all;                        /* the line is "help all" */
	char noun[CSV_COMMAND_NAME_MAX]; /* the line names a group of commands, such as "volume", but none of them */
	char *lists[CSV_OPTIONS_MAX];    /* the joined values of CSV_OPTION_LIST options */
	struct csv_given *given;         /* the memory of c->given */
	char **words;                    /* the memory of c->argv */
};

/*
 * Finds the command in argv[1..] and sets c->command, c->what and the global options. Options may stand anywhere and
 * may be abbreviated, and "--" ends them. If a global option and one of the command's have the same name, it is the
 * global one before the command's first word. An abbreviation keeps the meaning that it had in a release.
 *
 * c->given then holds the command's own options, and c->argv its verb and operands. c->command is NULL if the line has
 * only options, "help" or a noun.
 *
 * Errors: USAGE, NOMEM. c->json is valid even then. In every case the caller ends with csv_line_free().
 */
enum csv_err csv_parse(struct csv_call *c, int argc, char **argv, struct csv_line *line);
void csv_line_free(struct csv_line *line);

/* Where an unfinished command line ends. */
struct csv_position {
	const struct csv_option *option; /* the next word is the value of this option */
	const char *first;               /* the first word that is not an option, or NULL */
	int words, operands;             /* how many such words there are, and how many of them follow the command's name */
};

/* Reads an unfinished line for completion, and sets c->command and the global options. False: out of memory. */
bool csv_parse_position(struct csv_call *c, int argc, char **argv, struct csv_position *at);

/* The second word of the command's name if its first word is `noun`, else NULL. */
const char *csv_command_verb(const struct csv_command *cmd, const char *noun);

#endif
