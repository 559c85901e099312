/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The agents mark each QEMU that they watch with a file RUN_DIR/ha/NAME.vm (ha/guest.py). It has pairs of words: the
 * pid and its start time, and then the volume's UUID and the mount id of each mount that QEMU uses.
 */
#include "lib/vm/ha_marks.h"

#include <dirent.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/pidfd.h>
#include <unistd.h>
#include <uuid/uuid.h>

#include "lib/base/files.h"
#include "lib/base/log.h"
#include "lib/host/process.h"
#include "lib/text/number.h"
#include "lib/vm/vmfile.h"

#define SUFFIX ".vm"

/* False unless the mark names this volume. */
static bool read_mark(const char *path, const char *volume, uint64_t *pid, uint64_t *start)
{
	char first[40], second[40];
	FILE *file = fopen(path, "re");
	bool valid, found = false;

	if (!file)
		return false;
	valid = fscanf(file, "%39s %39s", first, second) == 2 && csv_number(first, 2, INT_MAX, pid) &&
		csv_number(second, 0, UINT64_MAX, start);
	while (valid && !found && fscanf(file, "%39s %39s", first, second) == 2)
		found = !strcmp(first, volume);
	fclose(file);
	return found;
}

static bool kill_process(uint64_t pid, uint64_t start)
{
	int process = pidfd_open((pid_t)pid, 0);
	bool killed;

	if (process < 0)
		return false;
	killed = csv_process_start((pid_t)pid) == start && !pidfd_send_signal(process, SIGKILL, NULL, 0);
	close(process);
	return killed;
}

void csv_ha_end_vms(const char *run_dir, const uint8_t uuid[16], const char *name)
{
	char directory[CSV_VM_PATH_MAX], path[PATH_MAX], volume[UUID_STR_LEN];

	uuid_unparse_lower(uuid, volume);
	csv_dir_each(e, "%s", csv_ha_directory(run_dir, directory)) {
		const char *suffix = strrchr(e.name, '.');
		uint64_t pid, start;

		snprintf(path, sizeof(path), "%s/%s", directory, e.name);
		if (suffix && !strcmp(suffix, SUFFIX) && read_mark(path, volume, &pid, &start) &&
		    kill_process(pid, start))
			csv_warn("volume %s: the VM %.*s has been ended, because Pacemaker restarts it", name,
				 (int)(suffix - e.name), e.name);
	}
}
