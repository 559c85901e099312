/* SPDX-License-Identifier: GPL-2.0-or-later */
/* umount(2) returns before csvfs has emptied its journal and closed the LUN. Commands that need the LUN wait for that. */
#ifndef CSV_TOOLS_ENDING_H
#define CSV_TOOLS_ENDING_H

#include <sys/types.h>

/* Whether a process (its name in /proc) runs csvfs, also one that an upgrade has replaced. */
bool csv_process_is_csvfs(const char *pid);
/* Whether one of the process's arguments is exactly `word`. */
bool csv_process_has_argument(const char *pid, const char *word);
/* Whether a csvfs has a FUSE connection that the kernel is not known to have ended. */
bool csv_process_has_connection(pid_t pid, int pidfd);

/* Waits until no csvfs of this LUN is left whose mount is gone, at most timeout_ms for each. Others are not waited for. */
void csv_wait_for_ending_csvfs(const char *lun, int timeout_ms);

#endif
