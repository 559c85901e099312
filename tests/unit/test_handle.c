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

static unsigned of_inode(struct csv_handles *t, uint64_t ino)
{
	unsigned n = 0;

	csv_handle_each_of_inode(h, t, ino)
		n++;
	return n;
}

static unsigned of_process(struct csv_handles *t, uint32_t pid)
{
	unsigned n = 0;

	csv_handle_each_of_process(h, t, pid)
		n++;
	return n;
}

/* A loop that is left early still updates its last handle, and unlocks the table. */
static void move_one(struct csv_handles *t, uint64_t from, uint64_t to)
{
	csv_handle_each_of_inode(h, t, from) {
		h->ref.ino = to;
		return;
	}
}

/* There are more inodes and processes than hash chains. */
static void test_visits_only_one_inode_or_process(void **state)
{
	static struct csv_handle handles[6000];
	struct csv_handles *t;

	assert_int_equal(csv_handles_new(&t), CSV_OK);
	for (unsigned i = 0; i < 6000; i++) {
		handles[i] = (struct csv_handle){ READER, .ref.ino = i % 3000, .pid = i % 2000 };
		csv_handle_add(t, &handles[i]);
	}
	for (unsigned i = 0; i < 2000; i++) {
		assert_int_equal(of_inode(t, i), 2);
		assert_int_equal(of_process(t, i), 3);
	}
	csv_handle_each(h, t)
		if (h->ref.ino == 7)
			h->ref.ino = 5000;
	assert_int_equal(of_inode(t, 7), 0);
	assert_int_equal(of_inode(t, 5000), 2);
	csv_handle_del(t, &handles[7]);
	assert_int_equal(of_inode(t, 5000), 1);
	assert_int_equal(of_process(t, 7), 2);
	move_one(t, 8, 5001);
	assert_int_equal(of_inode(t, 8), 1);
	assert_int_equal(of_inode(t, 5001), 1);
	csv_handle_with(&handles[9], t)
		handles[9].ref.ino = 5001;
	assert_int_equal(of_inode(t, 5001), 2);
	csv_handles_free(t);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_good_handles),
		cmocka_unit_test(test_broken_handles),
		cmocka_unit_test(test_visits_only_one_inode_or_process),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
