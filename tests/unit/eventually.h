/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef TESTS_UNIT_EVENTUALLY_H
#define TESTS_UNIT_EVENTUALLY_H

#include <unistd.h>

/* Enough for a busy machine, and less than the time-outs of 30 s and more that must not be what ends a wait. */
#define PATIENCE_MS 20000

/* Waits for what other threads do. */
#define EVENTUALLY(cond) \
	do { \
		for (int ms = 0; !(cond) && ms < PATIENCE_MS; ms++) \
			usleep(1000); \
		assert_true(cond); \
	} while (0)

#endif
