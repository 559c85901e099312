/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The state of a guest that has just been migrated to this node. */
#ifndef CSV_QEMU_GUEST_H
#define CSV_QEMU_GUEST_H

#include "csv/err.h"

/*
 * OK: QEMU has loaded the guest and, with `resume`, runs it; a guest that QEMU has paused is then resumed.  IO: not so,
 * or not yet, and *why tells.  Other errors: the monitor is missing or in use.
 */
enum csv_err csv_guest_check(const char *monitor, bool resume, struct csv_why *why);

#endif
