/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The kernel unmaps a process's memory before it closes its files or runs its next program.  With the guests' memory
 * mapped, a crash or a reload would pause the mount for seconds.  So the process csv-teardown shares csvfs's address
 * space and ends just after csvfs, which makes the unmapping its work.
 */
#ifndef CSV_DIRECT_TEARDOWN_H
#define CSV_DIRECT_TEARDOWN_H

/* Starts that process, unless it runs.  A failure is logged.  One thread at a time. */
void teardown_defer(void);

#endif
