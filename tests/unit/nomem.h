/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lets the n-th allocation of a thread fail. For programs that are linked with --wrap for each of these (tests.mk). */
#ifndef CSV_TESTS_NOMEM_H
#define CSV_TESTS_NOMEM_H

#include <stdbool.h>

/* The n-th allocation from here on that this thread makes through malloc, calloc, realloc, aligned_alloc or strdup; 1: the next. */
void nomem_arm(unsigned n);
/* From here on none fails. Whether one did. */
bool nomem_disarm(void);
/* Allocations since the last nomem_arm(), if fewer than its n. */
unsigned nomem_count(void);

#endif
