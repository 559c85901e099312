/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/cli/complete.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "tools/csvadm/cli/parse.h"
#include "tools/csvadm/cli/suggest.h"

static void offer(const char *typed, const char *word, size_t len)
{
	if (strlen(typed) <= len && !strncmp(word, typed, strlen(typed)))
		printf("%.*s\n", (int)len, word);
}

static void offer_names(const char *typed, const struct csv_call *c, enum csv_name_kind kind)
{
	json_t *names = csv_known_names(c, kind), *v;
	const char *name;

	json_object_foreach(names, name, v)
	{
		if (csv_name_ok(name, SIZE_MAX)) /* the shell inserts it unquoted */
			offer(typed, name, strlen(name));
	}
	json_decref(names);
}

/* Offers the values for the first word of a syntax such as "VOLUME|LUN NAME", "[NODE]" or "kvm|tcg". */
static void offer_values(const char *typed, const struct csv_call *c, const char *syntax)
{
	char word[CSV_COMMAND_NAME_MAX], *state;
	bool volume = false, files = false;

	snprintf(word, sizeof(word), "%.*s", (int)strcspn(syntax, " "), syntax);
	for (char *kind = strtok_r(word, "[]|.", &state); kind; kind = strtok_r(NULL, "[]|.", &state)) {
		volume |= !strcmp(kind, "VOLUME");
		files |= !strcmp(kind, "LUN") || !strcmp(kind, "PATH") || !strcmp(kind, "FILE") || !strcmp(kind, "DIR");
		if (!strcmp(kind, "NODE") || !strcmp(kind, "VM"))
			offer_names(typed, c, *kind == 'N' ? CSV_NAMES_NODE : CSV_NAMES_VM);
		else if (islower((unsigned char)*kind) && csv_name_ok(kind, SIZE_MAX))
			offer(typed, kind, strlen(kind));
	}
	if (volume ? strchr(typed, '/') || *typed == '.' : files)
		puts(":files");
	else if (volume)
		offer_names(typed, c, CSV_NAMES_VOLUME);
}

static void offer_options(const char *typed, const struct csv_option *list)
{
	char word[CSV_COMMAND_NAME_MAX];

	for (const struct csv_option *o = list; o && o->name; o++) {
		snprintf(word, sizeof(word), "--%s", o->name);
		if (!(o->flags & CSV_OPTION_HIDDEN))
			offer(typed, word, strlen(word));
	}
}

/* Offers first words, or the second words of `noun`. bash removes duplicates. */
static void offer_commands(const char *typed, const char *noun)
{
	csv_command_each(cmd) {
		const char *word = noun ? csv_command_verb(cmd, noun) : cmd->name;

		if (word)
			offer(typed, word, strcspn(word, " "));
	}
}

/* The syntax of the operand at `index`, or "" if the command takes no more. */
static const char *operand_syntax(const struct csv_command *cmd, int index)
{
	const char *syntax = cmd->operands ? cmd->operands : "";

	for (; index && *syntax; index--) {
		size_t len = strcspn(syntax, " ");

		if (memmem(syntax, len, "...", 3))
			break;
		syntax += len + (syntax[len] == ' ');
	}
	return syntax;
}

void csv_complete(int argc, char **argv)
{
	struct csv_call c = { .what = "csvadm" };
	const char *typed = argv[argc - 1];
	struct csv_position at;

	if (argc < 2 || !csv_parse_position(&c, argc - 1, argv, &at))
		return;
	if (at.option) {
		offer_values(typed, &c, at.option->value);
	} else if (*typed == '-') {
		offer_options(typed, c.command ? c.command->options : NULL);
		offer_options(typed, csv_global_options);
	} else {
		if (at.words < 2)
			offer_commands(typed, at.first);
		if (c.command)
			offer_values(typed, &c, operand_syntax(c.command, at.operands));
	}
}
