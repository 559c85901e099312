/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the members of a JSON object.  As in jansson, `o` may be NULL or of another type. */
#ifndef CSV_LIB_JSON_H
#define CSV_LIB_JSON_H

#include <jansson.h>
#include <string.h>

/* NULL if the member is missing or no string. */
static inline const char *csv_json_string(const json_t *o, const char *key)
{
	return json_string_value(json_object_get(o, key));
}

/* The same with "" in place of NULL. */
static inline const char *csv_json_text(const json_t *o, const char *key)
{
	return csv_json_string(o, key) ?: "";
}

static inline bool csv_json_is(const json_t *o, const char *key, const char *text)
{
	return !strcmp(csv_json_text(o, key), text);
}

/* 0 if the member is missing or no integer. */
static inline json_int_t csv_json_int(const json_t *o, const char *key)
{
	return json_integer_value(json_object_get(o, key));
}

/* The first object of an array whose member has this text, or NULL. */
static inline json_t *csv_json_find(const json_t *list, const char *key, const char *text)
{
	for (size_t i = 0; i < json_array_size(list); i++)
		if (csv_json_is(json_array_get(list, i), key, text))
			return json_array_get(list, i);
	return NULL;
}

#endif
