/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Byte-range locks as fs/fuse asks for them, decided here or by csvlockd; and which VM a process is. Delegations:
 * test_delegation.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <sys/wait.h>
#include <cmocka.h>

#include "fs/lease/vm.h"
#include "ranges_rig.h"

/* As a process with F_SETLKW. */
static void ask_process(struct range_ask *x, uint64_t owner, uint32_t type, uint64_t start, uint64_t end)
{
	range_prepare(x, owner, type, start, end, true);
	x->q.process = true;
	csv_range_set(rr.ranges, &x->q);
}

static void ask_flock(struct range_ask *x, uint64_t handle, uint32_t type, bool wait)
{
	range_prepare(x, handle, type, 0, UINT64_MAX, wait);
	x->q.brl.space = CSV_BRL_FLOCK;
	csv_range_set(rr.ranges, &x->q);
}
static void test_local(void **state)
{
	struct range_ask a, b, c, d;

	range_ask(&a, 1, F_WRLCK, 0, 99, false);
	assert_int_equal(a.err, CSV_OK);
	range_ask(&b, 2, F_RDLCK, 50, 60, false);
	assert_int_equal(b.err, CSV_LOCKED);
	assert_int_equal(b.q.brl.handle, 1);
	assert_int_equal(b.q.brl.end, 99);
	range_ask(&c, 2, F_RDLCK, 50, 60, true);
	range_ask(&d, 3, F_WRLCK, 70, 80, true);
	assert_int_equal(c.err, -1);
	range_ask(&a, 1, F_UNLCK, 40, 65, false);
	assert_int_equal(c.err, CSV_OK);
	assert_int_equal(d.err, -1);
	csv_range_drop(rr.ranges, 1);
	assert_int_equal(d.err, CSV_OK);
	assert_int_equal(rr.nsent, 0);
}

static int set_now(uint32_t type, uint64_t start, uint64_t end)
{
	struct range_ask a;

	range_ask(&a, 1, type, start, end, false);
	return a.err;
}

/* An unlock in the middle of a range makes two of it. */
static void test_too_many_ranges(void **state)
{
	const uint64_t rest = 2ull * (1u << 20);

	assert_int_equal(set_now(F_WRLCK, 0, UINT64_MAX), CSV_OK);
	for (uint64_t byte = 1; byte < rest - 1; byte += 2)
		assert_int_equal(set_now(F_UNLCK, byte, byte), CSV_OK);
	assert_int_equal(set_now(F_UNLCK, rest, rest), CSV_NOLCK);
	assert_int_equal(set_now(F_RDLCK, 1, 1), CSV_NOLCK);
	assert_int_equal(set_now(F_UNLCK, 0, 0), CSV_OK);
	assert_int_equal(set_now(F_RDLCK, 1, 1), CSV_OK);
}

static void test_cancel_and_drop_of_waiters(void **state)
{
	struct range_ask a, b, c;

	range_ask(&a, 1, F_WRLCK, 0, UINT64_MAX, false);
	range_ask(&b, 2, F_WRLCK, 0, 0, true);
	range_ask(&c, 3, F_WRLCK, 0, 0, true);
	csv_range_cancel(rr.ranges, &b.q);
	assert_int_equal(b.err, CSV_INTR);
	csv_range_drop(rr.ranges, 3); /* its file is closed while it waits */
	assert_int_equal(c.err, CSV_INTR);
	range_ask(&b, 2, F_WRLCK, 5, 4, false);
	assert_int_equal(b.err, CSV_INVAL);
}

/* First come, first served; and a granted lock that replaces a stronger one lets in who came before it. */
static void test_local_order(void **state)
{
	struct range_ask a, b, c, d, e;

	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	range_ask(&b, 2, F_WRLCK, 20, 29, false);
	range_ask(&c, 3, F_WRLCK, 20, 29, true);
	range_ask(&d, 4, F_RDLCK, 0, 9, true);
	range_ask(&e, 1, F_RDLCK, 0, 24, true);
	csv_range_drop(rr.ranges, 2);
	assert_int_equal(c.err, CSV_OK);
	assert_int_equal(e.err, -1);
	range_ask(&c, 3, F_UNLCK, 20, 24, false);
	assert_int_equal(e.err, CSV_OK);
	assert_int_equal(d.err, CSV_OK);
}

