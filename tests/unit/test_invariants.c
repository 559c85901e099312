/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The invariant checkers of locks and leases accept good states and name the rule that a bad one breaks. */
#include "violation.h"

#include "fs/lease/lease_int.h"
#include "fs/lock/cache_int.h"

static const char *check_lock(struct csv_lock *l, bool waiter)
{
	static struct csv_list link;

	csv_list_init(&l->waiters);
	if (waiter)
		csv_list_push_back(&l->waiters, &link);
	return csv_lock_violation(l);
}

static const char *check_lease(struct lease_image *im, bool waiter)
{
	static struct csv_list link;

	csv_list_init(&im->waiters);
	if (waiter)
		csv_list_push_back(&im->waiters, &link);
	return csv_lease_violation(im);
}

#define LOCK(part, ...) expect_rule(__LINE__, part, check_lock(&(struct csv_lock){ __VA_ARGS__ }, false))
#define AWAITED_LOCK(part, ...) expect_rule(__LINE__, part, check_lock(&(struct csv_lock){ __VA_ARGS__ }, true))
#define LEASE(part, ...) expect_rule(__LINE__, part, check_lease(&(struct lease_image){ __VA_ARGS__ }, false))
#define AWAITED_LEASE(part, ...) expect_rule(__LINE__, part, check_lease(&(struct lease_image){ __VA_ARGS__ }, true))

static void test_good_locks(void **state)
{
	LOCK(GOOD, .mode = CSV_NL);
	LOCK(GOOD, .mode = CSV_EX, .refs = 3, .holds = { 2, 1 }, .pins = { 1, 1 });
	LOCK(GOOD, .mode = CSV_EX, .refs = 1, .holds[LOCK_EX] = 1, .excl = SOME);
	LOCK(GOOD, .mode = CSV_EX, .refs = 2, .holds[LOCK_EX] = 2, .pins[LOCK_PR] = 1, .excl = SOME);
	LOCK(GOOD, .state = LOCK_DEMOTING, .mode = CSV_EX, .target = CSV_PR, .refs = 1, .holds[LOCK_PR] = 1);
	LOCK(GOOD, .state = LOCK_DEMOTING, .mode = CSV_NL, .target = CSV_NL); /* a request is taken back */
	LOCK(GOOD, .dirs = 1, .guard = GUARD_WANTED);
	LOCK(GOOD, .mode = CSV_PR, .dirs = 1, .guard = GUARD_PINNED, .pins[LOCK_PR] = 1);
	AWAITED_LOCK(GOOD, .state = LOCK_REQUESTING, .asked = CSV_EX, .bast = CSV_EX, .refs = 1);
}

static void test_broken_locks(void **state)
{
	LOCK("only from NL", .state = LOCK_REQUESTING, .mode = CSV_PR);
	LOCK("goes down", .state = LOCK_DEMOTING, .mode = CSV_PR, .target = CSV_PR);
	LOCK("goes down", .state = LOCK_DEMOTING, .mode = CSV_EX, .target = CSV_EX);
	LOCK("stays in EX", .mode = CSV_PR, .refs = 1, .holds[LOCK_EX] = 1);
	LOCK("stays in EX", .state = LOCK_DEMOTING, .mode = CSV_EX, .target = CSV_PR, .pins[LOCK_EX] = 1);
	LOCK("above NL", .mode = CSV_NL, .pins[LOCK_PR] = 1);
	LOCK("above NL", .state = LOCK_DEMOTING, .mode = CSV_PR, .target = CSV_NL, .refs = 1, .holds[LOCK_PR] = 1);
	LOCK("each hold", .mode = CSV_EX, .refs = 1, .holds = { 1, 1 });
	LOCK("each hold", .mode = CSV_EX, .refs = 1, .holds = { UINT32_MAX, 1 });
	AWAITED_LOCK("each waiting", .mode = CSV_NL);
	LOCK("exclusive", .mode = CSV_EX, .excl = SOME);
	LOCK("exclusive", .mode = CSV_EX, .refs = 2, .holds = { 1, 1 }, .excl = SOME);
	LOCK("exclusive", .mode = CSV_EX, .refs = 1, .holds[LOCK_EX] = 1, .dirs = 1, .excl = SOME);
	LOCK("open directory", .guard = GUARD_WANTED);
	LOCK("has its pin", .mode = CSV_PR, .dirs = 1, .guard = GUARD_PINNED);
}

static void test_good_leases(void **state)
{
	AWAITED_LEASE(GOOD, .state = LEASE_TAKING, .owner = SOME, .lun = SOME, .watch = SOME);
	LEASE(GOOD, .state = LEASE_HELD, .shares = 2, .times = true, .watch = SOME);
	LEASE(GOOD, .state = LEASE_HELD, .shares = 1, .late = true);
	AWAITED_LEASE(GOOD, .state = LEASE_GIVING, .owner = SOME, .shares = 1, .late = true);
	LEASE(GOOD, .state = LEASE_GONE, .shares = 2, .late = true);
}

static void test_broken_leases(void **state)
{
	LEASE("has an owner", .state = LEASE_TAKING);
	LEASE("has an owner", .state = LEASE_GIVING, .shares = 1);
	LEASE("has an owner", .state = LEASE_HELD, .shares = 1, .owner = SOME);
	LEASE("has no share", .state = LEASE_TAKING, .owner = SOME, .shares = 1);
	LEASE("not adopted", .state = LEASE_TAKING, .owner = SOME, .late = true);
	LEASE("last share", .state = LEASE_GIVING, .owner = SOME, .shares = 2);
	LEASE("has a share", .state = LEASE_HELD);
	LEASE("has a share", .state = LEASE_GONE);
	AWAITED_LEASE("nothing waits", .state = LEASE_HELD, .shares = 1);
	LEASE("nothing waits", .state = LEASE_HELD, .shares = 1, .lun = SOME);
	LEASE("no LUN", .state = LEASE_GONE, .shares = 1, .watch = SOME);
	LEASE("no times", .state = LEASE_GONE, .shares = 1, .times = true);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_good_locks),
		cmocka_unit_test(test_broken_locks),
		cmocka_unit_test(test_good_leases),
		cmocka_unit_test(test_broken_leases),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
