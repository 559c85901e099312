/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/qemu.h"

#include <stdio.h>

#include "lib/text/json.h"
#include "lib/vm/vmfile.h"

struct csv_qmp *csv_vm_monitor(const char *run_dir, const char *vm, char status[CSV_VM_STATUS_SIZE])
{
	char path[CSV_VM_PATH_MAX];
	struct csv_qmp *monitor;
	json_t *answer = NULL;

	*status = 0;
	if (!csv_vm_path(run_dir, vm, CSV_VM_MONITOR, path) || csv_qmp_open(path, CSV_VM_MONITOR_MS, &monitor, NULL))
		return NULL;
	if (csv_qmp_run(monitor, "query-status", NULL, CSV_VM_MONITOR_MS, &answer, NULL)) {
		csv_qmp_close(monitor);
		return NULL;
	}
	snprintf(status, CSV_VM_STATUS_SIZE, "%s", csv_json_text(answer, "status"));
	json_decref(answer);
	return monitor;
}
