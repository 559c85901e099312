/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/watch/names.h"

#include <locale.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <wchar.h>

#include "lib/log.h"

const char *const csv_watch_op_names[CSV_STATS_OPS] = { "read", "write", "flush" };

/* Returns the length of the character, or 0 if it is not valid. *width: -1 for a control character. */
static size_t decode(const char *text, int *width)
{
	static locale_t utf8;
	mbstate_t state = { 0 };
	locale_t previous;
	wchar_t c = 0;
	size_t n;

	if (!utf8)
		utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
	previous = uselocale(utf8);
	n = mbrtowc(&c, text, strlen(text), &state);
	*width = wcwidth(c);
	uselocale(previous);
	return n <= 4 && c <= 0x10ffff ? n : 0;
}

char *csv_watch_escape(const char *name, const char *keep)
{
	char *text = malloc(4 * strlen(name) + 1), *end = text;

	CSV_ASSERT(text);
	while (*name) {
		int width;
		size_t n = decode(name, &width);

		if (n && (width >= 0 || strchr(keep, *name))) {
			end = mempcpy(end, name, n);
			name += n;
		} else {
			end += sprintf(end, "\\x%02x", (unsigned char)*name++);
		}
	}
	*end = 0;
	return text;
}

unsigned csv_watch_next_width(const char **text)
{
	int width;
	size_t n = decode(*text, &width);

	*text += n ? n : 1;
	return n && width >= 0 ? (unsigned)width : 1;
}
