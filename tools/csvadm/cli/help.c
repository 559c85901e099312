/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/cli/help.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/csvadm/cli/parse.h"

#define WIDTH 80
#define SUMMARY_COLUMN 21
#define OPTION_COLUMN 26
#define LINE_MAX_BYTES 256

/* Kinds of argument that several commands take. */
static const struct {
	const char *name, *help;
} terms[] = {
	{ "VOLUME", "The name of a mounted volume, or any path inside it." },
	{ "LUN", "A block device, a file, or iscsi://HOST[:PORT][,HOST2]/IQN/LUN[?chap=NAME]." },
	{ "SIZE",
	  "Bytes, or a size such as 512M, 10GiB or 1.5T. All units are binary, so 2G, 2GB and 2GiB are equal." },
};

/* Prints words from `column` on, and continues long lines at `indent`. */
static void print_wrapped(const char *text, int column, int indent)
{
	for (bool first = true; *text; first = false) {
		int len = (int)strcspn(text, " \n");

		if (!first && column + 1 + len > WIDTH)
			column = printf("\n%*s", indent, "") - 1;
		else if (!first && column)
			column += printf(" ");
		column += printf("%.*s", len, text);
		if (text[len] == '\n')
			column = printf("\n\n") - 2;
		text += len + (text[len] != 0);
	}
	putchar('\n');
}

static void print_item(const char *term, const char *text, int indent)
{
	int column = printf("  %s", term);

	if (column + 2 > indent)
		column = printf("\n") - 1;
	printf("%*s", indent - column, "");
	print_wrapped(text, indent, indent);
}

/* "-o, --options OPTION,..." */
static void option_syntax(const struct csv_option *o, char text[LINE_MAX_BYTES])
{
	char letter[8] = "";

	if (o->flags & CSV_OPTION_SHORT)
		snprintf(letter, sizeof(letter), "-%c, ", o->key);
	snprintf(text, LINE_MAX_BYTES, "%s--%s%s%s", letter, o->name, o->value ? " " : "", o->value ? o->value : "");
}

/* "format LUN --name NAME [OPTION]..." */
static void command_syntax(const struct csv_command *cmd, char text[LINE_MAX_BYTES])
{
	FILE *out = fmemopen(text, LINE_MAX_BYTES, "w");
	bool optional = false;

	*text = 0;
	if (!out)
		return;
	fprintf(out, "%s%s%s", cmd->name, cmd->operands ? " " : "", cmd->operands ? cmd->operands : "");
	for (const struct csv_option *o = cmd->options; o && o->name; o++) {
		if (o->flags & CSV_OPTION_REQUIRED)
			fprintf(out, " --%s%s%s", o->name, o->value ? " " : "", o->value ? o->value : "");
		optional |= !(o->flags & (CSV_OPTION_REQUIRED | CSV_OPTION_HIDDEN));
	}
	fputs(optional ? " [OPTION]..." : "", out);
	fclose(out);
}

static void print_options(const char *heading, const struct csv_option *list)
{
	char syntax[LINE_MAX_BYTES];

	if (list)
		printf("\n%s:\n", heading);
	for (const struct csv_option *o = list; o && o->name; o++) {
		option_syntax(o, syntax);
		if (!(o->flags & CSV_OPTION_HIDDEN))
			print_item(syntax, o->help, OPTION_COLUMN);
	}
}

static bool takes(const struct csv_command *cmd, const char *term)
{
	for (const struct csv_option *o = cmd->options; o && o->name; o++)
		if (o->value && strstr(o->value, term))
			return true;
	return cmd->operands && strstr(cmd->operands, term);
}

static void print_terms(const struct csv_command *cmd)
{
	const char *heading = "\nArguments:\n";

	for (size_t i = 0; i < sizeof(terms) / sizeof(terms[0]); i++) {
		if (!takes(cmd, terms[i].name))
			continue;
		fputs(heading, stdout);
		heading = "";
		print_item(terms[i].name, terms[i].help, OPTION_COLUMN);
	}
}

