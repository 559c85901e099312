/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The copies of unflushed writes when their process dies in the middle of a change (C3). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/bug.h"
#include "lib/bdev/keep_store.h"
#include "lib/shm/shm.h"

#define SECTOR 512u
#define PAGES 4u
#define SIZE (PAGES * KEEP_PAGE)
#define DIED 7

static unsigned char data[SIZE];

static void put(struct keep_store *s, uint64_t off, const struct iovec *iov, int niov, uint64_t seq)
{
	struct csv_io io = { .op = CSV_IO_WRITE, .off = off, .iov = iov, .niov = niov };

	for (int i = 0; i < niov; i++)
		io.len += iov[i].iov_len;
	keep_store_put(s, &io, seq, NULL);
}

/* Runs `change` in a child, on a store that is full of 'a'.  Returns whether the child has died in it. */
static bool dies_in(void (*change)(struct keep_store *s))
{
	struct keep_store s;
	int status;
	pid_t pid;

	assert_int_equal(csv_shm_create(), CSV_OK);
	assert_int_equal(keep_store_init(&s, SIZE, false), CSV_OK);
	put(&s, 0, &(struct iovec){ memset(data, 'a', SIZE), SIZE }, 1, 1);
	memset(data, 'b', SIZE);
	pid = fork();
	if (pid == 0) {
		change(&s);
		_exit(0);
	}
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_true(WIFEXITED(status));
	keep_store_destroy(&s);
	return WEXITSTATUS(status) == DIED;
}

/* The letter of each sector as a successor finds it.  '?': it is torn, or has no copy. */
static const char *inherited(void)
{
	static char letters[SIZE / SECTOR + 1];
	struct iovec iov = { memset(data, '?', SIZE), SIZE };
	struct keep_store s;

	assert_int_equal(keep_store_init(&s, SIZE, true), CSV_OK);
	assert_int_equal(s.used, PAGES);
	keep_store_overlay(&s, &(struct csv_io){ .op = CSV_IO_READ, .len = SIZE, .iov = &iov, .niov = 1 });
	for (size_t at = 0; at < SIZE; at += SECTOR)
		letters[at / SECTOR] = (char)(memcmp(data + at, data + at + 1, SECTOR - 1) ? '?' : data[at]);
	keep_store_destroy(&s);
	return letters;
}

static void die(int signal)
{
	_exit(DIED);
}

/* The write's buffer ends in the middle of a sector, in memory that cannot be read. */
static void die_in_a_sector(struct keep_store *s)
{
	const struct iovec iov[] = {
		{ data, KEEP_PAGE + SECTOR / 2 },
		{ mmap(NULL, KEEP_PAGE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), SECTOR / 2 },
	};

	signal(SIGSEGV, die);
	put(s, 0, iov, 2, 2);
}

/* Safety rules: C3 */
static void test_no_sector_is_torn(void **state)
{
	assert_true(dies_in(die_in_a_sector));
	assert_string_equal(inherited(), "bbbbbbbbaaaaaaaaaaaaaaaaaaaaaaaa");
}

static void die_before_the_put(struct keep_store *s)
{
	struct csv_io io = {
		.op = CSV_IO_WRITE, .len = KEEP_PAGE, .iov = &(struct iovec){ data, KEEP_PAGE }, .niov = 1
	};
	struct csv_list staged = CSV_LIST_INIT(staged);

	keep_store_stage(s, &io, &staged);
	keep_store_fill(s, &io, &staged, &(struct iovec){ 0 });
	_exit(DIED);
}

/* Safety rules: C3 */
static void test_a_staged_write_is_not_inherited(void **state)
{
	assert_true(dies_in(die_before_the_put));
	assert_string_equal(inherited(), "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa");
}

#ifdef CSV_BUGS
static void test_bug_is_found(void **state)
{
	csv_bug_on(CSV_BUG_C3_COPY_IN_PLACE);
	assert_true(dies_in(die_in_a_sector));
	csv_bug_off();
	assert_non_null(strchr(inherited(), '?'));
}

static int points_left;

static void count_down(void)
{
	if (points_left-- == 0)
		_exit(DIED);
}

static void die_at_a_point(struct keep_store *s)
{
	csv_crash_hook = count_down;
	put(s, 6ull * SECTOR, &(struct iovec){ data, 12ull * SECTOR }, 1, 2);
}

/* The second successor finds what the first has found. */
/* Safety rules: C3 */
static void test_every_point(void **state)
{
	static const char *const allowed = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa aaaaaabbaaaaaaaaaaaaaaaaaaaaaaaa "
					   "aaaaaabbbbbbbbbbaaaaaaaaaaaaaaaa aaaaaabbbbbbbbbbbbaaaaaaaaaaaaaa";

	for (points_left = 0; dies_in(die_at_a_point); points_left++) {
		const char *first = strstr(allowed, inherited());

		assert_non_null(first);
		assert_ptr_equal(strstr(allowed, inherited()), first);
	}
	assert_true(points_left >= 12);
	assert_string_equal(inherited(), strrchr(allowed, ' ') + 1);
}
#endif

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_no_sector_is_torn),
		cmocka_unit_test(test_a_staged_write_is_not_inherited),
#ifdef CSV_BUGS
		cmocka_unit_test(test_bug_is_found),
		cmocka_unit_test(test_every_point),
#endif
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
