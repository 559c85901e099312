/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes what csvadm's parser has given a command in the words that the parser of 0.3.0 passed on. */
#ifndef CSV_TESTS_SPELL_H
#define CSV_TESTS_SPELL_H

#include <stdio.h>

#include "tools/csvadm/csvadm.h"

/* It is also compiled with the headers of the releases, which have the options in argv. */
static inline void spell_arguments(const struct csv_call *c, FILE *out)
{
	if (!c->argv)
		return;
#ifdef csv_given_each
	csv_given_each(c, g) {
		if (g->option->flags & CSV_OPTION_SHORT)
			fprintf(out, " -%c", g->option->key);
		else
			fprintf(out, " --%s", g->option->name);
		if (g->value)
			fprintf(out, " %s", g->value);
	}
	if (c->command->options)
		fputs(" --", out);
#endif
	for (int i = 1; i < c->argc; i++)
		fprintf(out, " %s", c->argv[i]);
}

#endif
