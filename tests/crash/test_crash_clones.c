/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: S1, S2, S3 */
/* Crashes while files share blocks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "scenarios.h"

CRASH_TEST(clones, .clones = true)
CRASH_TEST(last_owner, .clones = true)

CRASH_KINDS_TEST(600u, CRASH_K_CLONE, CRASH_K_COPY, CRASH_K_SETTLE)

int main(void)
{
	const struct CMUnitTest tests[] = { CRASH_UNIT(clones), CRASH_UNIT(last_owner), cmocka_unit_test(crash_kinds) };

	return cmocka_run_group_tests(tests, crash_kinds_setup, NULL);
}
