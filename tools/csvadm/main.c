/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm: finds the command in the table, runs it, prints its result or one error line. */
#include <libgen.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/version.h"
#include "tools/csvadm/cli/complete.h"
#include "tools/csvadm/cli/help.h"
#include "tools/csvadm/cli/interrupt.h"
#include "tools/csvadm/cli/parse.h"
#include "tools/csvadm/mount/names.h"

/* Prints the result and the error of a call. Returns the exit code. */
static int finish(struct csv_call *c, enum csv_err err)
{
	if (c->result)
		csv_out_print(c->result, c->json);
	if (err) {
		if (!c->why.err)
			csv_fail(&c->why, err, "", "%s", csv_err_text(err));
		csv_out_error(c->what, &c->why, c->json && !c->result);
	}
	return c->exit_code >= 0 ? c->exit_code : csv_err_exit(err);
}

static enum csv_err run(struct csv_call *c)
{
	if (c->config)
		setenv("CSV_CONFIG", c->config, 1);
	if (c->run_dir)
		setenv("CSV_RUN_DIR", c->run_dir, 1);
	if (c->command->only_reads)
		csv_make_interruptible();
	return c->command->run(c);
}

/* A line without a command gets the help too, but counts as wrong usage. */
static enum csv_err help(struct csv_call *c, const struct csv_line *line)
{
	if (c->json && !line->help)
		return csv_usage(c, "no command was given");
	if (c->command)
		csv_help_command(c->command);
	else if (c->json && !*line->noun)
		c->result = csv_help_json();
	else
		csv_help_list(line->noun, line->all);
	c->exit_code = line->help ? 0 : csv_err_exit(CSV_USAGE);
	return CSV_OK;
}

/* Also called for the other names of the program (names.c). */
int csv_csvadm_main(int argc, char **argv)
{
	struct csv_call c = { .timeout_ms = 60000, .what = "csvadm", .exit_code = -1 };
	struct csv_line line;
	enum csv_err err;
	int code;

	csv_why_init(&c.why);
	err = csv_parse(&c, argc, argv, &line);
	if (err && c.command && c.command->usage_exit)
		c.exit_code = c.command->usage_exit;
	else if (!err && line.version)
		csv_version_print(basename(argv[0]));
	else if (!err)
		err = line.help || !c.command ? help(&c, &line) : run(&c);
	code = finish(&c, err);
	csv_line_free(&line);
	return code;
}

int main(int argc, char **argv)
{
	int code;

	csv_version_option(basename(argv[0]), argc, argv);
	if (argc > 1 && !strcmp(argv[1], "__complete")) {
		csv_complete(argc - 1, argv + 1);
		return 0;
	}
	code = csv_other_name(basename(argv[0]), argc, argv);
	return code >= 0 ? code : csv_csvadm_main(argc, argv);
}
