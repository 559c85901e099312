/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/vm/scope.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/files.h"
#include "lib/host/program.h"

/* cgroups(7): each line is "HIERARCHY:CONTROLLERS:PATH". */
bool csv_scope_name(pid_t thread, char vm[CSV_VMNAME_MAX + 1])
{
	if (!(csv_program_role_by_name(thread) & CSV_PROGRAMS_OF_VM))
		return false;
	csv_line_each(l, "/proc/%d/cgroup", (int)thread) {
		const char *path = strchr(l.text, '/');
		char id[10];
		int end = 0;

		if (path && sscanf(path, "/qemu.slice/%9[0-9].scope%n", id, &end) == 1 && end) {
			snprintf(vm, CSV_VMNAME_MAX + 1, "pve-%s", id);
			return true;
		}
	}
	return false;
}
