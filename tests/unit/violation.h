/* SPDX-License-Identifier: GPL-2.0-or-later */
/* For tests of invariant checkers (lib/base/invariant.h). */
#ifndef CSV_TEST_VIOLATION_H
#define CSV_TEST_VIOLATION_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#define GOOD NULL
/* The checkers never follow a pointer, so this stands for any object. */
#define SOME ((void *)&(max_align_t){ 0 })

/* Fails unless `rule` contains `part`, or both are NULL.  `where` is the line or number of the case. */
static inline void expect_rule(size_t where, const char *part, const char *rule)
{
	if (part ? !rule || !strstr(rule, part) : rule != NULL)
		fail_msg("case %zu: %s", where, rule ? rule : "accepted");
}

#endif
