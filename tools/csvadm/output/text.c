/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/output/text.h"

#include <locale.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include <wchar.h>

#define COLUMNS_MAX 100u
#define COLUMNS_MIN 40u
#define UNICODE_MAX 0x10ffff

void csv_text_use_utf8(void)
{
	static bool done;

	if (!done)
		setlocale(LC_CTYPE, "C.UTF-8");
	done = true;
}

/* The length of the first character in bytes. A byte that begins no character has length 1, and *wc is then 0. */
static size_t decode(const char *text, wchar_t *wc)
{
	mbstate_t state = { 0 };
	size_t len;

	csv_text_use_utf8();
	len = mbrtowc(wc, text, strnlen(text, 4), &state);
	if (len >= 1 && len <= 4 && *wc <= UNICODE_MAX)
		return len;
	*wc = 0;
	return 1;
}

/* C0, DEL and C1, and the Unicode controls that break a line or reorder the text around them. */
static bool is_control(wchar_t wc)
{
	return wc < 0x20 || (wc >= 0x7f && wc <= 0x9f) || (wc >= 0x2028 && wc <= 0x202e) ||
	       (wc >= 0x2066 && wc <= 0x2069);
}

char *csv_text_escape_except(const char *text, const char *keep)
{
	char *copy = malloc(4 * strlen(text) + 1), *end = copy;

	if (!copy)
		return NULL;
	while (*text) {
		wchar_t wc;

		for (size_t len = decode(text, &wc); len; len--, text++) {
			if (is_control(wc) && !strchr(keep, *text))
				end += sprintf(end, "\\x%02x", (unsigned char)*text);
			else
				*end++ = *text;
		}
	}
	*end = 0;
	return copy;
}

char *csv_text_escape(const char *text)
{
	return csv_text_escape_except(text, "");
}

void csv_text_line(FILE *out, const char *fmt, ...)
{
	char *raw, *safe = NULL;
	va_list ap;

	va_start(ap, fmt);
	if (vasprintf(&raw, fmt, ap) >= 0) {
		safe = csv_text_escape(raw);
		free(raw);
	}
	va_end(ap);
	fprintf(out, "%s\n", safe ? safe : "out of memory");
	free(safe);
}

static size_t width_of(wchar_t wc)
{
	int width = wcwidth(wc);

	return width < 0 ? 1 : (size_t)width;
}

size_t csv_text_next_width(const char **text)
{
	wchar_t wc;

	*text += decode(*text, &wc);
	return width_of(wc);
}

size_t csv_text_width(const char *text, size_t len)
{
	size_t width = 0;
	wchar_t wc;

	for (size_t at = 0; at < len; width += width_of(wc))
		at += decode(text + at, &wc);
	return width;
}

size_t csv_text_fit(const char *text, size_t width)
{
	size_t at = 0, used = 0, space = 0;

	while (text[at]) {
		wchar_t wc;
		size_t len = decode(text + at, &wc);

		if (wc == ' ')
			space = at;
		used += width_of(wc);
		if (used > width && at)
			return space ? space : at;
		at += len;
	}
	return at;
}

size_t csv_text_columns(int fd)
{
	struct winsize size;

	if (ioctl(fd, TIOCGWINSZ, &size) || !size.ws_col || size.ws_col > COLUMNS_MAX)
		return COLUMNS_MAX;
	return size.ws_col < COLUMNS_MIN ? COLUMNS_MIN : size.ws_col;
}

void csv_text_paragraph(const char *text, size_t indent)
{
	size_t columns = isatty(STDOUT_FILENO) ? csv_text_columns(STDOUT_FILENO) : SIZE_MAX;
	size_t width = columns > indent + COLUMNS_MIN / 2 ? columns - indent : SIZE_MAX;
	char *safe = csv_text_escape(text);

	for (const char *rest = safe ? safe : ""; *rest;) {
		size_t len = csv_text_fit(rest, width);

		fwrite(rest, 1, len, stdout);
		rest += len + (rest[len] == ' ');
		if (*rest)
			printf("\n%*s", (int)indent, "");
	}
	putchar('\n');
	free(safe);
}
