/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/disk/lineage.h"

#include <string.h>

#define TAG 4 /* bytes */
enum { VERSION_AT = 6, FIRST_AT = 8, PARENT_AT = 12 };

static bool is_copy(const uint8_t uuid[16])
{
	return uuid[VERSION_AT] >> 4 == 8;
}

static void tag_of_first(const uint8_t uuid[16], uint8_t tag[TAG])
{
	memcpy(tag, is_copy(uuid) ? uuid + FIRST_AT : uuid, TAG);
	tag[0] = (tag[0] & 0x3f) | 0x80;
}

void csv_uuid_for_copy(struct csv_env *env, uint8_t uuid[16])
{
	uint8_t made[16];

	csv_uuid_make(env, made);
	made[VERSION_AT] = (made[VERSION_AT] & 0x0f) | 0x80;
	tag_of_first(uuid, made + FIRST_AT);
	memcpy(made + PARENT_AT, uuid, TAG);
	memcpy(uuid, made, sizeof(made));
}

enum csv_lineage csv_uuid_lineage(const uint8_t copy[16], const uint8_t original[16])
{
	uint8_t first[TAG];

	tag_of_first(original, first);
	if (!is_copy(copy) || memcmp(copy + FIRST_AT, first, TAG) != 0)
		return CSV_LINEAGE_NONE;
	if (!memcmp(copy + PARENT_AT, original, TAG))
		return CSV_LINEAGE_DIRECT;
	return is_copy(original) ? CSV_LINEAGE_NONE : CSV_LINEAGE_INDIRECT;
}
