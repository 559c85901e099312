/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * For LD_PRELOAD. The program reads a wall clock that is an hour ahead of the kernel's. Each of its waits by that
 * clock then lasts an hour longer, as if the clock had been set back right after the program read it.
 * CLOCK_AHEAD_S gives another number of seconds.
 */
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now)
{
	int failed = (int)syscall(SYS_clock_gettime, clock, now);
	const char *ahead = getenv("CLOCK_AHEAD_S");

	if (!failed && clock == CLOCK_REALTIME)
		now->tv_sec += ahead ? strtol(ahead, NULL, 10) : 3600;
	return failed;
}
