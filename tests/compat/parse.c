/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Prints what csvadm's parser makes of each line of standard input. It is linked with a release or with this tree. */
#include <stdio.h>
#include <string.h>

#if __has_include("tools/csvadm/cli/parse.h")
#include "tools/csvadm/cli/parse.h"
#else
#include "tools/csvadm/parse.h"
#endif

#include "../support/spell.h"

#define WORDS_MAX 16

static void print_call(const struct csv_call *c, const struct csv_line *line)
{
	printf("%s json=%d config=%s run-dir=%s timeout=%d help=%d version=%d", c->what, c->json, c->config ?: "",
	       c->run_dir ?: "", c->timeout_ms, line->help, line->version);
	spell_arguments(c, stdout);
	putchar('\n');
}

int main(void)
{
	char text[256];

	while (fgets(text, sizeof(text), stdin)) {
		struct csv_call c = { .what = "csvadm" };
		char *argv[WORDS_MAX], *state;
		struct csv_line line;
		int argc = 0;

		for (char *word = strtok_r(text, " \n", &state); word && argc < WORDS_MAX;
		     word = strtok_r(NULL, " \n", &state))
			argv[argc++] = word;
		if (csv_parse(&c, argc, argv, &line))
			printf("error: %s\n", c.why.text);
		else
			print_call(&c, &line);
		csv_line_free(&line);
	}
	return 0;
}
