/* SPDX-License-Identifier: GPL-2.0-or-later */
/* QEMU's monitor protocol over its Unix socket: one command at a time, events kept in the order they came. */
#ifndef CSV_QMP_H
#define CSV_QMP_H

#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

#include "csv/err.h"
#include "lib/base/clock.h"

struct csv_qmp;

/* Connects, takes the greeting and negotiates. Errors: NOENT (nobody listens), TIMEOUT, PROTO. */
enum csv_err csv_qmp_open(const char *path, int timeout_ms, struct csv_qmp **q, struct csv_why *why);
/* The same, and csv_qmp_cut_migration() works if QEMU offers out-of-band commands. */
enum csv_err csv_qmp_open_for_migration(const char *path, int timeout_ms, struct csv_qmp **q, struct csv_why *why);
/* While a command or a wait gets no message, `check` runs every `interval_ms`.  It may only cut the migration. */
void csv_qmp_on_silence(struct csv_qmp *q, int interval_ms, void (*check)(void *arg), void *arg);
/*
 * Shuts down the sockets of QEMU's migration, which then fails as if the network had.  This works even while QEMU is
 * blocked in one of them with its global lock held, and answers nothing else.  It does not wait for an answer.
 */
void csv_qmp_cut_migration(struct csv_qmp *q);
/* The process that listens at the other end, or 0. */
pid_t csv_qmp_peer(const struct csv_qmp *q);
int csv_qmp_fd(const struct csv_qmp *q);
void csv_qmp_close(struct csv_qmp *q);
/*
 * Runs a command.  args: taken, may be NULL.  *result: what it returned, the caller's; NULL: not wanted.
 * Errors: NOTCONN (QEMU has gone), TIMEOUT, IO (it refused; its words in *why), PROTO.
 */
enum csv_err csv_qmp_run(struct csv_qmp *q, const char *command, json_t *args, int timeout_ms, json_t **result,
			 struct csv_why *why);
/* Gives QEMU a copy of the descriptor. *result has its "fd" there, and the "fdset-id" for remove-fd. */
enum csv_err csv_qmp_add_fd(struct csv_qmp *q, int fd, int timeout_ms, json_t **result, struct csv_why *why);
/*
 * The next event of this name (also one that came during a command), as a whole message; NULL name: of any.  Others that
 * come before it are dropped.  TIMEOUT, NOTCONN.
 */
enum csv_err csv_qmp_event(struct csv_qmp *q, const char *name, int timeout_ms, json_t **event);

/* An error of these, for people. */
const char *csv_qmp_text(enum csv_err err);

#endif
