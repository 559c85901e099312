/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/source/blocked.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/text/json.h"
#include "lib/vm/qcow2_header.h"

#define QCOW2_DIRTY 1u	 /* an incompatible feature: lazy refcounts are out of date */
#define QCOW2_BITMAPS 1u /* an autoclear feature */

/* proc_pid_syscall(5).  -1: the thread runs, or is in no system call. */
static long call_of(pid_t pid, pid_t thread)
{
	char line[32];
	long call;

	csv_read_line(line, sizeof(line), "/proc/%d/task/%d/syscall", (int)pid, (int)thread);
	return sscanf(line, "%ld", &call) == 1 ? call : -1;
}

static uint64_t sleeps_of(pid_t pid, pid_t thread)
{
	unsigned long long count = 0;

	csv_line_each(l, "/proc/%d/task/%d/status", (int)pid, (int)thread)
		if (sscanf(l.text, "voluntary_ctxt_switches: %llu", &count) == 1)
			break;
	return count;
}

/* QEMU sends a migration with sendmsg to a socket, and with writev to a pipe. */
uint64_t csv_blocked_state(pid_t qemu)
{
	if (call_of(qemu, qemu) != SYS_futex)
		return 0;
	csv_dir_each(thread, "/proc/%d/task", (int)qemu) {
		long call = thread.pid ? call_of(qemu, thread.pid) : -1;

		if (call == SYS_sendmsg || call == SYS_writev)
			return sleeps_of(qemu, qemu) + sleeps_of(qemu, thread.pid);
	}
	return 0;
}

static bool is_listed(pid_t qemu, const char *fd, const json_t *files)
{
	unsigned long long inode = 0;

	csv_line_each(l, "/proc/%d/fdinfo/%s", (int)qemu, fd)
		if (sscanf(l.text, "ino: %llu", &inode) == 1)
			break;
	for (size_t i = 0; i < json_array_size(files); i++)
		if ((unsigned long long)csv_json_int(json_array_get(files, i), "inode") == inode)
			return true;
	return false;
}

/* A file that cannot be read counts too. */
static bool has_pending_tables(const char *path)
{
	struct {
		struct csv_qcow2_header start;
		uint64_t compatible, autoclear;
	} header = { 0 };
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	bool was_read = fd >= 0 && pread(fd, &header, sizeof(header), 0) >= 0;

	if (fd >= 0)
		close(fd);
	if (memcmp(header.start.magic, CSV_QCOW2_MAGIC, sizeof(header.start.magic)) != 0 ||
	    be32toh(header.start.version) < 3)
		return !was_read;
	return csv_qcow2_incompatible(&header.start) & QCOW2_DIRTY || be64toh(header.autoclear) & QCOW2_BITMAPS;
}

bool csv_blocked_writes_later(pid_t qemu, const json_t *files)
{
	csv_dir_each(fd, "/proc/%d/fd", (int)qemu) {
		char path[32 + NAME_MAX];
		struct stat st;

		snprintf(path, sizeof(path), "/proc/%d/fd/%s", (int)qemu, fd.name);
		if (is_listed(qemu, fd.name, files) && !stat(path, &st) && S_ISREG(st.st_mode) &&
		    has_pending_tables(path))
			return true;
	}
	return false;
}
