/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/statedir.h"

#include <stdio.h>
#include <stdlib.h>

const char *csv_state_path(const char *name, char path[CSV_STATE_PATH_MAX])
{
	const char *dir = getenv("CSV_STATE_DIR");

	snprintf(path, CSV_STATE_PATH_MAX, "%s/%s", dir && *dir ? dir : "/var/lib/csvfs", name);
	return path;
}
