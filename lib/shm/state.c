/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The file is MAGIC and then sections.  A section is a header, its columns and its rows, each padded to 8 bytes. */
#include "lib/shm/state.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define MAGIC "csvfs state 1\n\0"
#define NAME_SIZE 44
#define COLUMNS_MAX 64u
#define HINT "drain the node, and mount the volume again"

struct section {
	char name[NAME_SIZE];
	uint32_t ncolumns, row_size, rows;
	uint64_t used; /* in the file: 1 if the table is optional */
};

struct column {
	char name[NAME_SIZE];
	uint32_t size;
};

static struct section *section_at(const struct csv_state *s, size_t at)
{
	return (struct section *)(void *)(s->data + at);
}

static uint64_t section_size(const struct section *h)
{
	return sizeof(*h) + (uint64_t)h->ncolumns * sizeof(struct column) + (uint64_t)h->rows * h->row_size;
}

/* ---- writing ---- */

/* Returns zeroed space at the end, or NULL. */
static void *extend(struct csv_state *s, size_t size)
{
	if (!s->err && s->size + size > s->room) {
		char *data = realloc(s->data, 2 * (s->size + size));

		if (data) {
			s->data = data;
			s->room = 2 * (s->size + size);
		} else {
			s->err = CSV_NOMEM;
		}
	}
	if (s->err)
		return NULL;
	s->size += size;
	return memset(s->data + s->size - size, 0, size);
}

static void begin_section(struct csv_state *s, const struct csv_table *t)
{
	struct section *h;
	struct column *columns;

	if (!s->size && extend(s, sizeof(MAGIC)))
		memcpy(s->data, MAGIC, sizeof(MAGIC));
	s->last = t;
	s->last_at = s->size;
	h = extend(s, sizeof(*h) + t->ncolumns * sizeof(*columns));
	if (!h)
		return;
	columns = (struct column *)(h + 1);
	snprintf(h->name, sizeof(h->name), "%s", t->name);
	h->ncolumns = t->ncolumns;
	h->used = t->optional;
	for (unsigned i = 0; i < t->ncolumns; i++) {
		snprintf(columns[i].name, sizeof(columns[i].name), "%s", t->columns[i].name);
		columns[i].size = t->columns[i].size;
		h->row_size += columns[i].size;
	}
	h->row_size = (h->row_size + 7) & ~7u;
}

void csv_state_put(struct csv_state *s, const struct csv_table *t, const void *row)
{
	char *to;

	if (s->last != t)
		begin_section(s, t);
	to = s->err ? NULL : extend(s, section_at(s, s->last_at)->row_size);
	if (!to)
		return;
	section_at(s, s->last_at)->rows++;
	for (unsigned i = 0; i < t->ncolumns; i++)
		to = mempcpy(to, (const char *)row + t->columns[i].offset, t->columns[i].size);
}

enum csv_err csv_state_to_file(const struct csv_state *s, int *fd)
{
	if (s->err)
		return s->err;
	*fd = memfd_create("csvfs-state", MFD_CLOEXEC);
	if (*fd < 0)
		return csv_err_from_errno(errno);
	if (write(*fd, s->data, s->size) == (ssize_t)s->size)
		return CSV_OK;
	close(*fd);
	*fd = -1;
	return CSV_NOMEM;
}

/* ---- reading ---- */

static bool is_sound(const struct csv_state *s, size_t at)
{
	const struct section *h = section_at(s, at);
	const struct column *columns = (const struct column *)(h + 1);
	uint64_t row_size = 0;

	if (s->size - at < sizeof(*h) || h->ncolumns > COLUMNS_MAX || h->row_size % 8 ||
	    section_size(h) > s->size - at || h->name[NAME_SIZE - 1])
		return false;
	for (unsigned i = 0; i < h->ncolumns; i++) {
		if (columns[i].name[NAME_SIZE - 1])
			return false;
		row_size += columns[i].size;
	}
	return row_size <= h->row_size;
}

static enum csv_err check(const struct csv_state *s, struct csv_why *why)
{
	if (memcmp(s->data, MAGIC, sizeof(MAGIC)) != 0)
		return csv_fail(why, CSV_FEATURE, HINT, "the saved state has an unknown format");
	for (size_t at = sizeof(MAGIC); at < s->size; at += section_size(section_at(s, at)))
		if (!is_sound(s, at))
			return csv_fail(why, CSV_DAMAGED, "", "the saved state is damaged at byte %zu", at);
	return CSV_OK;
}

