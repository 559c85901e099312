/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/fstab.h"

#include <libmount/libmount.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/log.h"
#include "lib/host/mount_table.h"
#include "tools/csvadm/csvadm.h"

#define BLANKS " \t\r"

/*
 * The length of the line's first four fields. libmount rejects a line with anything but numbers behind them, such as a
 * comment. systemd mounts such a line, so it must be seen here too.
 */
static size_t four_fields(const char *line)
{
	size_t n = 0;

	for (int field = 0; field < 4; field++) {
		n += strspn(line + n, BLANKS);
		n += strcspn(line + n, BLANKS "\n");
	}
	return n;
}

static void copy_field(char *to, size_t size, const char *field)
{
	snprintf(to, size, "%s", field ? field : "");
}

/*
 * Fills the fields from entry->line. False: the line is blank, a comment or malformed. libmount gets one line at a
 * time, because it does not report where an entry was, and its own writer would reformat the administrator's other
 * lines.
 */
static bool parse_line(struct csv_fstab_entry *entry)
{
	size_t length = four_fields(entry->line);
	struct libmnt_table *table;
	const char *type = NULL;
	struct libmnt_fs *fs;
	bool found;
	FILE *line;

	if (!length)
		return false;
	table = mnt_new_table();
	line = fmemopen((char *)entry->line, length, "r");
	CSV_ASSERT(table && line);
	if (!mnt_table_parse_stream(table, line, CSV_FSTAB) && !mnt_table_first_fs(table, &fs))
		type = mnt_fs_get_fstype(fs);
	found = type != NULL;
	if (found) {
		copy_field(entry->source, sizeof(entry->source), mnt_fs_get_source(fs));
		copy_field(entry->dir, sizeof(entry->dir), mnt_fs_get_target(fs));
		copy_field(entry->options, sizeof(entry->options), mnt_fs_get_options(fs));
		entry->csvfs = !strcmp(type, "csvfs") || !strcmp(type, CSV_MOUNT_TYPE);
	}
	fclose(line);
	mnt_unref_table(table);
	return found;
}

bool csv_fstab_next(const char **rest, struct csv_fstab_entry *entry)
{
	while (*rest && **rest) {
		entry->line = *rest;
		entry->length = strcspn(*rest, "\n");
		entry->length += entry->line[entry->length] == '\n';
		*rest += entry->length;
		if (!parse_line(entry))
			continue;
		for (size_t n = strlen(entry->dir); n > 1 && entry->dir[n - 1] == '/'; n--)
			entry->dir[n - 1] = 0;
		return true;
	}
	return false;
}

bool csv_fstab_set_options(struct csv_fstab_entry *entry, const char *options)
{
	char all[sizeof(entry->options)], *rest = all, *option;
	size_t n = 0;

	if ((size_t)snprintf(all, sizeof(all), "%s,_netdev,nofail", options ? options : "") >= sizeof(all))
		return false;
	*entry->options = 0;
	while ((option = strsep(&rest, ",")))
		if (*option && !csv_has_word("noauto,takeover," CSV_FSTAB_REQUIRES_LOCKD, option) &&
		    !csv_has_word(entry->options, option))
			n += (size_t)snprintf(entry->options + n, sizeof(entry->options) - n, "%s%s", n ? "," : "",
					      option);
	return true;
}

static void print_field(FILE *out, const char *text)
{
	for (; *text; text++) {
		if ((unsigned char)*text <= ' ' || *text == '\\')
			fprintf(out, "\\%03o", (unsigned char)*text);
		else
			fputc(*text, out);
	}
	fputc(' ', out);
}

char *csv_fstab_replace(const char *text, const struct csv_fstab_entry *old, const struct csv_fstab_entry *entry)
{
	size_t before = old ? (size_t)(old->line - text) : text ? strlen(text) : 0, size;
	char *result = NULL;
	FILE *out = open_memstream(&result, &size);

	if (!out)
		return NULL;
	if (before)
		fprintf(out, "%.*s%s", (int)before, text, text[before - 1] == '\n' ? "" : "\n");
	if (entry) {
		print_field(out, entry->source);
		print_field(out, entry->dir);
		print_field(out, "csvfs");
		print_field(out, entry->options);
		fputs("0 0\n", out);
	}
	if (old)
		fputs(old->line + old->length, out);
	return fclose(out) ? NULL : result;
}
