/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The QMP monitor of a QEMU that another program has started, as its command line gives it. */
#ifndef CSV_LIB_VM_MONITOR_H
#define CSV_LIB_VM_MONITOR_H

#include <sys/types.h>

#define CSV_MONITOR_PATH_SIZE 108 /* unix(7) */

/* The absolute path of the last monitor that listens on a Unix socket.  False: there is none. */
bool csv_monitor_of(pid_t qemu, char path[CSV_MONITOR_PATH_SIZE]);

#endif