enum csv_err csv_state_from_file(struct csv_state *s, int fd, struct csv_why *why)
{
	struct stat st;

	*s = (struct csv_state){ .why = why };
	if (fstat(fd, &st) || (size_t)st.st_size < sizeof(MAGIC) || !extend(s, (size_t)st.st_size) ||
	    pread(fd, s->data, s->size, 0) != st.st_size)
		return csv_fail(why, CSV_IO, "", "the saved state cannot be read");
	return check(s, why);
}

enum csv_err csv_state_copy(struct csv_state *s, const void *data, size_t size, struct csv_why *why)
{
	*s = (struct csv_state){ .why = why };
	if (size < sizeof(MAGIC) || !extend(s, size))
		return csv_fail(why, CSV_IO, "", "the saved state cannot be read");
	memcpy(s->data, data, size);
	return check(s, why);
}

static bool is_zero(const char *bytes, size_t size)
{
	return !size || (!*bytes && !memcmp(bytes, bytes + 1, size - 1));
}

static struct csv_column own_column(const struct csv_table *t, const char *name)
{
	for (unsigned i = 0; i < t->ncolumns; i++)
		if (!strcmp(t->columns[i].name, name))
			return t->columns[i];
	return (struct csv_column){ 0 };
}

struct reader {
	const struct csv_table *table;
	void *row;
	enum csv_err (*fn)(void *arg, void *row); /* NULL: the row is the caller's */
	void *arg;
};

static enum csv_err read_section(const struct csv_state *s, struct section *h, const struct reader *r)
{
	const struct column *columns = (const struct column *)(h + 1);
	struct csv_column own[COLUMNS_MAX];
	enum csv_err err = CSV_OK;

	h->used = 1;
	for (unsigned i = 0; i < h->ncolumns; i++)
		own[i] = own_column(r->table, columns[i].name);
	for (size_t n = 0; n < h->rows && !err; n++) {
		const char *from = (const char *)(columns + h->ncolumns) + n * h->row_size;

		if (r->fn)
			memset(r->row, 0, r->table->size);
		for (unsigned i = 0; i < h->ncolumns; from += columns[i++].size) {
			uint32_t size = own[i].size < columns[i].size ? own[i].size : columns[i].size;

			if (!is_zero(from + size, columns[i].size - size))
				return csv_fail(s->why, CSV_FEATURE, HINT, "this version does not know the saved %s.%s",
						h->name, columns[i].name);
			memcpy((char *)r->row + own[i].offset, from, size);
		}
		if (r->fn)
			err = r->fn(r->arg, r->row);
	}
	return err;
}

static enum csv_err read_table(const struct csv_state *s, const struct reader *r)
{
	enum csv_err err = CSV_OK;

	for (size_t at = sizeof(MAGIC); at < s->size && !err; at += section_size(section_at(s, at)))
		if (!strcmp(section_at(s, at)->name, r->table->name))
			err = read_section(s, section_at(s, at), r);
	return err;
}

enum csv_err csv_state_each(struct csv_state *s, const struct csv_table *t, enum csv_err (*fn)(void *arg, void *row),
			    void *arg)
{
	struct reader r = { t, malloc(t->size), fn, arg };
	enum csv_err err = r.row ? read_table(s, &r) : CSV_NOMEM;

	free(r.row);
	return err ? csv_fail(s->why, err, "", "cannot restore a saved %s: %s", t->name, csv_err_text(err)) : CSV_OK;
}

enum csv_err csv_state_get(struct csv_state *s, const struct csv_table *t, void *row)
{
	return read_table(s, &(struct reader){ .table = t, .row = row });
}

enum csv_err csv_state_check_used(const struct csv_state *s)
{
	for (size_t at = sizeof(MAGIC); at < s->size; at += section_size(section_at(s, at))) {
		const struct section *h = section_at(s, at);
		size_t rows = (size_t)h->rows * h->row_size;

		if (!h->used && !is_zero(s->data + at + section_size(h) - rows, rows))
			return csv_fail(s->why, CSV_FEATURE, HINT, "this version does not know the saved %s", h->name);
	}
	return CSV_OK;
}

void csv_state_free(struct csv_state *s)
{
	free(s->data);
	*s = (struct csv_state){ 0 };
}
