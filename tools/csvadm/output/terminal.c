/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/output/terminal.h"

#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "lib/text/size.h"
#include "tools/csvadm/output/text.h"

#define FIELDS_MAX 40u
#define GAP 2u
#define PROSE_WIDTH 30u /* sentences are wrapped down to this width before a column is left out */
#define WORD_WIDTH 36u	/* other cells down to this one, which keeps ids and UUIDs whole */
#define NARROWEST 12u

/* Keys whose numbers are bytes. */
static const char *const size_keys[] = {
	"size", "*_size", "bytes", "*_bytes", "free", "used", "allocated", "memory", "alone", "shared", "changed", NULL,
};
/* Keys whose values are sentences. */
static const char *const prose_keys[] = { "text", "reason", "error", "notes", "against", "advice", "remount", NULL };
/* Columns that hold too many figures for a cell. */
static const char *const nested_keys[] = { "counters", "recovery", "ms", "steps", "handoff", NULL };
/* Columns that a table which is too wide leaves out, in this order. */
static const char *const minor_keys[] = {
	"redirected_through",
	"uuid",
	"incarnation",
	"generation",
	"epoch",
	"engine",
	"handle",
	"uri",
	"by",
	"driver",
	"storage_step_ms",
	"restarts",
	"lun",
	"files",
	"slot",
	"volume",
	"owner",
	"since",
	"bytes",
	"block",
	"pid",
	NULL,
};

static bool is_one_of(const char *key, const char *const patterns[])
{
	for (; *patterns; patterns++)
		if (!fnmatch(*patterns, key, 0))
			return true;
	return false;
}

/* ---- values ---- */

static void write_value(FILE *out, const char *key, json_t *v);

/* An object within a cell: "mode=exclusive node=n1". */
static void write_members(FILE *out, json_t *obj)
{
	const char *key, *separator = "";
	json_t *v;

	json_object_foreach(obj, key, v)
	{
		if (json_is_null(v) || is_one_of(key, minor_keys))
			continue;
		fprintf(out, "%s%s=", separator, key);
		write_value(out, key, v);
		separator = " ";
	}
}

static void write_value(FILE *out, const char *key, json_t *v)
{
	char size[CSV_SIZE_TEXT_MAX];

	if (json_is_string(v)) {
		fputs(json_string_value(v), out);
	} else if (json_is_integer(v) && is_one_of(key, size_keys)) {
		fputs(csv_size_text((uint64_t)json_integer_value(v), size), out);
	} else if (json_is_integer(v)) {
		fprintf(out, "%" JSON_INTEGER_FORMAT, json_integer_value(v));
	} else if (json_is_real(v)) {
		fprintf(out, "%.1f", json_real_value(v));
	} else if (json_is_boolean(v)) {
		fputs(json_is_true(v) ? "yes" : "no", out);
	} else if (json_is_object(v)) {
		write_members(out, v);
	} else if (json_array_size(v)) {
		for (size_t i = 0; i < json_array_size(v); i++) {
			fputs(i ? ", " : "", out);
			write_value(out, key, json_array_get(v, i));
		}
	} else {
		fputc('-', out);
	}
}

/* The escaped text of a value, which may be NULL. The caller frees it. */
static char *value_text(const char *key, json_t *v)
{
	char *raw = NULL, *text;
	size_t size;
	FILE *out = open_memstream(&raw, &size);

	if (out) {
		write_value(out, key, v);
		fclose(out);
	}
	text = raw ? csv_text_escape(raw) : NULL;
	free(raw);
	if (!text)
		abort(); /* out of memory */
	return text;
}

/* Prints as much of *text as fits, and moves *text to the rest. Returns the columns that it took. */
static size_t print_piece(const char **text, size_t width)
{
	size_t len = csv_text_fit(*text, width), taken = csv_text_width(*text, len);

	fwrite(*text, 1, len, stdout);
	*text += len + ((*text)[len] == ' ');
	return taken;
}

/* "name: value". Only sentences are wrapped, so that a path can be copied in one piece. */
static void print_field(const char *name, const char *key, json_t *v)
{
	size_t indent = (size_t)printf("%s: ", name);
	char *text = value_text(key, v);

	if (is_one_of(key, prose_keys))
		csv_text_paragraph(text, indent);
	else
		puts(text);
	free(text);
}

/* ---- tables ---- */

struct column {
	const char *key;
	size_t width;
	bool hidden; /* it has values, but is left out */
};

struct table {
	struct column columns[FIELDS_MAX];
	size_t count;
	size_t width; /* at most */
};

/* Takes the fields of the first row, except those that are null in every row, at the width of their widest cell. */
static void measure(struct table *t, json_t *rows)
{
	const char *key;
	json_t *first;

	json_object_foreach(json_array_get(rows, 0), key, first)
	{
		struct column column = { .key = key, .width = strlen(key), .hidden = is_one_of(key, nested_keys) };
		bool empty = true;

		for (size_t i = 0; i < json_array_size(rows); i++) {
			json_t *v = json_object_get(json_array_get(rows, i), key);
			char *text = value_text(key, v);

			column.width = MAX(column.width, csv_text_width(text, strlen(text)));
			empty &= !v || json_is_null(v);
			free(text);
		}
		if (!empty && t->count < FIELDS_MAX)
			t->columns[t->count++] = column;
	}
}

