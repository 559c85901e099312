/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lets the source's QEMU finish a migration although the destination has stopped reading. */
#ifndef CSV_SOURCE_BACKLOG_H
#define CSV_SOURCE_BACKLOG_H

#include <sys/types.h>

/* The migration must have its connection already.  A failure is logged. */
void csv_backlog_allow(pid_t qemu);

#endif
