/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Paths as text.  Nothing here looks one up. */
#ifndef CSV_LIB_PATH_H
#define CSV_LIB_PATH_H

#include <string.h>

/* Whether an absolute path is the directory or lies below it.  Only the root may end in a slash. */
static inline bool csv_path_is_below(const char *path, const char *dir)
{
	size_t length = strcmp(dir, "/") != 0 ? strlen(dir) : 0;

	return !strncmp(path, dir, length) && (!path[length] || path[length] == '/');
}

/* At most the last `max` bytes of a path, for a message.  They begin with a whole UTF-8 character. */
static inline const char *csv_path_tail(const char *path, size_t max)
{
	const char *at = path + (strlen(path) > max ? strlen(path) - max : 0);

	while ((*at & 0xc0) == 0x80)
		at++;
	return at;
}

#endif