static size_t comfortable_width(const struct column *c)
{
	return MIN(c->width, is_one_of(c->key, prose_keys) ? PROSE_WIDTH : WORD_WIDTH);
}

static size_t present_width(const struct column *c)
{
	return c->width;
}

static size_t narrowest_width(const struct column *c)
{
	return MIN(c->width, MAX(NARROWEST, strlen(c->key)));
}

static bool fits(const struct table *t, size_t (*width_of)(const struct column *c))
{
	size_t total = 0;

	for (const struct column *c = t->columns; c < t->columns + t->count; c++)
		total += c->hidden ? 0 : width_of(c) + GAP;
	return total <= t->width + GAP;
}

/* Narrows the widest columns, but none below `least`, until the table fits. */
static void narrow(struct table *t, size_t (*least)(const struct column *c))
{
	while (!fits(t, present_width)) {
		struct column *widest = NULL;

		for (struct column *c = t->columns; c < t->columns + t->count; c++)
			if (!c->hidden && c->width > least(c) && (!widest || c->width > widest->width))
				widest = c;
		if (!widest)
			return;
		widest->width--;
	}
}

/* Leaves out minor columns, then the rightmost ones if wrapping cannot help, and wraps what is still too wide. */
static void lay_out(struct table *t)
{
	for (const char *const *key = minor_keys; *key && !fits(t, comfortable_width); key++)
		for (struct column *c = t->columns + 1; c < t->columns + t->count; c++)
			c->hidden |= !strcmp(c->key, *key);
	for (size_t i = t->count; i > 1 && !fits(t, narrowest_width); i--)
		t->columns[i - 1].hidden = true;
	narrow(t, comfortable_width);
	narrow(t, narrowest_width);
}

/* Prints one row, on as many lines as its longest cell needs. A NULL row is the heading. */
static void print_row(const struct table *t, json_t *row)
{
	char *cells[FIELDS_MAX];
	const char *rest[FIELDS_MAX];
	bool more = true;

	for (size_t i = 0; i < t->count; i++) {
		const char *key = t->columns[i].key;

		cells[i] = row ? value_text(key, json_object_get(row, key)) : NULL;
		rest[i] = t->columns[i].hidden ? "" : row ? cells[i] : key;
	}
	while (more) {
		size_t blanks = 0;

		more = false;
		for (size_t i = 0; i < t->count; i++) {
			size_t width = t->columns[i].width, taken = 0;

			if (*rest[i]) {
				printf("%*s", (int)blanks, "");
				blanks = 0;
				taken = print_piece(&rest[i], width);
			}
			blanks += t->columns[i].hidden ? 0 : width + GAP - taken;
			more |= *rest[i] != 0;
		}
		putchar('\n');
	}
	for (size_t i = 0; i < t->count; i++)
		free(cells[i]);
}

static void print_table(json_t *rows)
{
	struct table t = { .width = csv_text_columns(STDOUT_FILENO) };
	json_t *hidden = json_array();

	measure(&t, rows);
	lay_out(&t);
	print_row(&t, NULL);
	for (size_t i = 0; i < json_array_size(rows); i++)
		print_row(&t, json_array_get(rows, i));
	for (const struct column *c = t.columns; c < t.columns + t.count; c++)
		if (c->hidden)
			json_array_append_new(hidden, json_string(c->key));
	if (json_array_size(hidden))
		print_field("More with --json", "text", hidden);
	json_decref(hidden);
}

/* ---- the result ---- */

enum block { NOTHING, FIELDS, TABLE };

/* An empty line sets a table off from what stands before and after it. */
static void begin(enum block *last, enum block next)
{
	if (*last != NOTHING && (*last == TABLE || next == TABLE))
		putchar('\n');
	*last = next;
}

static void print_object(json_t *obj, const char *prefix, enum block *last)
{
	char name[128];
	const char *key;
	json_t *v;

	json_object_foreach(obj, key, v)
	{
		snprintf(name, sizeof(name), "%s%s%s", prefix, key, json_is_object(v) ? "." : "");
		if (json_is_object(v)) {
			print_object(v, name, last);
		} else if (json_is_object(json_array_get(v, 0))) {
			begin(last, TABLE);
			print_table(v);
		} else if (json_is_array(v) && !json_array_size(v)) {
			begin(last, FIELDS);
			printf("%s: none\n", name);
		} else if (json_is_array(v) && is_one_of(key, prose_keys)) {
			begin(last, FIELDS);
			for (size_t i = 0; i < json_array_size(v); i++)
				print_field(name, key, json_array_get(v, i));
		} else if (!json_is_null(v)) {
			begin(last, FIELDS);
			print_field(name, key, v);
		}
	}
}

void csv_terminal_print(json_t *result)
{
	enum block last = NOTHING;

	print_object(result, "", &last);
}
