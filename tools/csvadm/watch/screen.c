/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A report of csvadm top as text. The figures have fixed units, as in iostat, so that rows can be compared at a glance.
 */
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/log.h"
#include "lib/text/json.h"
#include "tools/csvadm/output/text.h"
#include "tools/csvadm/watch/report.h"

#define CELL 6u /* columns of a figure */
#define NAME_MIN 12u
#define NAME_PIPED 36u
#define MIB (1024.0 * 1024.0)

static const struct column {
	const char *title, *key;
	double unit;
	int decimals; /* at most */
} columns[] = {
	{ "r/s", "read_iops", 1, 1 },
	{ "w/s", "write_iops", 1, 1 },
	{ "f/s", "flush_iops", 1, 1 },
	{ "rMiB/s", "read_bytes_per_s", MIB, 2 },
	{ "wMiB/s", "write_bytes_per_s", MIB, 2 },
	{ "r_ms", "read_latency_ms", 1, 2 },
	{ "w_ms", "write_latency_ms", 1, 2 },
	{ "f_ms", "flush_latency_ms", 1, 2 },
	{ "pend", "pending", 1, 0 },
};
#define COLUMNS (sizeof(columns) / sizeof(columns[0]))
#define FIGURES_WIDTH (COLUMNS * (CELL + 1))

struct screen {
	FILE *out;
	unsigned width, height; /* 0: no limit */
	unsigned name_width;
	unsigned lines; /* so far, whether they fitted or not */
};

/* The last row stays free for the number of lines that did not fit. */
__attribute__((format(printf, 2, 3))) static void put_line(struct screen *s, const char *format, ...)
{
	const char *end, *next;
	char *raw, *text;
	unsigned width = 0;
	va_list args;
	int length;

	if (++s->lines >= s->height && s->height)
		return;
	va_start(args, format);
	length = vasprintf(&raw, format, args);
	va_end(args);
	CSV_ASSERT(length >= 0);
	text = csv_text_escape(raw);
	CSV_ASSERT(text);
	for (end = next = text; *next; end = next)
		if ((width += csv_text_next_width(&next)) > s->width && s->width)
			break;
	fprintf(s->out, "%.*s\n", (int)(end - text), text);
	free(text);
	free(raw);
}

/* ---- rows ---- */

static void format_cell(char *cell, size_t size, const struct column *column, const json_t *value)
{
	double figure = json_number_value(value) / column->unit;

	if (!json_is_number(value)) {
		snprintf(cell, size, "-");
		return;
	}
	for (int decimals = column->decimals; decimals >= 0; decimals--)
		if (snprintf(cell, size, "%.*f", decimals, figure) <= (int)CELL)
			return;
	if (snprintf(cell, size, "%.0fk", figure / 1e3) > (int)CELL)
		snprintf(cell, size, "%.0fM", figure / 1e6);
}

/* row NULL: the titles. A name that is too long loses its beginning, because paths differ at their end. */
static void put_row(struct screen *s, const char *indent, const char *name, const json_t *row)
{
	char *text = csv_text_escape(name), figures[2 * FIGURES_WIDTH], cell[CELL + 7];
	unsigned room = s->name_width - (unsigned)strlen(indent), width;
	const char *shown = text, *dots = "";
	int length = 0;

	CSV_ASSERT(text);
	width = (unsigned)csv_text_width(text, strlen(text));
	if (s->width && width > room) {
		dots = "...";
		for (width += 3; width > room;)
			width -= csv_text_next_width(&shown);
	}
	for (const struct column *column = columns; column < columns + COLUMNS; column++) {
		format_cell(cell, sizeof(cell), column, json_object_get(row, column->key));
		length += sprintf(figures + length, " %*s", (int)CELL, row ? cell : column->title);
	}
	put_line(s, "%s%s%s%*s%s", indent, dots, shown, width < room ? (int)(room - width) : 0, "", figures);
	free(text);
}

