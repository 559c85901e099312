/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/vm/vmfile.h"

#include <stdio.h>
#include <string.h>

#include "lib/host/rundir.h"

bool csv_vm_path(const char *run_dir, const char *vm, const char *kind, char path[CSV_VM_PATH_MAX])
{
	if (!*vm || *vm == '.' || strchr(vm, '/'))
		return false;
	return snprintf(path, CSV_VM_PATH_MAX, "%s/vm/%s.%s", csv_run_dir(run_dir), vm, kind) < CSV_VM_PATH_MAX;
}

const char *csv_ha_directory(const char *run_dir, char path[CSV_VM_PATH_MAX])
{
	snprintf(path, CSV_VM_PATH_MAX, "%s/ha", csv_run_dir(run_dir));
	return path;
}
