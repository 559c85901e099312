/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/process.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Fields 3 (state), 4 (parent), 20 (threads), 22 (start) and 43 (guest time) of proc_pid_stat(5). */
#define SKIP_10 " %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s"
#define FIELDS                                                                                                         \
	") %c %d %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %u %*s %" SCNu64 SKIP_10 SKIP_10          \
	" %" SCNu64

bool csv_process_read(pid_t pid, struct csv_process *p)
{
	char path[32], text[1024], state;
	struct csv_process found = { 0 };
	const char *name_end;
	unsigned threads;
	ssize_t n;
	int fd;

	*p = (struct csv_process){ 0 };
	snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return false;
	n = read(fd, text, sizeof(text) - 1);
	close(fd);
	text[n > 0 ? n : 0] = 0;
	/* Field 2 is the name in parentheses. It may contain any character, also a parenthesis or a line break. */
	name_end = strrchr(text, ')');
	if (!name_end ||
	    sscanf(name_end, FIELDS, &state, &found.parent, &threads, &found.start, &found.guest_ticks) < 4)
		return false;
	found.ended = state == 'Z' && threads == 1;
	*p = found;
	return true;
}

uint64_t csv_process_start(pid_t pid)
{
	struct csv_process p;

	return csv_process_read(pid, &p) ? p.start : 0;
}

bool csv_process_lives(pid_t pid, uint64_t start)
{
	struct csv_process p;

	return start && csv_process_read(pid, &p) && p.start == start && !p.ended;
}

bool csv_process_has_ended(pid_t pid)
{
	struct csv_process p;

	return csv_process_read(pid, &p) ? p.ended : kill(pid, 0) && errno == ESRCH;
}