static void test_local_deadlock(void **state)
{
	struct range_ask a, b, c, d;

	range_ask(&a, 1, F_RDLCK, 0, 9, false);
	range_ask(&b, 2, F_RDLCK, 0, 9, false);
	ask_process(&c, 1, F_WRLCK, 0, 9);
	assert_int_equal(c.err, -1);
	range_ask(&d, 2, F_WRLCK, 0, 9, true); /* an open file's: nobody can tell */
	assert_int_equal(d.err, -1);
	csv_range_cancel(rr.ranges, &d.q);
	ask_process(&d, 2, F_WRLCK, 0, 9);
	assert_int_equal(d.err, CSV_DEADLK);
	csv_range_drop(rr.ranges, 2);
	assert_int_equal(c.err, CSV_OK);
}

/* Two have it shared, and both want it exclusive: the first gives up its own and waits, the second gets it. */
static void test_flock_upgrade(void **state)
{
	struct range_ask a, b, c, d;

	ask_flock(&a, 1, F_RDLCK, true);
	ask_flock(&b, 2, F_RDLCK, true);
	ask_flock(&c, 1, F_WRLCK, false);
	assert_int_equal(c.err, CSV_LOCKED);
	ask_flock(&c, 2, F_WRLCK, true);
	assert_int_equal(c.err, -1);
	ask_flock(&d, 1, F_WRLCK, true);
	assert_int_equal(d.err, -1);
	assert_int_equal(c.err, CSV_OK);
	ask_flock(&a, 2, F_UNLCK, false);
	assert_int_equal(d.err, CSV_OK);
	ask_flock(&d, 1, F_WRLCK, true); /* has it already */
	assert_int_equal(d.err, CSV_OK);
}

static void test_flock_upgrade_in_a_cluster(void **state)
{
	struct range_ask a;

	ask_flock(&a, 1, F_RDLCK, true);
	range_answer(0, CSV_OK);
	ask_flock(&a, 1, F_WRLCK, false);
	range_answer(1, CSV_LOCKED);
	assert_int_equal(a.err, CSV_LOCKED);
	assert_int_equal(rr.nsent, 2);
	ask_flock(&a, 1, F_WRLCK, true);
	assert_int_equal(rr.nsent, 4);
	assert_int_equal(rr.sent[2].brl.type, F_UNLCK);
	assert_int_equal(rr.sent[3].brl.type, F_WRLCK);
	csv_ranges_freeze(rr.ranges);
	csv_ranges_declare(rr.ranges); /* it has nothing */
	assert_int_equal(rr.nsent, 4);
	csv_ranges_thaw(rr.ranges);
	assert_int_equal(rr.nsent, 5);
	assert_int_equal(rr.sent[4].brl.type, F_WRLCK);
	range_answer(4, CSV_OK);
	assert_int_equal(a.err, CSV_OK);
}

/* Another thread has just asked for the shared lock again: that comes before the unlock, at csvlockd and here. */
static void test_flock_upgrade_beside_another_thread(void **state)
{
	struct range_ask a, b, c;

	ask_flock(&a, 1, F_RDLCK, true);
	range_answer(0, CSV_OK);
	ask_flock(&a, 1, F_RDLCK, true);
	ask_flock(&b, 1, F_WRLCK, true);
	assert_int_equal(rr.sent[2].brl.type, F_UNLCK);
	range_answer(1, CSV_OK);
	range_answer(2, CSV_OK);
	ask_flock(&c, 2, F_WRLCK, false);
	assert_int_equal(rr.nsent, 5); /* nothing is in its way here */
	range_answer(4, CSV_OK);
	ask_flock(&c, 2, F_UNLCK, false);
	range_answer(5, CSV_OK);
	range_answer(3, CSV_OK);
	assert_int_equal(b.err, CSV_OK);
}

