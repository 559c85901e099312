/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs other programs, without a shell. argv[0] is searched in PATH, and argv ends with NULL. */
#ifndef CSV_TOOLS_CHILD_H
#define CSV_TOOLS_CHILD_H

#include <jansson.h>
#include <signal.h>
#include <sys/types.h>

#include "csv/err.h"

struct csv_child {
	int timeout_ms;			   /* 0: none */
	const volatile sig_atomic_t *stop; /* the program is killed when this is set; may be NULL */
	/* Results. */
	int status;		    /* its exit code, or 128 + the signal that ended it */
	char first[180], last[512]; /* the first and the last line of its standard output and standard error */
};

/* OK: the program has ended by itself, with any status. TIMEOUT, INTR: it was killed. IO: it cannot be started. */
enum csv_err csv_child_run(const char *const argv[], struct csv_child *child, struct csv_why *why);
/* Runs a program to its end. IO: it cannot be started, or it fails. The error then holds its first line of output. */
enum csv_err csv_child_check(const char *const argv[], const char *hint, struct csv_why *why);

#define CSV_CHILD_NULL (-1)    /* /dev/null */
#define CSV_CHILD_INHERIT (-2) /* the same as csvadm's */
/* Starts a program with `fds` as its standard input, output and error. The caller waits for it. IO: it cannot start. */
enum csv_err csv_child_start(const char *const argv[], const int fds[3], pid_t *pid, struct csv_why *why);

/*
 * Runs a program with `errors` as its standard error.  The caller drops *printed, which is NULL unless it is JSON.
 * IO: it cannot start, or a signal has ended it before its answer.
 */
enum csv_err csv_child_json(const char *const argv[], int errors, json_t **printed, struct csv_why *why);
/* The standard output of a program, or NULL if it cannot start. The caller frees it. */
char *csv_child_output(const char *const argv[]);

#endif
