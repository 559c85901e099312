/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * How csvadm asks a daemon to replace its program (docs/internals/SURVIVE.md).
 *
 * Each daemon listens on RUN_DIR/reload/NAME, where NAME is "csvlockd" or the device number of a mount.  A connection
 * carries one request and one answer.  The new program sends that answer, so both records must keep their layout.
 */
#ifndef CSV_LIB_RELOAD_H
#define CSV_LIB_RELOAD_H

#include <stdint.h>

#include "csv/err.h"

#define CSV_RELOAD_LOCKD "csvlockd"
/* The only argument of a trial run.  A program that could take over prints CSV_RELOAD_PASSED and nothing else. */
#define CSV_RELOAD_TRIAL "--reload-check"
#define CSV_RELOAD_PASSED "ready to take over\n"

enum csv_reload_op { CSV_RELOAD_CHECK, CSV_RELOAD_REPLACE };

struct csv_reload_request {
	uint32_t op;
	char program[4096]; /* absolute */
};

struct csv_reload_answer {
	uint32_t err;	   /* enum csv_err */
	uint32_t pause_us; /* for how long a csvfs read no request */
	char text[240], hint[160];
};

/* run_dir NULL: CSV_RUN_DIR or /run/csvfs.  Returns a socket, or -1 with errno. */
int csv_reload_listen(const char *run_dir, const char *name);
/* Returns the connection, or -1 if no valid request of root or of our own user came. */
int csv_reload_accept(int listener, struct csv_reload_request *request);
/* Sends the answer and closes the connection.  why->err is the result. */
void csv_reload_answer(int client, const struct csv_why *why, uint64_t pause_ns);
/*
 * Waits for other reloads of this node, during which csvlockd can seem not to run.  The caller closes *lock, unless that
 * is -1.
 */
enum csv_err csv_reload_take_turn(const char *run_dir, int timeout_ms, int *lock, struct csv_why *why);
/* The client's side.  It waits for other clients of that daemon.  NOENT: nobody listens under that name. */
enum csv_err csv_reload_ask(const char *run_dir, const char *name, const struct csv_reload_request *request,
			    int timeout_ms, uint32_t *pause_us, struct csv_why *why);
/* For loops that retry: the time at which one ends, and a short pause that returns false after that time. */
uint64_t csv_reload_deadline(int timeout_ms);
bool csv_reload_pause(uint64_t deadline);

/*
 * A reload of csvlockd would cut a migration's connection, also before there is a handoff that shows the migration.  So
 * the two commands exclude each other, until the caller closes *lock.  False: a command of the other kind is running.
 * *lock is -1 then, and also if the lock file cannot be opened.
 */
enum csv_reload_party { CSV_RELOAD_RELOADS, CSV_RELOAD_MIGRATES };
bool csv_reload_exclude(const char *run_dir, enum csv_reload_party party, int *lock);

/*
 * Opens a program and gives it a trial run, with `input` (or /dev/null for -1) as its standard input.  *program is then
 * the caller's.  It still names the tested file if the path is replaced again.
 */
enum csv_err csv_reload_try(const char *path, int input, int *program, struct csv_why *why);
/* Ends a trial run, and returns its exit code. */
int csv_reload_verdict(enum csv_err err, const struct csv_why *why);

#endif