/* csvlockd is just being told what stands: a request would be a breach, and it has been told of the shared lock. */
static void test_flock_upgrade_among_declarations(void **state)
{
	struct range_ask a;

	ask_flock(&a, 1, F_RDLCK, true);
	range_answer(0, CSV_OK);
	csv_ranges_freeze(rr.ranges);
	csv_ranges_declare(rr.ranges);
	assert_int_equal(rr.nsent, 2);
	ask_flock(&a, 1, F_WRLCK, true);
	assert_int_equal(rr.nsent, 2);
	csv_ranges_thaw(rr.ranges);
	assert_int_equal(rr.nsent, 4);
	assert_int_equal(rr.sent[2].brl.type, F_UNLCK);
	assert_int_equal(rr.sent[3].brl.type, F_WRLCK);
	range_answer(2, CSV_OK);
	range_answer(3, CSV_OK);
	assert_int_equal(a.err, CSV_OK);
	ask_flock(&a, 2, F_RDLCK, false);
	assert_int_equal(a.err, CSV_LOCKED);
}

/* The same for what comes back from a handoff. */
static void test_rejoin_among_declarations(void **state)
{
	struct range_ask a;

	csv_range_set_apart(rr.ranges, 1);
	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	assert_int_equal(rr.nsent, 0); /* csvlockd has nothing of the handle that it could drop */
	csv_ranges_freeze(rr.ranges);
	csv_ranges_declare(rr.ranges);
	csv_range_rejoin(rr.ranges, 1);
	assert_int_equal(rr.nsent, 0);
	csv_ranges_thaw(rr.ranges);
	assert_int_equal(rr.nsent, 1);
	assert_int_equal(rr.sent[0].type, CSV_MSG_BRL_SET);
	assert_int_equal(rr.sent[0].brl.declare, 0);
	range_answer(0, CSV_OK);
}

/* Every close unlocks everything: csvlockd hears of it only if there may be something. */
static void test_nothing_to_unlock(void **state)
{
	struct range_ask a, b;

	range_ask(&a, 1, F_UNLCK, 0, UINT64_MAX, false);
	assert_int_equal(a.err, CSV_OK);
	csv_range_drop(rr.ranges, 1);
	assert_int_equal(rr.nsent, 0);
	range_ask(&b, 2, F_WRLCK, 0, 9, true);
	range_ask(&a, 2, F_UNLCK, 0, 9, false); /* it may be granted by now */
	assert_int_equal(rr.nsent, 2);
	csv_range_drop(rr.ranges, 2);
	assert_int_equal(b.err, CSV_INTR);
	assert_int_equal(rr.nsent, 3);
	assert_int_equal(rr.sent[2].type, CSV_MSG_BRL_DROP);
}

static void test_cluster(void **state)
{
	struct range_ask a, b, t;

	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	assert_int_equal(a.err, -1);
	assert_int_equal(rr.sent[0].type, CSV_MSG_BRL_SET);
	range_answer(0, CSV_OK);
	assert_int_equal(a.err, CSV_OK);
	range_ask(&b, 2, F_WRLCK, 0, 9, false); /* a conflict within the node: no message */
	assert_int_equal(b.err, CSV_LOCKED);
	assert_int_equal(rr.nsent, 1);
	range_ask(&b, 2, F_WRLCK, 20, 29, false);
	range_answer(1, CSV_LOCKED);
	assert_int_equal(b.err, CSV_LOCKED);
	assert_int_equal(b.q.brl.node, 2);
	range_prepare(&t, 3, F_RDLCK, 0, 9, false);
	csv_range_test(rr.ranges, &t.q);
	assert_int_equal(t.err, CSV_LOCKED);
	assert_int_equal(t.q.brl.handle, 1);
	csv_range_drop(rr.ranges, 1);
	assert_int_equal(rr.sent[2].type, CSV_MSG_BRL_DROP);
	assert_int_equal(rr.sent[2].brl.handle, 1);
}

