/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Whether a process of this host has a volume. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>
#include <cmocka.h>

#include "lib/host/host.h"

static const uint8_t volume[16] = { 1, 2, 3 };
static char dir[] = "/tmp/csv-host.XXXXXX", path[CSV_HOST_PATH_SIZE];

static int setup(void **state)
{
	assert_non_null(mkdtemp(dir));
	csv_host_path(dir, volume, path);
	return 0;
}

static int teardown(void **state)
{
	unlink(path);
	return rmdir(dir);
}

static void test_has(void **state)
{
	int fd;

	assert_false(csv_host_has(dir, volume)); /* nobody had it since the boot */
	fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	assert_true(fd >= 0);
	assert_false(csv_host_has(dir, volume));
	assert_int_equal(flock(fd, LOCK_SH | LOCK_NB), 0); /* a mount in a cluster */
	assert_true(csv_host_has(dir, volume));
	assert_true(csv_host_has(dir, volume));
	assert_int_equal(flock(fd, LOCK_EX | LOCK_NB), 0);
	assert_true(csv_host_has(dir, volume));
	close(fd);
	assert_false(csv_host_has(dir, volume));
}

static void test_cannot_be_told(void **state)
{
	assert_true(csv_host_has("/dev/null", volume));
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_has), cmocka_unit_test(test_cannot_be_told) };

	return cmocka_run_group_tests_name("what this host has", tests, setup, teardown);
}
