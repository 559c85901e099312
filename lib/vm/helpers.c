/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/vm/helpers.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/pidfd.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/vm/vmfile.h"

/* The lock is checked last, because it proves that the pid has not been reused. */
static int open_process(pid_t pid, const struct csv_dir *record)
{
	int process = pidfd_open(pid, 0), file = openat(record->fd, record->name, O_RDONLY | O_CLOEXEC);
	bool lives = file >= 0 && flock(file, LOCK_SH | LOCK_NB);

	if (file >= 0)
		close(file);
	if (!lives && process >= 0)
		close(process);
	return lives ? process : -1;
}

void csv_disk_helpers_each(const char *run_dir, const char *vm,
			   void (*fn)(void *arg, const struct csv_disk_helper *helper), void *arg)
{
	char folder[CSV_VM_PATH_MAX];

	if (!csv_vm_path(run_dir, vm, CSV_VM_HELPERS, folder))
		return;
	csv_dir_each(record, "%s", folder) {
		struct csv_disk_helper helper;
		char *rest;
		char lines[3][PATH_MAX] = { "", "", "" };
		size_t n = 0;

		if (*record.name == '.')
			continue;
		csv_line_each(l, "%s/%s", folder, record.name)
			if (n < 3)
				snprintf(lines[n++], PATH_MAX, "%.*s", (int)strcspn(l.text, "\n"), l.text);
		if (!n)
			continue;
		helper.problem = lines[1];
		helper.passes = strstr(lines[2], "passes");
		helper.pauses = strstr(lines[2], "pause");
		helper.frees_zeros = strchr(record.name, '.');
		helper.pid = (pid_t)strtol(lines[0], &rest, 10);
		helper.image = (int)strtol(rest, &rest, 10);
		helper.disk = rest + (*rest == ' ');
		helper.process = open_process(helper.pid, &record);
		fn(arg, &helper);
		if (helper.process >= 0)
			close(helper.process);
	}
}
