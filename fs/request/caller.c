/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/request/caller.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/loop.h"

#define TRIES 100
#define PAUSE_NS 1000000l

#define SETLKW64 14u /* what a 32-bit process says for F_SETLKW, with larger offsets */

/* One line of proc(5), "NUMBER ARGUMENT...", or "running". */
static bool read_syscall(pid_t thread, char *line, size_t size)
{
	char path[48];
	ssize_t n;
	int fd;

	snprintf(path, sizeof(path), "/proc/%d/syscall", (int)thread);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return false;
	n = read(fd, line, size - 1);
	close(fd);
	line[n > 0 ? n : 0] = 0;
	return n > 0;
}

bool csv_caller_is_process(pid_t thread)
{
	char line[256] = "";
	unsigned long cmd;

	for (int i = 0; thread > 0 && read_syscall(thread, line, sizeof(line)); i++) {
		struct timespec pause = { 0, PAUSE_NS };

		if (!strncmp(line, "running", 7) && i < TRIES) {
			csv_loop_leave();
			nanosleep(&pause, NULL);
			continue;
		}
		return sscanf(line, "%*d %*x %lx", &cmd) == 1 && (cmd == F_SETLKW || cmd == SETLKW64);
	}
	return false;
}

/* The mask of this name in proc(5)'s status; 0: unknown. */
static unsigned long long read_mask(pid_t thread, const char *name)
{
	unsigned long long mask = 0;
	char path[48], line[256];
	size_t n = strlen(name);
	FILE *f;

	snprintf(path, sizeof(path), "/proc/%d/status", (int)thread);
	f = thread > 0 ? fopen(path, "re") : NULL;
	if (!f)
		return 0;
	while (fgets(line, sizeof(line), f))
		if (!strncmp(line, name, n) && line[n] == ':')
			mask = strtoull(line + n + 1, NULL, 16);
	fclose(f);
	return mask;
}

bool csv_caller_is_fowner(pid_t thread)
{
	return read_mask(thread, "CapEff") >> CAP_FOWNER & 1;
}

bool csv_caller_is_killed(pid_t thread)
{
	return read_mask(thread, "SigPnd") >> (SIGKILL - 1) & 1;
}

/* The flags in /proc/PID/stat would show more signals, but reading that file waits for a process that is in exec(2). */
bool csv_caller_was_killed(pid_t thread, pid_t opener)
{
	bool gone = thread > 0 && kill(thread, 0) && errno == ESRCH;

	return read_mask(gone ? opener : thread, "ShdPnd") >> (SIGKILL - 1) & 1;
}
