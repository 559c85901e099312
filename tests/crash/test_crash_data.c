/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: J3 */
/* Crashes in the middle of changes of file data and extent maps. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "scenarios.h"

CRASH_TEST(overwrite, 0)
CRASH_TEST(append, 0)
CRASH_TEST(truncate, 0)
CRASH_TEST(fragments, 0)
CRASH_TEST(convert, 0)
CRASH_TEST(free_reuse, .blocks = 2048)
CRASH_TEST(forged_header, .blocks = 2048)
CRASH_TEST(falloc, 0)
CRASH_TEST(o_append, 0)
CRASH_TEST(neighbours, 0)
CRASH_TEST(synced_writes, .slow = true)

CRASH_KINDS_TEST(2000u, CRASH_K_OVERWRITE, CRASH_K_FILL, CRASH_K_EXTEND, CRASH_K_APPEND, CRASH_K_NEIGHBOURS,
		 CRASH_K_TRUNCATE, CRASH_K_ALLOCATE, CRASH_K_ALLOCATE_KEEP, CRASH_K_PUNCH, CRASH_K_ZERO_RANGE,
		 CRASH_K_RECOVER)

int main(void)
{
	const struct CMUnitTest tests[] = {
		CRASH_UNIT(overwrite), CRASH_UNIT(append),     CRASH_UNIT(truncate),	  CRASH_UNIT(fragments),
		CRASH_UNIT(convert),   CRASH_UNIT(free_reuse), CRASH_UNIT(forged_header), CRASH_UNIT(falloc),
		CRASH_UNIT(o_append),  CRASH_UNIT(neighbours), CRASH_UNIT(synced_writes), cmocka_unit_test(crash_kinds),
	};

	return cmocka_run_group_tests(tests, crash_kinds_setup, NULL);
}