/* The line is csvlockd's, also where the conflict is within this node. */
static void test_cluster_waits(void **state)
{
	struct range_ask a, b, c;

	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	assert_int_equal(rr.sent[0].brl.wait, CSV_BRL_NOWAIT);
	range_answer(0, CSV_OK);
	range_ask(&b, 2, F_WRLCK, 0, 9, true);
	assert_int_equal(rr.sent[1].brl.wait, CSV_BRL_WAIT);
	ask_process(&c, 3, F_WRLCK, 0, 9);
	assert_int_equal(rr.sent[2].brl.wait, CSV_BRL_WAIT_PROCESS);
	range_answer(2, CSV_DEADLK);
	assert_int_equal(c.err, CSV_DEADLK);
	range_ask(&a, 1, F_UNLCK, 0, 9, false);
	range_answer(3, CSV_OK);
	assert_int_equal(b.err, -1);
	range_answer(1, CSV_OK);
	assert_int_equal(b.err, CSV_OK);
	range_ask(&c, 3, F_WRLCK, 0, 9, true);
	csv_range_cancel(rr.ranges, &c.q); /* the answer decides */
	assert_int_equal(c.err, -1);
	assert_int_equal(rr.sent[5].type, CSV_MSG_BRL_CANCEL);
	assert_int_equal(rr.sent[5].seq, rr.sent[4].seq);
	range_answer(4, CSV_INTR);
	assert_int_equal(c.err, CSV_INTR);
	assert_int_equal(rr.nsent, 6);
}

/* csvlockd declares by itself what has not been unlocked, and who waited for that gets it first. */
static void test_granted_before_the_unlock(void **state)
{
	struct range_ask a, b;

	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	range_answer(0, CSV_OK);
	range_ask(&b, 2, F_WRLCK, 5, 9, true);
	range_ask(&a, 1, F_UNLCK, 0, 9, false);
	range_answer(1, CSV_OK);
	assert_int_equal(b.err, CSV_OK);
	range_answer(2, CSV_OK);
	range_ask(&b, 2, F_UNLCK, 5, 9, false); /* it is known to have something */
	assert_int_equal(rr.nsent, 4);
	range_answer(3, CSV_OK);
}

/* A new csvlockd is told what stands; what was asked is no lock, and is asked again once it knows the mount. */
static void test_declare(void **state)
{
	struct range_ask a, b, c;

	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	range_answer(0, CSV_OK);
	range_ask(&b, 2, F_WRLCK, 20, 29, false);
	csv_ranges_freeze(rr.ranges);
	range_ask(&c, 3, F_WRLCK, 40, 49, true); /* while there is none */
	csv_ranges_declare(rr.ranges);
	assert_int_equal(rr.nsent, 3);
	assert_int_equal(rr.sent[2].brl.handle, 1);
	assert_int_equal(rr.sent[2].brl.declare, 1);
	csv_ranges_thaw(rr.ranges);
	assert_int_equal(rr.nsent, 5);
	assert_int_equal(rr.sent[3].brl.handle, 2);
	assert_int_equal(rr.sent[3].brl.declare, 0);
	range_answer(1, CSV_OK); /* to the question that was lost: nobody waits for it */
	assert_int_equal(b.err, -1);
	range_answer(3, CSV_OK);
	assert_int_equal(b.err, CSV_OK);
	range_answer(4, CSV_OK);
	assert_int_equal(c.err, CSV_OK);
}

/* Who waits is asked for again at a new csvlockd, in the old order; what the old one answered finds nobody. */
static void test_waits_asked_again(void **state)
{
	struct range_ask a, b;

	range_ask(&a, 1, F_WRLCK, 0, 9, true);
	ask_process(&b, 2, F_WRLCK, 0, 9);
	csv_ranges_freeze(rr.ranges);
	assert_int_equal(rr.nsent, 2);
	csv_ranges_thaw(rr.ranges);
	assert_int_equal(rr.nsent, 4);
	assert_int_equal(rr.sent[2].brl.handle, 1);
	assert_int_equal(rr.sent[3].brl.wait, CSV_BRL_WAIT_PROCESS);
	range_answer(1, CSV_OK);
	assert_int_equal(b.err, -1);
	range_answer(2, CSV_OK);
	assert_int_equal(a.err, CSV_OK);
	csv_range_drop(rr.ranges, 1);
	range_answer(3, CSV_OK);
	assert_int_equal(b.err, CSV_OK);
}

