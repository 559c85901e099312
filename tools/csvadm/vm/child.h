/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs the programs that csvadm vm needs: the launcher, qemu-img and QEMU. */
#ifndef CSV_TOOLS_VM_CHILD_H
#define CSV_TOOLS_VM_CHILD_H

#include <signal.h>

#include "csv/err.h"

struct csv_child {
	int timeout_ms;			   /* 0: none */
	const volatile sig_atomic_t *stop; /* the program is killed when this is set; may be NULL */
	/* Results. */
	int status;	/* its exit code, or 128 + the signal that ended it */
	char last[512]; /* the last line of its standard output and standard error */
};

/* OK: the program has ended by itself, with any status. TIMEOUT, INTR: it was killed. IO: it cannot be started. */
enum csv_err csv_child_run(const char *const argv[], struct csv_child *child, struct csv_why *why);

#endif
