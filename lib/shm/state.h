/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The saved state that a reload passes to another program: tables of fixed-size rows in a memory file.
 *
 * Each table begins with its name and the names and sizes of its columns, so another version can read it.  A column that
 * the file lacks reads as zero.  A table, a column or the end of a column that the reader does not know is an error,
 * unless it holds only zeros.  A new field must therefore mean the old behavior when it is zero, and a column may only
 * grow at its end.  A column is named after its member: if you rename the member, keep the name with CSV_COLUMN_AS().
 */
#ifndef CSV_LIB_STATE_H
#define CSV_LIB_STATE_H

#include <stddef.h>
#include <stdint.h>

#include "csv/err.h"

struct csv_column {
	const char *name;
	uint32_t offset, size;
};

struct csv_table {
	const char *name;
	size_t size; /* of the struct that holds a row */
	const struct csv_column *columns;
	unsigned ncolumns;
	bool optional; /* a version that does not know the table ignores it */
};

/* These use the type that the macro ROW names. */
#define CSV_COLUMN_AS(name, member) { name, offsetof(ROW, member), sizeof(((ROW *)0)->member) }
#define CSV_COLUMN(member) CSV_COLUMN_AS(#member, member)
#define CSV_TABLE_OF(name, optional, ...)                                                                              \
	static const struct csv_column name##_columns[] = { __VA_ARGS__ };                                             \
	static const struct csv_table name##_table = { #name, sizeof(ROW), name##_columns,                             \
						       sizeof(name##_columns) / sizeof(struct csv_column), optional }
#define CSV_TABLE(name, ...) CSV_TABLE_OF(name, false, __VA_ARGS__)
/* For what a rollback may lose, such as a new counter. */
#define CSV_OPTIONAL_TABLE(name, ...) CSV_TABLE_OF(name, true, __VA_ARGS__)

/* Zero is the empty state. */
struct csv_state {
	char *data;
	size_t size, room;
	const struct csv_table *last; /* of the last row that was put */
	size_t last_at;
	enum csv_err err;   /* the first failure of csv_state_put() */
	struct csv_why *why; /* where a reader's errors go */
};

void csv_state_put(struct csv_state *s, const struct csv_table *t, const void *row);
/* Makes a memory file, which is closed on exec. */
enum csv_err csv_state_to_file(const struct csv_state *s, int *fd);

/* Errors of this and the following calls are explained in *why. */
enum csv_err csv_state_from_file(struct csv_state *s, int fd, struct csv_why *why);
/* The same from the `data` and `size` of a state that was put. */
enum csv_err csv_state_copy(struct csv_state *s, const void *data, size_t size, struct csv_why *why);
/* Calls fn for each row, in the order in which they were put.  Members without a column are zero. */
enum csv_err csv_state_each(struct csv_state *s, const struct csv_table *t, enum csv_err (*fn)(void *arg, void *row),
			    void *arg);
/* For a table of one row: sets only the members of *row that have a column in the file. */
enum csv_err csv_state_get(struct csv_state *s, const struct csv_table *t, void *row);
/* FEATURE if a table has not been read. */
enum csv_err csv_state_check_used(const struct csv_state *s);
void csv_state_free(struct csv_state *s);

#endif
