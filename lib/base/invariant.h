/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * An invariant checker is a function named x_violation().  It changes nothing and returns the first rule that its
 * structure breaks, as text, or NULL.  Tests call it directly, and the product calls it through this macro.
 */
#ifndef CSV_LIB_INVARIANT_H
#define CSV_LIB_INVARIANT_H

#include "lib/base/log.h"

/* Like CSV_ASSERT, this stays on in production.  It logs the broken rule and aborts. */
#define CSV_ASSERT_NO(violation) \
	do { \
		const char *rule_ = (violation); \
		if (__builtin_expect(rule_ != NULL, 0)) \
			csv_assert_failed(rule_, __FILE__, __LINE__, __func__); \
	} while (0)

#endif
