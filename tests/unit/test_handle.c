/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The invariant checker of open handles accepts good states and names the rule that a bad one breaks. */
#include "violation.h"

#include <fcntl.h>

#include "fs/handle.h"

#define HANDLE(part, ...) expect_rule(__LINE__, part, csv_handle_violation(&(struct csv_handle){ __VA_ARGS__ }))
#define READER .id = 1, .file = SOME, .flags = O_RDONLY
#define WRITER .id = 1, .file = SOME, .flags = O_RDWR, .writable = true

static void test_good_handles(void **state)
{
	HANDLE(GOOD, READER);
	HANDLE(GOOD, READER, .image = true, .lease = SOME, .closing = true);
	HANDLE(GOOD, WRITER);
	HANDLE(GOOD, WRITER, .image = true); /* armed */
	HANDLE(GOOD, WRITER, .image = true, .lease = SOME, .trace_first = true);
	HANDLE(GOOD, WRITER, .image = true, .lease = SOME, .revoked = true);
	HANDLE(GOOD, WRITER, .image = true, .idle = true);
}

static void test_broken_handles(void **state)
{
	HANDLE("a number", .file = SOME);
	HANDLE("a file", .id = 1);
	HANDLE("opened for writing", READER, .writable = true);
	HANDLE("opened for writing", .id = 1, .file = SOME, .flags = O_WRONLY);
	HANDLE("revokes", READER, .image = true, .revoked = true);
	HANDLE("revokes", WRITER, .revoked = true);
	HANDLE("first write", READER, .image = true, .trace_first = true);
	HANDLE("idle", READER, .image = true, .idle = true);
	HANDLE("closing", WRITER, .closing = true);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_good_handles),
		cmocka_unit_test(test_broken_handles),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
