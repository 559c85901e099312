/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the command line says about a QEMU or swtpm that another program has started. */
#ifndef CSV_LIB_VM_MONITOR_H
#define CSV_LIB_VM_MONITOR_H

#include <sys/types.h>

#define CSV_MONITOR_PATH_SIZE 108 /* unix(7) */

/* The absolute path of the last monitor that listens on a Unix socket.  False: there is none. */
bool csv_monitor_of(pid_t qemu, char path[CSV_MONITOR_PATH_SIZE]);
/* The absolute path of the file in which swtpm keeps its state.  False: it uses a folder, or the path is too long. */
bool csv_tpm_state_of(pid_t swtpm, char path[CSV_MONITOR_PATH_SIZE]);

#endif
