/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/base/version.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/version.h"

static_assert(sizeof(CSV_VERSION) <= CSV_VERSION_SIZE, "the version fits a record");

const char *csv_version_reported(const char field[CSV_VERSION_SIZE])
{
	static const char allowed[] = "0123456789.+-~abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
	size_t len = strnlen(field, CSV_VERSION_SIZE);

	return len && len < CSV_VERSION_SIZE && strspn(field, allowed) == len ? field : NULL;
}

void csv_version_print(const char *program)
{
	printf("%s (csvfs) %s\n", program, CSV_VERSION);
}

void csv_version_option(const char *program, int argc, char **argv)
{
	if (argc < 2 || strcmp(argv[1], "--version") != 0)
		return;
	csv_version_print(program);
	exit(0);
}

void csv_help_option(const char *usage, int argc, char **argv)
{
	size_t len = strlen(usage);

	if (argc < 2 || strcmp(argv[1], "--help") != 0)
		return;
	printf("%s%s", usage, len && usage[len - 1] == '\n' ? "" : "\n");
	exit(0);
}
