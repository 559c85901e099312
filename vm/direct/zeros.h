/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gives back the memory that a migration makes resident by merely reading it. */
#ifndef CSV_VM_DIRECT_ZEROS_H
#define CSV_VM_DIRECT_ZEROS_H

#include <sys/types.h>

enum migration { MIGRATION_NONE, MIGRATION_ARRIVES, MIGRATION_LEAVES };

/* Says what QEMU does from now on.  A thread works during a migration, and for a moment after it. */
void zeros_follow(pid_t qemu, enum migration migration);

#endif
