/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A descriptor that carries a VM's name to all processes that inherit it, also to those whose parent has ended.  It is
 * an empty memfd of root with the name in its own, so no other user can make one.
 */
#ifndef CSV_LIB_VM_BADGE_H
#define CSV_LIB_VM_BADGE_H

#include <sys/types.h>

#include "csv/limits.h"

/* Gives the calling process the badge, if it can. */
void csv_badge_wear(const char *vm);
/* False: the thread's process has none.  This sends no request to any filesystem. */
bool csv_badge_read(pid_t thread, char vm[CSV_VMNAME_MAX + 1]);

#endif
