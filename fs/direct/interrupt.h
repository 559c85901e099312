/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Signals the eventfd that interrupts a guest, in a way that its QEMU cannot block (D1). */
#ifndef CSV_DIRECT_INTERRUPT_H
#define CSV_DIRECT_INTERRUPT_H

#include "csv/err.h"

struct interrupt;

/* It takes `fd` over, also if it fails.  NOMEM. */
enum csv_err interrupt_open(int fd, struct interrupt **out);
/* Any thread. */
void interrupt_send(struct interrupt *i);
/* NULL is allowed. */
void interrupt_close(struct interrupt *i);

#endif
