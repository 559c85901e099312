/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The name of a container's raw view is the container's name and this suffix. */
#ifndef CSV_LIB_VIEW_NAME_H
#define CSV_LIB_VIEW_NAME_H

#include <string.h>

#define CSV_VIEW_SUFFIX "@raw"

/* The length of a name or path without the suffix; 0 if it has none. */
static inline size_t csv_view_stem(const char *name)
{
	size_t len = strlen(name), suffix = strlen(CSV_VIEW_SUFFIX);

	return len > suffix && !strcmp(name + len - suffix, CSV_VIEW_SUFFIX) ? len - suffix : 0;
}

#endif
