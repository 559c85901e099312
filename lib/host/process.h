/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What /proc/PID/stat says about a process. */
#ifndef CSV_LIB_PROCESS_H
#define CSV_LIB_PROCESS_H

#include <stdint.h>
#include <sys/types.h>

struct csv_process {
	pid_t parent;   /* 0: it has none in this pid namespace */
	uint64_t start; /* in clock ticks since boot. A pid can be used again, but not with the same start */
	uint64_t guest_ticks; /* how long KVM has run a guest for it */
	bool ended;     /* it is a zombie without other threads, so its files are closed and its pidfd is readable */
};

/* False: there is no such process, and *p is zeroed. */
bool csv_process_read(pid_t pid, struct csv_process *p);
/* When a process started; 0: there is none. */
uint64_t csv_process_start(pid_t pid);
/* Whether the process that started at `start` still has this pid, and has not ended. */
bool csv_process_lives(pid_t pid, uint64_t start);
/* Whether the process is gone or has ended. False also if /proc cannot be read and the process exists. */
bool csv_process_has_ended(pid_t pid);

#endif
