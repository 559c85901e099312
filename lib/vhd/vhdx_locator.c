/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The parent locator of a VHDX: pairs of a key and a value in UTF-16 (MS-VHDX 2.6.2.6). */
#include <stdio.h>

#include "lib/vhd/vhdx.h"

enum { LOCATOR_COUNT = 18, LOCATOR_FIRST = 20 };
enum { PAIR_KEY_OFF = 0, PAIR_VALUE_OFF = 4, PAIR_KEY_LEN = 8, PAIR_VALUE_LEN = 10, PAIR_SIZE = 12 };
enum key { LINKAGE, LINKAGE2, RELATIVE, ABSOLUTE, VOLUME, KEYS };

#define SHORT_TEXT 40 /* holds a key, or a GUID in braces */

static const char *const keys[KEYS] = { "parent_linkage", "parent_linkage2", "relative_path", "absolute_win32_path",
					"volume_path" };
static const struct csv_vhd_id locator_type = { { 0xb0, 0x4a, 0xef, 0xb7, 0xd1, 0x9e, 0x4a, 0x81, 0xb7, 0x89, 0x25,
						  0xb8, 0xe9, 0x44, 0x59, 0x13 } };

static bool decode_text(const uint8_t *item, size_t len, uint64_t off, size_t text_len, char *text, size_t room)
{
	if (!lies_below(off, text_len, len))
		return false;
	vhd_from_utf16(item + off, text_len, false, text, room);
	return true;
}

enum csv_err vhdx_locator_decode(struct csv_vhd *d, const uint8_t *item, size_t len, struct csv_why *why)
{
	struct csv_vhd_link *link = &d->h.link;
	char id[SHORT_TEXT] = "", id2[SHORT_TEXT] = "", key[SHORT_TEXT];
	char *values[KEYS] = { id, id2, link->relative, link->absolute, link->other };
	struct csv_vhd_id type;

	if (len < LOCATOR_FIRST || !lies_below(LOCATOR_FIRST, get_le16(item + LOCATOR_COUNT) * PAIR_SIZE, len))
		return vhd_damaged(d, why, "the parent locator is too short");
	type = vhd_get_guid(item);
	if (!same_id(&type, &locator_type))
		return vhd_fail(d, why, CSV_FEATURE, "", "the parent locator has the unknown type %s",
				csv_vhd_id_text(&type, id));
	for (unsigned i = 0; i < get_le16(item + LOCATOR_COUNT); i++) {
		const uint8_t *pair = item + LOCATOR_FIRST + i * PAIR_SIZE;
		bool ok = decode_text(item, len, get_le32(pair + PAIR_KEY_OFF), get_le16(pair + PAIR_KEY_LEN), key,
				      sizeof(key));

		for (unsigned k = 0; ok && k < KEYS; k++)
			if (!strcmp(key, keys[k]))
				ok = decode_text(item, len, get_le32(pair + PAIR_VALUE_OFF),
						 get_le16(pair + PAIR_VALUE_LEN), values[k],
						 k < RELATIVE ? SHORT_TEXT : CSV_VHD_PATH_MAX);
		if (!ok)
			return vhd_damaged(d, why, "an entry of the parent locator lies outside it");
	}
	if (!vhd_id_parse(id, &link->id) || (*id2 && !vhd_id_parse(id2, &link->id2)))
		return vhd_damaged(d, why, "the parent locator has no valid parent_linkage");
	return CSV_OK;
}

/* The paths of a link are valid UTF-8, and the longest ones fit in VHDX_LOCATOR_MAX. */
static size_t encode_text(const char *text, uint8_t *item, size_t at, uint8_t *off_field, uint8_t *len_field)
{
	size_t len = vhd_to_utf16(text, false, item + at, VHDX_LOCATOR_MAX - at);

	put_le32(off_field, at);
	put_le16(len_field, len);
	return at + len;
}

size_t vhdx_locator_encode(const struct csv_vhd_link *link, uint8_t *item)
{
	char id[SHORT_TEXT], id2[SHORT_TEXT] = "", text[CSV_VHD_ID_TEXT];
	const char *values[KEYS] = { id, id2, link->relative, link->absolute, link->other };
	uint8_t *pair = item + LOCATOR_FIRST;
	unsigned count = 0;
	size_t at;

	snprintf(id, sizeof(id), "{%s}", csv_vhd_id_text(&link->id, text));
	if (!all_zero(&link->id2, sizeof(link->id2)))
		snprintf(id2, sizeof(id2), "{%s}", csv_vhd_id_text(&link->id2, text));
	for (unsigned k = 0; k < KEYS; k++)
		count += *values[k] != '\0';
	vhd_put_guid(item, &locator_type);
	put_le16(item + LOCATOR_COUNT, count);
	at = LOCATOR_FIRST + count * PAIR_SIZE;
	for (unsigned k = 0; k < KEYS; k++) {
		if (!*values[k])
			continue;
		at = encode_text(keys[k], item, at, pair + PAIR_KEY_OFF, pair + PAIR_KEY_LEN);
		at = encode_text(values[k], item, at, pair + PAIR_VALUE_OFF, pair + PAIR_VALUE_LEN);
		pair += PAIR_SIZE;
	}
	return at;
}