static const char *volume_name(const json_t *volume)
{
	return *csv_json_text(volume, "name") ? csv_json_text(volume, "name") : csv_json_text(volume, "mount");
}

static void put_disks(struct screen *s, const json_t *disks, const char *vm, const char *heading)
{
	char name[4 * (CSV_PROTO_PATH_MAX + CSV_VOLNAME_MAX) + 8];

	for (size_t i = 0; i < json_array_size(disks); i++) {
		const json_t *disk = json_array_get(disks, i);

		if (!csv_json_is(disk, "vm", vm))
			continue;
		if (heading)
			put_line(s, "%s", heading);
		heading = NULL;
		if (*csv_json_text(disk, "path"))
			snprintf(name, sizeof(name), "%s:%s", csv_json_text(disk, "volume"),
				 csv_json_text(disk, "path"));
		else
			snprintf(name, sizeof(name), "%s:(inode %lld)", csv_json_text(disk, "volume"),
				 csv_json_int(disk, "inode"));
		put_row(s, "  ", name, disk);
	}
}

static void put_vms(struct screen *s, const json_t *vms, const json_t *disks)
{
	put_line(s, "%s", "");
	if (!json_array_size(disks)) {
		put_line(s, "No disk image is open on this node.");
		return;
	}
	put_row(s, "", "VM and disk", NULL);
	for (size_t i = 0; i < json_array_size(vms); i++) {
		const json_t *vm = json_array_get(vms, i);

		put_row(s, "", csv_json_text(vm, "name"), vm);
		put_disks(s, disks, csv_json_text(vm, "name"), NULL);
	}
	put_disks(s, disks, "", "(other programs)");
}

/* ---- what is wrong ---- */

static void put_volume_notes(struct screen *s, const json_t *volume)
{
	const char *name = volume_name(volume), *state = csv_json_text(volume, "state");
	json_int_t errors = csv_json_int(volume, "errors");

	if (strcmp(state, "online") != 0)
		put_line(s, "Volume %s: %s (%s)", name, state, csv_json_text(volume, "reason"));
	else if (!json_is_true(json_object_get(volume, "detailed")))
		put_line(s, "Volume %s: its csvfs reports no statistics. After an upgrade, mount it again.", name);
	if (errors)
		put_line(s, "Volume %s: %lld failed requests", name, errors);
}

static void put_heading(struct screen *s, const json_t *report)
{
	const json_t *volumes = json_object_get(report, "volumes");
	const char *node = csv_json_text(report, "node");

	put_line(s, "%s%s%s, last %.1f s", node, *node ? ", " : "", csv_json_text(report, "time"),
		 json_number_value(json_object_get(report, "interval_ms")) / 1000);
	if (!json_is_true(json_object_get(report, "lockd_up")))
		put_line(s, "csvlockd does not answer.");
	if (json_is_false(json_object_get(report, "quorate")))
		put_line(s, "This node has no quorum.");
	for (size_t i = 0; i < json_array_size(volumes); i++)
		put_volume_notes(s, json_array_get(volumes, i));
	put_line(s, "%s", "");
}

void csv_top_draw(FILE *out, const json_t *report, unsigned width, unsigned height)
{
	const json_t *volumes = json_object_get(report, "volumes");
	struct screen s = { .out = out, .width = width, .height = height, .name_width = NAME_PIPED };

	if (width)
		s.name_width = width > FIGURES_WIDTH + NAME_MIN ? width - (unsigned)FIGURES_WIDTH : NAME_MIN;
	put_heading(&s, report);
	if (!json_array_size(volumes)) {
		put_line(&s, "No volume is mounted on this node.");
		return;
	}
	put_row(&s, "", "Volume", NULL);
	for (size_t i = 0; i < json_array_size(volumes); i++)
		put_row(&s, "", volume_name(json_array_get(volumes, i)), json_array_get(volumes, i));
	put_vms(&s, json_object_get(report, "vms"), json_object_get(report, "disks"));
	if (height && s.lines >= height)
		fprintf(out, "(%u more lines)", s.lines - height + 1);
}
