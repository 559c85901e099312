/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_LIB_VERSION_H
#define CSV_LIB_VERSION_H

#include "csv/limits.h"

/*
 * Checks the version in a record of another program or node.  Returns `field` if it holds a version, which is then safe
 * to print.  Returns NULL if it is empty, has no NUL, or has other characters than letters, digits and ".+-~".
 */
const char *csv_version_reported(const char field[CSV_VERSION_SIZE]);

/* Prints "PROGRAM (csvfs) VERSION" on standard output. */
void csv_version_print(const char *program);
/* If the first argument is --version, prints the version and exits with 0. */
void csv_version_option(const char *program, int argc, char **argv);

/* If the first argument is --help, prints `usage` on standard output and exits with 0. */
void csv_help_option(const char *usage, int argc, char **argv);

#endif