/* A signal ends a request that nobody can answer, whether it came before csvlockd was lost or after. */
static void test_cancel_while_frozen(void **state)
{
	struct range_ask a, b, u;

	range_ask(&u, 3, F_WRLCK, 50, 59, false);
	range_answer(0, CSV_OK);
	range_ask(&a, 1, F_WRLCK, 0, 9, true);
	csv_range_cancel(rr.ranges, &a.q); /* the third record */
	range_ask(&b, 2, F_WRLCK, 20, 29, false);
	assert_int_equal(a.err, -1);
	csv_ranges_freeze(rr.ranges);
	assert_int_equal(a.err, CSV_INTR);
	csv_range_cancel(rr.ranges, &b.q);
	assert_int_equal(b.err, CSV_INTR);
	range_ask(&u, 3, F_UNLCK, 0, UINT64_MAX, false);
	csv_range_cancel(rr.ranges, &u.q); /* an unlock must not get lost */
	assert_int_equal(u.err, -1);
	csv_ranges_thaw(rr.ranges);
	assert_int_equal(rr.nsent, 5);
	range_answer(4, CSV_OK);
	assert_int_equal(u.err, CSV_OK);
}

/*
 * csvlockd is lost with the answer to what gives something up.  Others may have a lock there by now, so it is not
 * declared. What may have been refused has changed nothing.
 */
static void test_given_up_when_frozen(void **state)
{
	struct range_ask a, b, c;

	range_ask(&a, 1, F_WRLCK, 0, 29, false);
	range_answer(0, CSV_OK);
	range_ask(&a, 1, F_UNLCK, 0, 4, false);
	range_ask(&b, 1, F_RDLCK, 10, 19, true);
	range_ask(&c, 1, F_RDLCK, 25, 34, true);
	csv_ranges_freeze(rr.ranges);
	assert_int_equal(a.err, CSV_OK);
	assert_int_equal(b.err, CSV_OK);
	assert_int_equal(c.err, -1);
	csv_ranges_declare(rr.ranges);
	assert_int_equal(rr.nsent, 7);
	assert_int_equal(rr.sent[4].brl.start, 5);
	assert_int_equal(rr.sent[5].brl.type, F_RDLCK);
	assert_int_equal(rr.sent[5].brl.start, 10);
	assert_int_equal(rr.sent[5].brl.end, 19);
	assert_int_equal(rr.sent[6].brl.type, F_WRLCK);
	assert_int_equal(rr.sent[6].brl.end, 29);
	csv_ranges_thaw(rr.ranges);
	assert_int_equal(rr.nsent, 8);
	range_answer(7, CSV_OK);
	assert_int_equal(c.err, CSV_OK);
}

/* What is closed while csvlockd is away has no lock afterwards. */
static void test_drop_while_frozen(void **state)
{
	struct range_ask a, b;

	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	range_answer(0, CSV_OK);
	range_ask(&b, 1, F_WRLCK, 20, 29, false);
	csv_ranges_freeze(rr.ranges);
	csv_range_drop(rr.ranges, 1);
	csv_ranges_declare(rr.ranges);
	csv_ranges_thaw(rr.ranges);
	assert_int_equal(rr.nsent, 4);
	assert_int_equal(rr.sent[2].type, CSV_MSG_BRL_DROP);
	assert_int_equal(rr.sent[3].brl.type, F_UNLCK);
	range_answer(3, CSV_OK);
	assert_int_equal(b.err, CSV_OK);
	range_ask(&a, 2, F_WRLCK, 20, 29, false); /* no conflict within the node */
	assert_int_equal(rr.nsent, 5);
}

/* H5: what a handle has or asks once its image has gone to another node is told to nobody. */
static void test_apart(void **state)
{
	struct range_ask a, b, c, d;

	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	range_answer(0, CSV_OK);
	range_ask(&b, 2, F_RDLCK, 30, 39, false); /* another handle of the file */
	range_answer(1, CSV_OK);
	range_ask(&c, 1, F_WRLCK, 20, 29, false); /* still on its way when the image goes */
	range_ask(&d, 1, F_WRLCK, 30, 39, true);  /* waits for the other handle */
	assert_int_equal(rr.nsent, 4);
	csv_range_set_apart(rr.ranges, 1);
	assert_int_equal(rr.nsent, 5);
	assert_int_equal(rr.sent[4].type, CSV_MSG_BRL_DROP);
	assert_int_equal(rr.sent[4].brl.handle, 1);
	assert_int_equal(c.err, CSV_OK);
	assert_int_equal(d.err, CSV_OK);
	range_answer(2, CSV_LOCKED); /* too late, and nobody's business */
	range_ask(&a, 1, F_UNLCK, 0, 4, false);
	assert_int_equal(a.err, CSV_OK);
	range_ask(&a, 1, F_WRLCK, 40, 49, false);
	assert_int_equal(a.err, CSV_OK);
	assert_int_equal(rr.nsent, 5);
	csv_ranges_freeze(rr.ranges);
	csv_ranges_declare(rr.ranges); /* a new csvlockd hears of the other handle alone */
	assert_int_equal(rr.nsent, 6);
	assert_int_equal(rr.sent[5].brl.handle, 2);
	csv_ranges_thaw(rr.ranges);
	range_ask(&a, 3, F_WRLCK, 0, 9, false); /* the VM is back, in another process: nothing is in its way */
	assert_int_equal(rr.nsent, 7);
	csv_range_drop(rr.ranges, 1); /* closed */
	assert_int_equal(rr.nsent, 7);
}

