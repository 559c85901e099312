/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A table in shared memory (lib/shm/shm.h).  After a crash, each row has the content of one whole put.  Rows are
 * numbered from 1, and an object remembers the number of its row.  The user of a table serializes all calls.
 */
#ifndef CSV_LIB_SHM_ROWS_H
#define CSV_LIB_SHM_ROWS_H

#include <stddef.h>
#include <stdint.h>

#include "csv/err.h"
#include "lib/shm/state.h"

struct csv_rows;

/* A row has at most `row_size` bytes.  It is a bug to need more than `max` rows. */
enum csv_err csv_rows_open(const char *name, size_t row_size, uint32_t max, struct csv_rows **t);
/* The rows stay.  NULL is allowed. */
void csv_rows_close(struct csv_rows *t);

/* Replaces row *number.  If that is 0, it first sets *number to a new row.  Bytes behind `size` are undefined. */
void csv_rows_put(struct csv_rows *t, uint32_t *number, const void *row, size_t size);
/* Removes the row, if there is one, and sets *number to 0. */
void csv_rows_del(struct csv_rows *t, uint32_t *number);
/* Calls fn for each row until it fails.  fn may remove that row. */
enum csv_err csv_rows_each(struct csv_rows *t, enum csv_err (*fn)(void *arg, const void *row, uint32_t number),
			   void *arg);
/* A number that is kept with the table, for example the last id that was given out. */
uint64_t *csv_rows_counter(struct csv_rows *t);

/* For a reload: adds each row to a saved state.  `columns` describes the struct of a row. */
void csv_rows_save(struct csv_rows *t, const struct csv_table *columns, struct csv_state *saved);
/*
 * The reverse, for a table that has never had a row: it numbers the saved rows from 1, in their order.  `saved` is NULL
 * after a crash, and then the table keeps the rows that it has.
 */
enum csv_err csv_rows_load(struct csv_rows *t, const struct csv_table *columns, struct csv_state *saved);

#endif
