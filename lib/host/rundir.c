/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/rundir.h"

#include <stdlib.h>

const char *csv_run_dir_setting(void)
{
	return getenv("CSV_RUN_DIR");
}

const char *csv_run_dir(const char *given)
{
	const char *dir = given ? given : csv_run_dir_setting();

	return dir && *dir ? dir : "/run/csvfs";
}
