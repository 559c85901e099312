/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm node reload, for csvlockd.  The supervisor gives the new program a trial run, ends its child in order, and
 * executes the new program, so the service manager sees no restart.  The mounts declare their locks to the new child
 * (L3).  If that child does not come up, the supervisor executes the old program again.
 */
#ifndef CSV_LOCKD_RELOAD_H
#define CSV_LOCKD_RELOAD_H

#include "lockd/daemon/supervise.h"

/* At the start of the program.  True: a reload has executed it. */
bool csv_lockd_reload_begin(void);
/* Makes the supervisor take requests. */
void csv_lockd_reload_offer(struct csv_supervised *s, const char *run_dir, unsigned reattach_ms);
/* In the supervisor's child: closes what belongs to the supervisor. */
void csv_lockd_reload_forget(void);
/* At the end of the program.  Returns its exit code, unless another program is to run. */
int csv_lockd_reload_end(int code, char **argv);
/* The trial run (trial.c).  Returns its exit code. */
int csv_lockd_reload_trial(void);

#endif
