/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * For LD_PRELOAD. The program reads a wall clock that is an hour ahead of the kernel's. Each of its waits by that
 * clock then lasts an hour longer, as if the clock had been set back right after the program read it.
 */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now)
{
	int failed = (int)syscall(SYS_clock_gettime, clock, now);

	if (!failed && clock == CLOCK_REALTIME)
		now->tv_sec += 3600;
	return failed;
}
