/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/text/textfile.h"

#include <errno.h>
#include <fcntl.h>
#include <iconv.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define BOM "\xef\xbb\xbf"

/* Some files hold secrets. */
static void wipe(char *data, size_t len)
{
	explicit_bzero(data, len);
	free(data);
}

/* NULL: the data is not UTF-16. */
static const char *utf16_kind(const char *data, size_t len)
{
	if (len < 2 || len % 2)
		return NULL;
	if (!memcmp(data, "\xff\xfe", 2) || (len >= 4 && data[0] && !data[1] && data[2] && !data[3]))
		return "UTF-16LE";
	return !memcmp(data, "\xfe\xff", 2) ? "UTF-16BE" : NULL;
}

/* Replaces *data, which keeps room for a terminator. */
static bool from_utf16(const char *kind, char **data, size_t *len)
{
	size_t size = *len * 2, in_left = *len, out_left = size;
	char *utf8 = malloc(size + 1), *in = *data, *out = utf8;
	iconv_t converter = iconv_open("UTF-8", kind);
	bool opened = (intptr_t)converter != -1;
	bool good = utf8 && opened && iconv(converter, &in, &in_left, &out, &out_left) != (size_t)-1;

	if (opened)
		iconv_close(converter);
	if (!good) {
		free(utf8);
		return false;
	}
	wipe(*data, *len);
	*data = utf8;
	*len = size - out_left;
	return true;
}

/* False: there is a NUL byte before the end of the text. */
static bool normalize(char *data, size_t len)
{
	size_t in = 0, out = 0;

	while (len && !data[len - 1])
		len--;
	if (memchr(data, 0, len))
		return false;
	data[len] = 0;
	while (in < len) {
		if ((out == 0 || data[out - 1] == '\n') && !strncmp(data + in, BOM, 3)) {
			in += 3; /* on a later line, after `cat` of two files */
		} else if (data[in] == '\r') {
			in += data[in + 1] == '\n' ? 2 : 1;
			data[out++] = '\n';
		} else {
			data[out++] = data[in++];
		}
	}
	memset(data + out, 0, len - out);
	return true;
}

enum csv_err csv_text_read(int fd, const char *name, char **text, struct csv_why *why)
{
	char *data = malloc(CSV_TEXT_MAX + 1);
	enum csv_err err = CSV_OK;
	const char *kind;
	size_t len = 0;
	ssize_t n = 0;

	*text = NULL;
	if (!data)
		return csv_fail(why, CSV_NOMEM, "", "out of memory");
	while (len <= CSV_TEXT_MAX && (n = TEMP_FAILURE_RETRY(read(fd, data + len, CSV_TEXT_MAX + 1 - len))) > 0)
		len += (size_t)n;
	kind = utf16_kind(data, len);
	if (n < 0)
		err = csv_fail(why, CSV_IO, "", "cannot read %.160s: %m", name);
	else if (len > CSV_TEXT_MAX)
		err = csv_fail(why, CSV_INVAL, "check the path", "%.160s is larger than 1 MiB", name);
	else if ((kind && !from_utf16(kind, &data, &len)) || !normalize(data, len))
		err = csv_fail(why, CSV_INVAL, "save it as UTF-8", "%.160s is not a text file", name);
	else if (!(*text = strdup(data)))
		err = csv_fail(why, CSV_NOMEM, "", "out of memory");
	wipe(data, len);
	return err;
}

enum csv_err csv_text_load(const char *path, char **text, struct csv_why *why)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC), error = errno;
	enum csv_err err;

	*text = NULL;
	if (fd < 0)
		return csv_fail(why, csv_err_from_errno(error), "", "cannot read %.160s: %s", path, strerror(error));
	err = csv_text_read(fd, path, text, why);
	close(fd);
	return err;
}

/* The length of the one white space character at the start of text, or 0. */
static size_t blank(const char *text)
{
	const unsigned char *c = (const unsigned char *)text;

	if (*c && strchr(" \t\f\v", *c))
		return 1;
	if (c[0] == 0xc2 && c[1] == 0xa0)
		return 2;
	/* U+2000 to U+200A, U+202F and U+3000 */
	if (c[0] == 0xe2 && c[1] == 0x80 && ((c[2] >= 0x80 && c[2] <= 0x8a) || c[2] == 0xaf))
		return 3;
	return c[0] == 0xe3 && c[1] == 0x80 && c[2] == 0x80 ? 3 : 0;
}

size_t csv_text_blanks(const char *text)
{
	size_t len = 0, n;

	while ((n = blank(text + len)))
		len += n;
	return len;
}

char *csv_text_trim(char *text)
{
	char *end;

	text += csv_text_blanks(text);
	end = text;
	for (char *at = text; *at; at += csv_text_blanks(at))
		end = ++at;
	*end = 0;
	return text;
}

static bool is_end(const char *text)
{
	return !*text || *text == '#' || *text == ';';
}

char *csv_text_unquote(char *value)
{
	static const char *const quotes[][2] = {
		{ "\"", "\"" }, { "'", "'" }, { "\u201c", "\u201d" }, { "\u2018", "\u2019" }, { "\u201e", "\u201c" },
	};
	char *at;

	for (size_t i = 0; i < sizeof(quotes) / sizeof(quotes[0]); i++) {
		size_t len = strlen(quotes[i][0]);

		at = strncmp(value, quotes[i][0], len) ? NULL : strstr(value + len, quotes[i][1]);
		if (at && is_end(at + len + csv_text_blanks(at + len))) {
			*at = 0;
			return value + len;
		}
	}
	for (at = value; *at;) {
		size_t n = csv_text_blanks(at);

		if ((n || at == value) && is_end(at + n))
			break;
		at += n ? n : 1;
	}
	*at = 0;
	return value;
}
