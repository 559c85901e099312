/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/text/inifile.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

/* Trims a section's or key's name and puts it in lower case.  Names appear in messages, so control characters go. */
static char *fold(char *name)
{
	name = csv_text_trim(name);
	for (char *c = name; *c; c++) {
		if (*c == '\t')
			*c = ' ';
		*c = iscntrl((unsigned char)*c) ? '?' : (char)tolower((unsigned char)*c);
	}
	return name;
}

static void set_value(struct csv_ini *ini, struct csv_ini_line *l, char *text)
{
	char *copy;

	l->literal = csv_text_trim(text);
	copy = ini->values + (l->literal - ini->text);
	memcpy(copy, l->literal, strlen(l->literal) + 1);
	l->value = csv_text_unquote(copy);
}

/* text: a trimmed line that is no comment.  False: it is neither a header nor a setting. */
static bool add_line(struct csv_ini *ini, unsigned number, char *text)
{
	struct csv_ini_line *l = &ini->line[ini->n];
	char *end = strpbrk(text, *text == '[' ? "]" : "=:");

	if (!end || end == text)
		return false;
	*end = 0;
	l->number = l->last = number;
	if (*text == '[') {
		l->section = fold(text + 1);
	} else {
		l->section = ini->n ? l[-1].section : "";
		l->key = csv_text_unquote(fold(text));
	}
	set_value(ini, l, end + 1);
	ini->n++;
	return true;
}

static enum csv_err split(struct csv_ini *ini, const char *name, struct csv_why *why)
{
	size_t lines = 1, key_indent = 0;
	char *rest = ini->text, *text;

	for (const char *c = rest; *c; c++)
		lines += *c == '\n';
	ini->line = calloc(lines, sizeof(*ini->line));
	ini->values = malloc(strlen(rest) + 1);
	if (!ini->line || !ini->values)
		return csv_fail(why, CSV_NOMEM, "", "out of memory");
	for (unsigned number = 1; (text = strsep(&rest, "\n")); number++) {
		struct csv_ini_line *last = ini->n ? &ini->line[ini->n - 1] : NULL;
		size_t indent = csv_text_blanks(text);

		text = csv_text_trim(text);
		if (!*text || *text == '#' || *text == ';')
			continue;
		/* A value may stand, indented, on the line below its key. */
		if (last && last->key && !*last->value && indent > key_indent && *text != '[' && !strchr(text, '=')) {
			set_value(ini, last, text);
			last->last = number;
		} else if (!add_line(ini, number, text)) {
			return csv_fail(why, CSV_INVAL, "write each setting on one line, and start a comment with #",
					"%.160s, line %u: expected KEY = VALUE or [SECTION]", name, number);
		}
		key_indent = indent;
	}
	return CSV_OK;
}

static enum csv_err parse(enum csv_err err, struct csv_ini *ini, const char *name, struct csv_why *why)
{
	if (!err)
		err = split(ini, name, why);
	if (err)
		csv_ini_free(ini);
	return err;
}

enum csv_err csv_ini_read(int fd, const char *name, struct csv_ini *ini, struct csv_why *why)
{
	*ini = (struct csv_ini){ 0 };
	return parse(csv_text_read(fd, name, &ini->text, why), ini, name, why);
}

enum csv_err csv_ini_load(const char *path, struct csv_ini *ini, struct csv_why *why)
{
	*ini = (struct csv_ini){ 0 };
	return parse(csv_text_load(path, &ini->text, why), ini, path, why);
}

void csv_ini_free(struct csv_ini *ini)
{
	free(ini->line);
	free(ini->text);
	free(ini->values);
	*ini = (struct csv_ini){ 0 };
}

bool csv_ini_bool(const char *value, bool *yes)
{
	static const char *const words[] = { "no", "yes", "false", "true", "off", "on" };

	for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
		if (!strcasecmp(value, words[i])) {
			*yes = i % 2;
			return true;
		}
	}
	return false;
}
