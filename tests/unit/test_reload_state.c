/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The saved state of a reload, as an earlier and a later version read it (R2). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "lib/shm/state.h"

struct row {
	uint64_t id;
	char name[8];
	uint32_t added;
};

static const struct csv_column columns[] = {
	{ "added", offsetof(struct row, added), 4 },
	{ "id", offsetof(struct row, id), 8 },
	{ "name", offsetof(struct row, name), 8 },
};
static const struct csv_column short_name[] = { { "id", offsetof(struct row, id), 8 },
						{ "name", offsetof(struct row, name), 4 } };
static const struct csv_table later = { "row", sizeof(struct row), columns, 3, false };
static const struct csv_table earlier = { "row", sizeof(struct row), short_name, 2, false };
static const struct csv_table other = { "other", sizeof(struct row), columns, 3, false };
static const struct csv_table optional = { "optional", sizeof(struct row), columns, 3, true };

static struct csv_why why;

static enum csv_err copy_row(void *arg, void *row)
{
	*(struct row *)arg = *(struct row *)row;
	return CSV_OK;
}

/* One version writes the row, `cut` bytes of the file are lost, and another version reads it. */
static enum csv_err pass(const struct csv_table *from, const struct csv_table *to, struct row *row, size_t cut)
{
	struct csv_state s = { 0 };
	enum csv_err err;
	int fd;

	csv_state_put(&s, from, row);
	assert_int_equal(csv_state_to_file(&s, &fd), CSV_OK);
	assert_int_equal(ftruncate(fd, (off_t)(s.size - cut)), 0);
	csv_state_free(&s);
	memset(row, 0xff, sizeof(*row));
	csv_why_init(&why);
	err = csv_state_from_file(&s, fd, &why);
	if (!err)
		err = csv_state_each(&s, to, copy_row, row);
	if (!err)
		err = csv_state_check_used(&s);
	csv_state_free(&s);
	close(fd);
	return err;
}

static void test_versions_read_each_other(void **state)
{
	struct row row = { 7, "abc", 9 };

	assert_int_equal(pass(&earlier, &later, &row, 0), CSV_OK);
	assert_int_equal(row.added, 0);
	assert_int_equal(pass(&later, &earlier, &row, 0), CSV_OK);
	assert_int_equal(row.id, 7);
	assert_string_equal(row.name, "abc");
}

/* Safety rules: R2 */
static void test_unknown_state_is_refused(void **state)
{
	assert_int_equal(pass(&later, &earlier, &(struct row){ .added = 1 }, 0), CSV_FEATURE);
	assert_non_null(strstr(why.text, "row.added"));
	assert_int_equal(pass(&later, &earlier, &(struct row){ .name = "longer" }, 0), CSV_FEATURE);
	assert_int_equal(pass(&other, &later, &(struct row){ .id = 1 }, 0), CSV_FEATURE);
	assert_int_equal(pass(&other, &later, &(struct row){ 0 }, 0), CSV_OK);
}

static void test_optional_table_is_read_or_ignored(void **state)
{
	struct row row = { .id = 7 };

	assert_int_equal(pass(&optional, &optional, &row, 0), CSV_OK);
	assert_int_equal(row.id, 7);
	assert_int_equal(pass(&optional, &later, &row, 0), CSV_OK);
}

static void test_truncated_state_is_refused(void **state)
{
	for (size_t cut = 1; cut < 200; cut++)
		assert_int_equal(pass(&later, &later, &(struct row){ .id = 1 }, cut), CSV_DAMAGED);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_versions_read_each_other),
		cmocka_unit_test(test_unknown_state_is_refused),
		cmocka_unit_test(test_optional_table_is_read_or_ignored),
		cmocka_unit_test(test_truncated_state_is_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
