/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names, GUIDs and UTF-16. */
#include <ctype.h>
#include <locale.h>
#include <pthread.h>
#include <stdio.h>
#include <strings.h>
#include <wctype.h>

#include "lib/base/env.h"
#include "lib/vhd/bytes.h"

#define NOT_UTF8 UINT32_MAX

const char *csv_vhd_format_name(enum csv_vhd_format format)
{
	return format == CSV_VHD_VHDX ? "vhdx" : format == CSV_VHD_VHD ? "vhd" : "raw";
}

const char *csv_vhd_type_name(enum csv_vhd_type type)
{
	return type == CSV_VHD_DIFFERENCING ? "differencing" : type == CSV_VHD_DYNAMIC ? "dynamic" : "fixed";
}

enum csv_vhd_format csv_vhd_format_of_name(const char *path)
{
	const char *suffix = strrchr(path, '.');

	if (suffix && (!strcasecmp(suffix, ".vhd") || !strcasecmp(suffix, ".avhd")))
		return CSV_VHD_VHD;
	if (suffix && (!strcasecmp(suffix, ".vhdx") || !strcasecmp(suffix, ".avhdx")))
		return CSV_VHD_VHDX;
	return CSV_VHD_RAW;
}

const char *vhd_base_name(const char *path)
{
	const char *name = path + strlen(path);

	while (name > path && name[-1] != '/' && name[-1] != '\\')
		name--;
	return name;
}

static bool dash_before(unsigned byte)
{
	return byte == 4 || byte == 6 || byte == 8 || byte == 10;
}

const char *csv_vhd_id_text(const struct csv_vhd_id *id, char text[CSV_VHD_ID_TEXT])
{
	char *p = text;

	for (unsigned i = 0; i < sizeof(id->bytes); i++) {
		if (dash_before(i))
			*p++ = '-';
		p += snprintf(p, 3, "%02x", id->bytes[i]);
	}
	return text;
}

static unsigned hex_value(char c)
{
	return c <= '9' ? (unsigned)(c - '0') : (unsigned)((c | 0x20) - 'a' + 10);
}

bool vhd_id_parse(const char *text, struct csv_vhd_id *id)
{
	bool braces = *text == '{';

	text += braces;
	for (unsigned i = 0; i < sizeof(id->bytes); i++, text += 2) {
		if (dash_before(i) && *text++ != '-')
			return false;
		if (!isxdigit((unsigned char)text[0]) || !isxdigit((unsigned char)text[1]))
			return false;
		id->bytes[i] = (uint8_t)(hex_value(text[0]) << 4 | hex_value(text[1]));
	}
	return !strcmp(text, braces ? "}" : "");
}

/* A version 4 UUID (RFC 4122 4.4). */
struct csv_vhd_id vhd_id_random(void)
{
	struct csv_env *env = csv_env_system();
	struct csv_vhd_id id;

	env->random(env, &id, sizeof(id));
	id.bytes[6] = (id.bytes[6] & 0x0f) | 0x40;
	id.bytes[8] = (id.bytes[8] & 0x3f) | 0x80;
	return id;
}

static void swap_guid(uint8_t *to, const uint8_t *from)
{
	put_be32(to, get_le32(from));
	put_be16(to + 4, get_le16(from + 4));
	put_be16(to + 6, get_le16(from + 6));
	memcpy(to + 8, from + 8, 8);
}

struct csv_vhd_id vhd_get_guid(const uint8_t *p)
{
	struct csv_vhd_id id;

	swap_guid(id.bytes, p);
	return id;
}

void vhd_put_guid(uint8_t *p, const struct csv_vhd_id *id)
{
	swap_guid(p, id->bytes);
}

static unsigned utf8_length(uint32_t c)
{
	return c < 0x80 ? 1 : c < 0x800 ? 2 : c < 0x10000 ? 3 : 4;
}

static uint32_t get_unit(const uint8_t *p, bool big_endian)
{
	return big_endian ? get_be16(p) : get_le16(p);
}

void vhd_from_utf16(const uint8_t *p, size_t len, bool big_endian, char *text, size_t room)
{
	static const uint8_t lead[] = { 0, 0, 0xc0, 0xe0, 0xf0 };
	size_t n = 0;

	for (size_t i = 0; i + 2 <= len && get_unit(p + i, big_endian); i += 2) {
		uint32_t c = get_unit(p + i, big_endian), low = i + 4 <= len ? get_unit(p + i + 2, big_endian) : 0;
		unsigned bytes;

		if ((c & 0xfc00) == 0xd800 && (low & 0xfc00) == 0xdc00) {
			c = 0x10000 + ((c & 0x3ff) << 10 | (low & 0x3ff));
			i += 2;
		}
		bytes = utf8_length(c);
		if (n + bytes >= room) {
			n = 0;
			break;
		}
		for (unsigned k = bytes - 1; k > 0; k--, c >>= 6)
			text[n + k] = (char)(0x80 | (c & 0x3f));
		text[n] = (char)(lead[bytes] | c);
		n += bytes;
	}
	text[n] = '\0';
}

static uint32_t next_char(const char **text)
{
	uint32_t c = (uint8_t)(*text)[0];
	unsigned bytes = c < 0x80 ? 1 : c < 0xe0 ? 2 : c < 0xf0 ? 3 : 4;

	++*text;
	if (bytes == 1)
		return c;
	if (c < 0xc0 || c > 0xf4)
		return NOT_UTF8;
	c &= 0x7fu >> bytes;
	for (unsigned i = 1; i < bytes; i++, ++*text) {
		if ((**text & 0xc0) != 0x80)
			return NOT_UTF8;
		c = c << 6 | (**text & 0x3f);
	}
	return utf8_length(c) == bytes && c <= 0x10ffff ? c : NOT_UTF8;
}

size_t vhd_to_utf16(const char *text, bool big_endian, uint8_t *p, size_t room)
{
	void (*put)(uint8_t *, uint16_t) = big_endian ? put_be16 : put_le16;
	size_t n = 0;

	for (; *text; n += 2) {
		uint32_t c = next_char(&text);

		if (c == NOT_UTF8 || n + (c > 0xffff ? 4 : 2) > room)
			return SIZE_MAX;
		if (c > 0xffff) {
			put(p + n, (uint16_t)(0xd800 | (c - 0x10000) >> 10));
			c = 0xdc00 | (c & 0x3ff);
			n += 2;
		}
		put(p + n, (uint16_t)c);
	}
	return n;
}

static locale_t unicode;

static void load_unicode(void)
{
	unicode = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
}

static uint32_t upper_case(uint32_t c)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	if (c < 0x80)
		return c >= 'a' && c <= 'z' ? c - 'a' + 'A' : c;
	pthread_once(&once, load_unicode);
	return unicode ? towupper_l(c, unicode) : c;
}

bool vhd_same_name(const char *a, const char *b)
{
	while (*a && *b) {
		uint32_t x = next_char(&a), y = next_char(&b);

		if (x == NOT_UTF8 || y == NOT_UTF8 || upper_case(x) != upper_case(y))
			return false;
	}
	return !*a && !*b;
}
