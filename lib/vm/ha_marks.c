/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The agents mark each QEMU that they watch with a file RUN_DIR/ha/NAME.vm (ha/guest.py). It has pairs of words: the
 * pid and its start time, and then the volume's UUID and the mount id of each mount that QEMU uses.
 */
#include "lib/vm/ha_marks.h"

#include <dirent.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/pidfd.h>
#include <unistd.h>
#include <uuid/uuid.h>

#include "lib/base/files.h"
#include "lib/base/log.h"
#include "lib/host/config.h"
#include "lib/host/holders.h"
#include "lib/host/process.h"
#include "lib/host/program.h"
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

/* A mistake elsewhere in the file must not leave the VMs running, so the setting counts if its line was reached. */
static bool kills_lost_vms(void)
{
	struct csv_config config;

	csv_config_read(NULL, &config, NULL, NULL, NULL);
	return config.kill_lost_vms;
}

/* The start time is read first, so that what is found belongs to the process that gets the signal. */
void csv_end_lost_vms(dev_t device, int connection, const char *name)
{
	struct pollfd ended = { .fd = connection };
	char guest[CSV_VMNAME_MAX + 1];

	if (!kills_lost_vms())
		return;
	csv_dir_each(p, "/proc") {
		uint64_t start = p.pid ? csv_process_start(p.pid) : 0;

		if (!start || !csv_program_is_qemu(p.pid) || !csv_process_has_disk(p.pid, device) || poll(&ended, 1, 0))
			continue;
		csv_program_guest_name(p.pid, guest);
		if (kill_process((uint64_t)p.pid, start))
			csv_warn("volume %s: the VM %s (process %d) has been ended, because it has lost a disk "
				 "(kill_lost_vms)",
				 name, *guest ? guest : "without a name", (int)p.pid);
	}
}