static void print_commands(const char *noun, const char *heading)
{
	csv_command_each(cmd) {
		if (*noun && !csv_command_verb(cmd, noun))
			continue;
		if (!*noun)
			heading = cmd->heading;
		if (heading)
			printf("\n%s:\n", heading);
		heading = NULL;
		print_item(cmd->name, cmd->summary, SUMMARY_COLUMN);
	}
}

static void print_daily_commands(void)
{
	puts("\nDaily commands:");
	csv_command_each(cmd)
		if (cmd->daily)
			print_item(cmd->name, cmd->summary, SUMMARY_COLUMN);
}

void csv_help_list(const char *noun, bool all)
{
	const char *space = *noun ? " " : "";
	/* A script may search the help for a command, so a pipe gets all of them. */
	bool brief = !*noun && !all && isatty(STDOUT_FILENO);

	printf("usage: csvadm %s%sCOMMAND [ARGUMENT]... [OPTION]...\n", noun, space);
	if (brief)
		print_daily_commands();
	else
		print_commands(noun, "Commands");
	if (!*noun && !brief)
		print_options("Options of every command", csv_global_options);
	putchar('\n');
	if (brief)
		puts("Run 'csvadm help all' for all commands, and for options such as --json.");
	printf("Run 'csvadm %s%sCOMMAND --help' for a command's options and an example.\n", noun, space);
	puts("See csvadm(8) for the exit codes and the JSON keys.");
}

void csv_help_command(const struct csv_command *cmd)
{
	char syntax[LINE_MAX_BYTES];

	command_syntax(cmd, syntax);
	print_wrapped(syntax, printf("usage: csvadm "), (int)strlen("usage: csvadm "));
	printf("\n%s.\n", cmd->summary);
	if (cmd->details) {
		putchar('\n');
		print_wrapped(cmd->details, 0, 0);
	}
	print_terms(cmd);
	print_options("Options", cmd->options);
	print_commands(cmd->name, "Related commands");
	printf("\nExample%s:\n", strchr(cmd->example, '\n') ? "s" : "");
	for (const char *line = cmd->example; *line;) {
		int len = (int)strcspn(line, "\n");

		printf("  %.*s\n", len, line);
		line += len + (line[len] != 0);
	}
	puts("\nRun 'csvadm help all' for the options of every command, such as --json.");
}

static json_t *options_json(const struct csv_option *list)
{
	json_t *array = json_array();
	char syntax[LINE_MAX_BYTES];

	for (const struct csv_option *o = list; o && o->name; o++) {
		option_syntax(o, syntax);
		if (!(o->flags & CSV_OPTION_HIDDEN))
			json_array_append_new(array,
					      json_pack("{ssssss}", "name", o->name, "usage", syntax, "help", o->help));
	}
	return array;
}

json_t *csv_help_json(void)
{
	json_t *commands = json_array(), *arguments = json_array();
	const char *heading = NULL;
	char syntax[LINE_MAX_BYTES];

	for (size_t i = 0; i < sizeof(terms) / sizeof(terms[0]); i++)
		json_array_append_new(arguments, json_pack("{ssss}", "usage", terms[i].name, "help", terms[i].help));
	csv_command_each(cmd) {
		json_t *o = json_object();

		heading = cmd->heading ? cmd->heading : heading;
		command_syntax(cmd, syntax);
		csv_out_str(o, "name", cmd->name);
		csv_out_str(o, "section", heading);
		csv_out_str(o, "usage", syntax);
		csv_out_str(o, "summary", cmd->summary);
		csv_out_str(o, "details", cmd->details);
		json_object_set_new(o, "options", options_json(cmd->options));
		csv_out_str(o, "example", cmd->example);
		json_array_append_new(commands, o);
	}
	return json_pack("{sososo}", "options", options_json(csv_global_options), "arguments", arguments, "commands",
			 commands);
}
