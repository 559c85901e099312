/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Protects a daemon that other processes' I/O depends on when the host runs out of memory. */
#ifndef CSV_LIB_PROTECT_H
#define CSV_LIB_PROTECT_H

/*
 * Exempts the process from the OOM killer, and keeps its allocations from waiting for I/O that it has to serve itself
 * (PR_SET_IO_FLUSHER in prctl(2)). Call it before any thread starts. Children inherit both settings.
 * Returns false if they are not permitted: they need CAP_SYS_RESOURCE.
 */
bool csv_protect_self(void);

/* Gives up both settings. For a child that is about to run a VM. */
void csv_unprotect_self(void);

#endif
