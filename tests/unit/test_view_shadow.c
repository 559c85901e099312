/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A handoff that continues after a crash of csvfs waits until the views have their changed tables (C5). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "fs/view/view_int.h"
#include "lib/base/thread.h"
#include "lib/shm/shm.h"

static struct csv_mount m;

static void leave_a_shadow(void)
{
	static const uint8_t page[4096];
	struct chain_file f = { .m = &m, .ref = { .ino = 1000, .gen = 1 } };
	struct csv_vhd_shadow shadow = { .len = sizeof(page) };

	assert_int_equal(csv_views_new(&m.views), CSV_OK);
	assert_int_equal(view_shadow_make(&f.base, page, &shadow), CSV_OK);
	assert_non_null(shadow.id);
	csv_views_free(m.views);
}

static void *quiet(void *err)
{
	*(enum csv_err *)err = csv_views_quiet(&m, NULL, 0, UINT64_MAX);
	return NULL;
}

static void test_handoff_waits_for_the_tables(void **state)
{
	enum csv_err err = CSV_INTERNAL;
	pthread_t handoff;

	assert_int_equal(csv_shm_create(), CSV_OK);
	leave_a_shadow();
	assert_int_equal(csv_views_new(&m.views), CSV_OK);
	assert_int_equal(csv_views_quiet(&m, NULL, 0, 1), CSV_TIMEOUT);
	assert_int_equal(csv_thread_start(&handoff, quiet, &err), 0);
	csv_views_take_over(&m);
	pthread_join(handoff, NULL);
	assert_int_equal(err, CSV_OK);
	csv_views_free(m.views);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_handoff_waits_for_the_tables) };

	return cmocka_run_group_tests(tests, NULL, NULL);
}