/* Two processes have one open file: one waits for the other while it is apart, and goes on waiting at csvlockd. */
static void test_wait_while_apart(void **state)
{
	struct range_ask a, b, c;

	csv_range_set_apart(rr.ranges, 1);
	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	range_prepare(&b, 1, F_WRLCK, 0, 9, true);
	b.q.brl.owner = 2;
	csv_range_set(rr.ranges, &b.q);
	range_prepare(&c, 1, F_WRLCK, 5, 9, true);
	c.q.brl.owner = 3;
	csv_range_set(rr.ranges, &c.q);
	assert_int_equal(a.err, CSV_OK);
	assert_int_equal(b.err, -1);
	range_ask(&a, 1, F_UNLCK, 5, 9, false);
	assert_int_equal(b.err, -1);
	assert_int_equal(c.err, CSV_OK);
	assert_int_equal(rr.nsent, 0);
	csv_range_rejoin(rr.ranges, 1);
	assert_int_equal(rr.nsent, 3);
	assert_int_equal(rr.sent[2].brl.owner, 2);
	assert_int_equal(rr.sent[2].brl.wait, CSV_BRL_WAIT);
	range_answer(0, CSV_OK);
	range_answer(1, CSV_OK);
	range_answer(2, CSV_INTR);
	assert_int_equal(b.err, CSV_INTR);
}

/* Asked before the image went, and csvlockd is lost before it has answered: nobody is to be asked again. */
static void test_apart_while_asked(void **state)
{
	struct range_ask a;

	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	csv_range_set_apart(rr.ranges, 1);
	csv_ranges_freeze(rr.ranges);
	csv_ranges_declare(rr.ranges);
	csv_ranges_thaw(rr.ranges);
	assert_int_equal(a.err, CSV_OK);
	assert_int_equal(rr.nsent, 2); /* the question, and BRL_DROP */
}

/* A take-back: the handle has what it had, and what it has done meanwhile. */
static void test_rejoin(void **state)
{
	struct range_ask a;

	range_ask(&a, 1, F_WRLCK, 0, 9, false);
	range_answer(0, CSV_OK);
	csv_range_set_apart(rr.ranges, 1);
	csv_range_set_apart(rr.ranges, 1); /* told twice */
	assert_int_equal(rr.nsent, 2);
	range_ask(&a, 1, F_UNLCK, 0, 4, false);
	csv_range_rejoin(rr.ranges, 1);
	assert_int_equal(rr.nsent, 3);
	assert_int_equal(rr.sent[2].type, CSV_MSG_BRL_SET);
	assert_true(rr.sent[2].seq > rr.sent[1].seq); /* csvlockd tells answers apart by it */
	assert_int_equal(rr.sent[2].brl.start, 5);
	assert_int_equal(rr.sent[2].brl.end, 9);
	range_answer(2, CSV_OK);
	csv_range_rejoin(rr.ranges, 1);
	csv_range_rejoin(rr.ranges, 2);
	range_ask(&a, 2, F_WRLCK, 9, 9, false);
	assert_int_equal(a.err, CSV_LOCKED);
	assert_int_equal(rr.nsent, 3);
	range_ask(&a, 1, F_UNLCK, 9, 9, false); /* decided by csvlockd again */
	assert_int_equal(rr.nsent, 4);
}

