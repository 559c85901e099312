/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/vmfile.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char *run_directory(const char *run_dir)
{
	const char *env = getenv("CSV_RUN_DIR");

	return run_dir ? run_dir : env && *env ? env : "/run/csvfs";
}

bool csv_vm_path(const char *run_dir, const char *vm, const char *kind, char path[CSV_VM_PATH_MAX])
{
	if (!*vm || *vm == '.' || strchr(vm, '/'))
		return false;
	return snprintf(path, CSV_VM_PATH_MAX, "%s/vm/%s.%s", run_directory(run_dir), vm, kind) < CSV_VM_PATH_MAX;
}

const char *csv_ha_directory(const char *run_dir, char path[CSV_VM_PATH_MAX])
{
	snprintf(path, CSV_VM_PATH_MAX, "%s/ha", run_directory(run_dir));
	return path;
}
