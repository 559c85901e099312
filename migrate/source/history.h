/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What migrations have begun on this node, and how each ended: a file of one JSON object a line. */
#ifndef CSV_MIGRATE_HISTORY_H
#define CSV_MIGRATE_HISTORY_H

#include <jansson.h>
#include <time.h>

#include "csv/err.h"

/*
 * Adds an entry, which stays the caller's; durable when it returns.  The oldest half goes when there are some MiB.
 * One with the "id" of an earlier one is left out: several may see a migration end.
 * Errors: ACCESS, NOSPC, IO, ...; the file is as before, but perhaps for a line that is cut off, which reading leaves out.
 */
enum csv_err csv_history_add(const json_t *entry);
/* The same of a migration: its report (csv_migrate_json) with when it began, who asked for it, and its error, or NULL. */
enum csv_err csv_history_migration(const json_t *report, time_t began, const char *error);
/* Appends all entries, oldest first; of one VM if vm is given. No file: none. */
enum csv_err csv_history_read(json_t *list, const char *vm);

#endif
