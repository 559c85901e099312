/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/qemu.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/number.h"
#include "lib/program.h"
#include "lib/vmfile.h"

/* The name is compared first, because stat(2) on a disk of a hung volume would block. */
static bool has_open(const char *pid, const char *path, const struct stat *file)
{
	char dir_path[NAME_MAX + 16], target[PATH_MAX];
	const struct dirent *entry;
	bool found = false;
	DIR *dir;

	snprintf(dir_path, sizeof(dir_path), "/proc/%s/fd", pid);
	dir = opendir(dir_path);
	if (!dir)
		return false;
	while (!found && (entry = readdir(dir))) {
		ssize_t length = readlinkat(dirfd(dir), entry->d_name, target, sizeof(target));
		struct stat st;

		found = length == (ssize_t)strlen(path) && !memcmp(target, path, (size_t)length) &&
			!fstatat(dirfd(dir), entry->d_name, &st, 0) && st.st_dev == file->st_dev &&
			st.st_ino == file->st_ino;
	}
	closedir(dir);
	return found;
}

/* QEMU inherits the VM's lock file from the launcher, and keeps it open. */
pid_t csv_vm_qemu_pid(const char *run_dir, const char *vm)
{
	char path[CSV_VM_PATH_MAX], real[PATH_MAX];
	const struct dirent *entry;
	struct stat lock;
	pid_t found = 0;
	DIR *proc;

	if (!csv_vm_path(run_dir, vm, "lock", path) || !realpath(path, real) || stat(real, &lock))
		return 0;
	proc = opendir("/proc");
	while (proc && !found && (entry = readdir(proc))) {
		uint64_t pid;

		if (csv_number(entry->d_name, 1, INT_MAX, &pid) && csv_program_is_qemu((pid_t)pid) &&
		    has_open(entry->d_name, real, &lock))
			found = (pid_t)pid;
	}
	if (proc)
		closedir(proc);
	return found;
}

struct csv_qmp *csv_vm_monitor(const char *run_dir, const char *vm, char status[CSV_VM_STATUS_SIZE])
{
	char path[CSV_VM_PATH_MAX];
	struct csv_qmp *monitor;
	json_t *answer = NULL;
	const char *text;

	*status = 0;
	if (!csv_vm_path(run_dir, vm, CSV_VM_MONITOR, path) || csv_qmp_open(path, CSV_VM_MONITOR_MS, &monitor, NULL))
		return NULL;
	if (csv_qmp_run(monitor, "query-status", NULL, CSV_VM_MONITOR_MS, &answer, NULL)) {
		csv_qmp_close(monitor);
		return NULL;
	}
	text = json_string_value(json_object_get(answer, "status"));
	snprintf(status, CSV_VM_STATUS_SIZE, "%s", text ? text : "");
	json_decref(answer);
	return monitor;
}
