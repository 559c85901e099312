/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A QEMU that waits for its migration's destination, and meanwhile answers nothing on its monitor. */
#ifndef CSV_MIGRATE_BLOCKED_H
#define CSV_MIGRATE_BLOCKED_H

#include <jansson.h>
#include <stdint.h>
#include <sys/types.h>

/*
 * 0 unless QEMU's main thread sleeps on a lock, and another thread sleeps in a call that sends.  Otherwise a number that
 * changes whenever one of them has woken up.
 */
uint64_t csv_blocked_state(pid_t qemu);
/* Whether QEMU will write one of a handoff's `files` when it inactivates them, although it has flushed them. */
bool csv_blocked_writes_later(pid_t qemu, const json_t *files);

#endif
