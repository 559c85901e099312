/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A cell has room for two copies of its row.  A put fills the copy that is not in use, and then switches to it. */
#include "lib/shm/shm_rows.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/log.h"
#include "lib/shm/shm.h"

struct cell {
	_Atomic uint32_t copy; /* 1 or 2; 0: the cell is free */
	uint32_t next_free;    /* means nothing after a crash */
	char copies[];
};

struct header {
	uint64_t counter;
	_Atomic uint64_t used; /* no cell with a higher number has ever had a row */
	char cells[];
};

struct csv_rows {
	struct header *header;
	size_t row_size, size;
	uint32_t max, first_free;
};

static size_t cell_size(const struct csv_rows *t)
{
	return sizeof(struct cell) + 2 * t->row_size;
}

static struct cell *cell_of(const struct csv_rows *t, uint32_t number)
{
	CSV_ASSERT(number && number <= t->header->used);
	return (struct cell *)(void *)(t->header->cells + (number - 1) * cell_size(t));
}

static void make_free(struct csv_rows *t, uint32_t number)
{
	cell_of(t, number)->next_free = t->first_free;
	t->first_free = number;
}

static enum csv_err find_free_cells(struct csv_rows *t)
{
	if (t->header->used > t->max)
		return CSV_DAMAGED;
	for (uint32_t number = (uint32_t)t->header->used; number > 0; number--) {
		if (cell_of(t, number)->copy > 2)
			return CSV_DAMAGED;
		if (!cell_of(t, number)->copy)
			make_free(t, number);
	}
	return CSV_OK;
}

enum csv_err csv_rows_open(const char *name, size_t row_size, uint32_t max, struct csv_rows **out)
{
	struct csv_rows *t = calloc(1, sizeof(*t));
	enum csv_err err;

	if (!t)
		return CSV_NOMEM;
	t->row_size = (row_size + 7) & ~(size_t)7;
	t->max = max;
	t->size = sizeof(struct header) + max * cell_size(t);
	t->header = csv_shm_map(name, t->size, NULL);
	err = t->header ? find_free_cells(t) : CSV_NOMEM;
	if (err == CSV_OK)
		*out = t;
	else
		csv_rows_close(t);
	return err;
}

void csv_rows_close(struct csv_rows *t)
{
	if (t)
		csv_shm_unmap(t->header, t->size);
	free(t);
}

static uint32_t take_free(struct csv_rows *t)
{
	uint32_t number = t->first_free;

	if (number) {
		t->first_free = cell_of(t, number)->next_free;
		return number;
	}
	CSV_ASSERT(t->header->used < t->max);
	return (uint32_t)++t->header->used;
}

void csv_rows_put(struct csv_rows *t, uint32_t *number, const void *row, size_t size)
{
	struct cell *c;
	uint32_t other;

	CSV_ASSERT(size <= t->row_size);
	if (!*number)
		*number = take_free(t);
	c = cell_of(t, *number);
	other = c->copy == 1 ? 2 : 1;
	memcpy(c->copies + (other - 1) * t->row_size, row, size);
	atomic_store_explicit(&c->copy, other, memory_order_release);
}

void csv_rows_del(struct csv_rows *t, uint32_t *number)
{
	if (!*number)
		return;
	atomic_store_explicit(&cell_of(t, *number)->copy, 0, memory_order_release);
	make_free(t, *number);
	*number = 0;
}

enum csv_err csv_rows_each(struct csv_rows *t, enum csv_err (*fn)(void *arg, const void *row, uint32_t number),
			   void *arg)
{
	enum csv_err err = CSV_OK;

	for (uint32_t number = 1; number <= t->header->used && err == CSV_OK; number++) {
		const struct cell *c = cell_of(t, number);

		if (c->copy)
			err = fn(arg, c->copies + (c->copy - 1) * t->row_size, number);
	}
	return err;
}

uint64_t *csv_rows_counter(struct csv_rows *t)
{
	return &t->header->counter;
}

/* ---- a reload ---- */

struct transfer {
	struct csv_rows *rows;
	const struct csv_table *columns;
	struct csv_state *saved;
};

static enum csv_err save_row(void *arg, const void *row, uint32_t number)
{
	const struct transfer *x = arg;

	csv_state_put(x->saved, x->columns, row);
	return CSV_OK;
}

void csv_rows_save(struct csv_rows *t, const struct csv_table *columns, struct csv_state *saved)
{
	CSV_ASSERT(columns->size <= t->row_size);
	(void)csv_rows_each(t, save_row, &(struct transfer){ t, columns, saved });
}

static enum csv_err load_row(void *arg, void *row)
{
	const struct transfer *x = arg;
	uint32_t number = 0;

	csv_rows_put(x->rows, &number, row, x->columns->size);
	return CSV_OK;
}

enum csv_err csv_rows_load(struct csv_rows *t, const struct csv_table *columns, struct csv_state *saved)
{
	if (!saved)
		return CSV_OK;
	CSV_ASSERT(!t->header->used);
	return csv_state_each(saved, columns, load_row, &(struct transfer){ t, columns, saved });
}