static void test_out(void **state)
{
	struct range_ask a, b, u, w;

	range_ask(&u, 1, F_WRLCK, 50, 59, false);
	range_answer(0, CSV_OK);
	range_ask(&a, 1, F_WRLCK, 0, 9, true);
	range_ask(&w, 2, F_WRLCK, 50, 59, true);
	csv_ranges_out(rr.ranges);
	assert_int_equal(a.err, CSV_WITHDRAWN);
	assert_int_equal(w.err, CSV_WITHDRAWN);
	range_ask(&b, 1, F_WRLCK, 0, 9, true);
	assert_int_equal(b.err, CSV_WITHDRAWN);
	range_ask(&u, 1, F_UNLCK, 0, UINT64_MAX, false);
	assert_int_equal(u.err, CSV_OK);
	assert_int_equal(rr.nsent, 3);
}

/* ---- VMs -------------------------------------------------------------------------------- */

static void test_vm_names(void **state)
{
	char name[CSV_VMNAME_MAX + 1], own[CSV_VMNAME_MAX + 1];
	struct csv_vms *v;
	int fd[2];
	pid_t pid;

	assert_int_equal(csv_vms_new(&v), CSV_OK);
	csv_vm_of(v, (uint32_t)getpid(), own);
	snprintf(name, sizeof(name), "%d:", getpid());
	assert_memory_equal(own, name, strlen(name)); /* pid and start time */
	assert_int_equal(csv_vm_set(v, (uint32_t)getpid(), "vm1"), CSV_OK);
	csv_vm_of(v, (uint32_t)getpid(), name);
	assert_string_equal(name, "vm1");
	assert_int_equal(pipe(fd), 0);
	pid = fork();
	if (pid == 0) {
		char c;

		close(fd[1]);
		_exit((int)read(fd[0], &c, 1));
	}
	csv_vm_of(v, (uint32_t)pid, name); /* children too */
	assert_string_equal(name, "vm1");
	assert_int_equal(csv_vm_set(v, (uint32_t)pid, "vm2"), CSV_OK);
	csv_vm_of(v, (uint32_t)pid, name);
	assert_string_equal(name, "vm2");
	close(fd[1]);
	waitpid(pid, NULL, 0);
	close(fd[0]);
	assert_int_equal(csv_vm_set(v, (uint32_t)pid, "vm2"), CSV_NOENT);
	csv_vm_of(v, (uint32_t)pid, name);
	snprintf(own, sizeof(own), "%d:0", pid);
	assert_string_equal(name, own);
	assert_int_equal(csv_vm_set(v, (uint32_t)getpid(), ""), CSV_OK);
	csv_vm_of(v, (uint32_t)getpid(), name);
	assert_string_not_equal(name, "vm1");
	csv_vms_free(v);
}

#define LOCAL(name) cmocka_unit_test_setup_teardown(name, ranges_up_local, ranges_down)
#define CLUSTER(name) cmocka_unit_test_setup_teardown(name, ranges_up, ranges_down)
int main(void)
{
	const struct CMUnitTest tests[] = {
		LOCAL(test_local),
		LOCAL(test_local_order),
		LOCAL(test_local_deadlock),
		LOCAL(test_flock_upgrade),
		CLUSTER(test_flock_upgrade_in_a_cluster),
		CLUSTER(test_flock_upgrade_beside_another_thread),
		CLUSTER(test_flock_upgrade_among_declarations),
		CLUSTER(test_rejoin_among_declarations),
		CLUSTER(test_nothing_to_unlock),
		LOCAL(test_cancel_and_drop_of_waiters),
		LOCAL(test_too_many_ranges),
		CLUSTER(test_out),
		CLUSTER(test_cluster),
		CLUSTER(test_cluster_waits),
		CLUSTER(test_granted_before_the_unlock),
		CLUSTER(test_declare),
		CLUSTER(test_waits_asked_again),
		CLUSTER(test_cancel_while_frozen),
		CLUSTER(test_given_up_when_frozen),
		CLUSTER(test_drop_while_frozen),
		CLUSTER(test_apart),
		CLUSTER(test_apart_while_asked),
		CLUSTER(test_wait_while_apart),
		CLUSTER(test_rejoin),
		cmocka_unit_test(test_vm_names),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
