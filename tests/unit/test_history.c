/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The file of migrations: added to by several at once, cut off, grown too long. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "migrate/source/history.h"

static char dir[64], path[128];

static int begin(void **state)
{
	snprintf(dir, sizeof(dir), "/tmp/csv-history-XXXXXX");
	if (!mkdtemp(dir) || setenv("CSV_STATE_DIR", dir, 1))
		return -1;
	snprintf(path, sizeof(path), "%s/migrations.jsonl", dir);
	return 0;
}

static int end(void **state)
{
	unlink(path);
	return rmdir(dir);
}

static enum csv_err add(const char *vm, int n)
{
	json_t *o = json_pack("{s:s, s:i}", "vm", vm, "n", n);
	enum csv_err err = csv_history_add(o);

	json_decref(o);
	return err;
}

static size_t count(const char *vm)
{
	json_t *list = json_array();
	size_t n;

	assert_int_equal(csv_history_read(list, vm), CSV_OK);
	n = json_array_size(list);
	json_decref(list);
	return n;
}

static void test_add(void **state)
{
	assert_int_equal(count(NULL), 0);
	assert_int_equal(add("a", 1), CSV_OK);
	assert_int_equal(add("b", 2), CSV_OK);
	assert_int_equal(add("a", 3), CSV_OK);
	assert_int_equal(count(NULL), 3);
	assert_int_equal(count("a"), 2);
	assert_int_equal(count("c"), 0);
}

static void test_once(void **state)
{
	static const char *const ids[] = { "12ab", "2a", "12ab" };

	for (unsigned i = 0; i < 3; i++) {
		json_t *o = json_pack("{s:s, s:s}", "vm", "a", "id", ids[i]);

		assert_int_equal(csv_history_add(o), CSV_OK);
		json_decref(o);
	}
	assert_int_equal(count("a"), 2);
}

/* As a power cut leaves it. */
static void test_cut_off(void **state)
{
	int fd;

	assert_int_equal(add("a", 1), CSV_OK);
	fd = open(path, O_WRONLY | O_APPEND);
	assert_int_equal(write(fd, "{\"vm\": \"a\", \"fr", 15), 15);
	close(fd);
	assert_int_equal(count("a"), 1);
	assert_int_equal(add("a", 2), CSV_OK);
	assert_int_equal(count("a"), 2);
}

static void test_several(void **state)
{
	int status;

	for (int i = 0; i < 4; i++) {
		pid_t pid = fork();

		assert_true(pid >= 0);
		for (int n = 0; !pid && n < 50; n++)
			if (add("a", n))
				_exit(1);
		if (!pid)
			_exit(0);
	}
	for (int i = 0; i < 4; i++)
		assert_true(wait(&status) > 0 && status == 0);
	assert_int_equal(count("a"), 200);
}

static void test_trimmed(void **state)
{
	static char line[1 << 16];
	struct stat st;
	int fd = open(path, O_WRONLY | O_CREAT, 0600);

	snprintf(line, sizeof(line), "{\"vm\": \"old\", \"x\": \"%*s\"}", (int)sizeof(line) - 30, "");
	for (int i = 0; i < 65; i++)
		dprintf(fd, "%s\n", line);
	close(fd);
	assert_int_equal(add("new", 1), CSV_OK);
	assert_int_equal(count("new"), 1);
	assert_in_range(count("old"), 30, 34);
	assert_int_equal(stat(path, &st), 0);
	assert_int_equal(st.st_mode & 0777, 0600);
}

static void test_errors(void **state)
{
	setenv("CSV_STATE_DIR", "/nonexistent", 1);
	assert_int_equal(add("a", 1), CSV_NOENT);
	assert_int_equal(count(NULL), 0);
	setenv("CSV_STATE_DIR", dir, 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_add, begin, end),
		cmocka_unit_test_setup_teardown(test_once, begin, end),
		cmocka_unit_test_setup_teardown(test_cut_off, begin, end),
		cmocka_unit_test_setup_teardown(test_several, begin, end),
		cmocka_unit_test_setup_teardown(test_trimmed, begin, end),
		cmocka_unit_test_setup_teardown(test_errors, begin, end),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
