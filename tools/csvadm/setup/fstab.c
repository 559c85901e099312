/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/fstab.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BLANKS " \t\r"

/* Copies the field at p with its octal escapes decoded, and returns its end. */
static const char *read_field(const char *p, char *field, size_t size)
{
	size_t n = 0;

	for (p += strspn(p, BLANKS); *p && !strchr(BLANKS "\n", *p); p++) {
		char ch = *p;

		if (ch == '\\' && strspn(p + 1, "01234567") >= 3) {
			ch = (char)((p[1] - '0') << 6 | (p[2] - '0') << 3 | (p[3] - '0'));
			p += 3;
		}
		if (n + 1 < size)
			field[n++] = ch;
	}
	field[n] = 0;
	return p;
}

bool csv_fstab_next(const char **rest, struct csv_fstab_entry *entry)
{
	while (*rest && **rest) {
		const char *p = *rest;
		char type[32];

		entry->line = p;
		entry->length = strcspn(p, "\n");
		entry->length += p[entry->length] == '\n';
		*rest += entry->length;
		if (p[strspn(p, BLANKS)] == '#')
			continue;
		p = read_field(p, entry->source, sizeof(entry->source));
		p = read_field(p, entry->dir, sizeof(entry->dir));
		p = read_field(p, type, sizeof(type));
		read_field(p, entry->options, sizeof(entry->options));
		for (size_t n = strlen(entry->dir); n > 1 && entry->dir[n - 1] == '/'; n--)
			entry->dir[n - 1] = 0;
		entry->csvfs = !strcmp(type, "csvfs") || !strcmp(type, "fuse.csvfs");
		if (*type)
			return true;
	}
	return false;
}

bool csv_fstab_has_option(const char *options, const char *option)
{
	size_t len = strlen(option);

	for (const char *p = options; (p = strstr(p, option)); p += len)
		if ((p == options || p[-1] == ',') && (!p[len] || p[len] == ','))
			return true;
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
		if (*option && !csv_fstab_has_option("noauto,takeover," CSV_FSTAB_REQUIRES_LOCKD, option) &&
		    !csv_fstab_has_option(entry->options, option))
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
