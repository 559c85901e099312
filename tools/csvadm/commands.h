/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The table of csvadm's commands. The parser, --help, the man page and bash completion all read it. */
#ifndef CSV_TOOLS_COMMANDS_H
#define CSV_TOOLS_COMMANDS_H

#include "csv/err.h"

#define CSV_COMMAND_NAME_MAX 64
#define CSV_OPTIONS_MAX 32 /* of one command */
#define CSV_EXAMPLE_LUN "iscsi://10.0.0.5/iqn.2026-01.com.example:store/1"

struct csv_call;

enum csv_option_flag {
	CSV_OPTION_REQUIRED = 1 << 0, /* shown in the usage line; the command reports its absence with csv_missing() */
	CSV_OPTION_LIST = 1 << 1,     /* repeated values are joined with commas, and the command gets them as one */
	CSV_OPTION_SHORT = 1 << 2,    /* `key` is also the option's short form */
	CSV_OPTION_HIDDEN = 1 << 3,   /* accepted, but not shown */
};

/*
 * Names of values and operands decide what bash completes: VOLUME, NODE and VM get names; LUN, PATH, FILE and DIR get
 * files; lower-case alternatives such as "kvm|tcg" get those words.
 */
struct csv_option {
	const char *name;  /* without the dashes */
	int key;           /* tells the options of one command apart, in csv_given_each() */
	const char *value; /* the name of its value, such as "NODE"; NULL if it takes none */
	const char *help;  /* whole sentences */
	unsigned flags;
};

/* The options of a table entry: CSV_OPTIONS({ "to", 't', "NODE", "The destination." }, ...). */
#define CSV_OPTIONS(...) ((const struct csv_option[]){ __VA_ARGS__, { 0 } })

struct csv_command {
	const char *name;     /* one word or two: "status", "vhd create" */
	const char *operands; /* "LUN DIR", "[NODE]", "[PATH...]" or NULL; the parser checks their number */
	const char *summary;  /* one line of at most 56 characters, without a full stop */
	const char *details;  /* whole sentences, with "\n" between paragraphs; may be NULL */
	const struct csv_option *options; /* may be NULL */
	const char *example;  /* command lines that begin with "csvadm ", with "\n" between them */
	enum csv_err (*run)(struct csv_call *c);
	bool only_reads;      /* it reads volumes and changes nothing, so a signal may end it at any time */
	bool daily;           /* the short help on a terminal lists it */
	int usage_exit;       /* the exit code for wrong usage, if it is not the usual one */
	const char *heading;  /* set in the first command of each section of the help */
	const struct csv_command *next; /* only in the nameless entry that ends a part of the table: the next part */
};

/* The parts of the table, in the order of the help. */
extern const struct csv_command csv_commands[], csv_volume_commands[], csv_vm_commands[], csv_disk_commands[];
extern const struct csv_option csv_global_options[]; /* ends with a NULL name */

#define csv_command_each(cmd) \
	for (const struct csv_command *cmd = csv_commands; cmd; cmd = cmd[1].name ? cmd + 1 : cmd[1].next)

#endif
