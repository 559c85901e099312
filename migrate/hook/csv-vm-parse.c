/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csv-vm-parse PATH BOOT_DIR: parses a VM definition for vm-launch, and prints it in normal form.
 *
 * The text comes from standard input, because vm-launch has checked those very bytes.  PATH says where it lies.  Each
 * line of the output is a section's name, or a tab, a key, = and the value.  Warnings and errors go to standard error.
 */
#include <stdio.h>
#include <unistd.h>

#include "lib/version.h"
#include "lib/vmdef.h"

static void warn(void *arg, const char *text)
{
	fprintf(stderr, "%s\n", text);
}

static void print(const struct csv_vmdef *def)
{
	for (size_t i = 0; i < def->n; i++) {
		const struct csv_vmdef_section *s = &def->section[i];

		puts(s->name);
		for (unsigned k = 0; k < s->n; k++)
			printf("\t%s=%s\n", s->setting[k].key, s->setting[k].value);
	}
}

int main(int argc, char **argv)
{
	struct csv_vmdef def;
	struct csv_why why;
	struct csv_ini ini;
	enum csv_err err;

	csv_version_option("csv-vm-parse", argc, argv);
	if (argc != 3 || argv[1][0] != '/') {
		fputs("usage: csv-vm-parse ABSOLUTE_PATH BOOT_DIR <DEFINITION\n", stderr);
		return csv_err_exit(CSV_USAGE);
	}
	csv_why_init(&why);
	err = csv_ini_read(STDIN_FILENO, argv[1], &ini, &why);
	if (!err)
		err = csv_vmdef_parse(&ini, argv[1], argv[2], warn, &def, &why);
	csv_ini_free(&ini);
	if (err) {
		fprintf(stderr, "%s%s%s\n", why.text, *why.hint ? "; " : "", why.hint);
		return csv_err_exit(err);
	}
	print(&def);
	csv_vmdef_free(&def);
	return fflush(stdout) != 0;
}
